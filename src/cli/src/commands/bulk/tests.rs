//! Files of all formats, from their bytes to their entries.

use bytes::Bytes;

use super::entry::{Accepts, Columns, EXPIRES_AT, Entry, OPTIONS, PRIORITY, RECORD};
use super::export::{Encoder, Format};
use super::format::{Layout, Syntax};
use super::source::Source;

fn columns(names: &[&str]) -> Columns {
    let required = names.iter().map(|name| ((*name).to_owned(), Accepts::Anything)).collect();
    Columns { required, optional: &[PRIORITY, RECORD, EXPIRES_AT, OPTIONS], are_selected: false }
}

fn of(format: Syntax) -> Layout {
    Layout { format: Some(format), ..Layout::default() }
}

fn read(names: &[&str], layout: &Layout, name: &str, file: impl AsRef<[u8]>) -> Result<Vec<Entry>, String> {
    let columns = layout.rename(columns(names))?;
    Source::new(file.as_ref().to_vec(), Some(name.as_ref()), layout, columns)?.entries().collect()
}

/// Reads a file for a map.
fn pairs(layout: &Layout, name: &str, file: impl AsRef<[u8]>) -> Result<Vec<[Bytes; 2]>, String> {
    let entries = read(&["key", "value"], layout, name, file)?.into_iter();
    Ok(entries.map(|Entry { cells: [key, value, _], .. }| [key, value]).collect())
}

/// Reads a file for a queue.
fn values(layout: &Layout, name: &str, file: impl AsRef<[u8]>) -> Result<Vec<Bytes>, String> {
    Ok(read(&["value"], layout, name, file)?.into_iter().map(|entry| entry.cells[0].clone()).collect())
}

fn detected(file: &str) -> Vec<[Bytes; 2]> {
    pairs(&Layout::default(), "-", file).expect(file)
}

/// The file with each line end, and in each encoding.
fn however_saved(file: &str) -> [Vec<u8>; 5] {
    let windows = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let utf16 = |unit: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(unit).collect();
    let [little, big] = [u16::to_le_bytes, u16::to_be_bytes].map(utf16);
    [file.into(), file.replace('\n', "\r").into(), little, big, windows.into()]
}

#[test]
fn files_as_editors_and_spreadsheets_save_them_have_the_same_entries() {
    for file in [
        "key,value\na,1\né,\"x,\"\"y\"\";\"",
        "Key;Value\na;1\n;\n\né;\"x,\"\"y\"\";\"\n",
        "sep=;\n;;\n\"value\";\"KEY \";\n1;a;\n\"x,\"\"y\"\";\";é;\n",
        "Colors,,\nkey,note,value\na,,1\né,b,\"x,\"\"y\"\";\"",
        ",key,value\n0,a,1\n1,é,\"x,\"\"y\"\";\"",
        "---\n# colors\n- key: a\n  value: 1\n- {key: é, value: 'x,\"y\";'}",
        "---\nkey: a\nvalue: '1'\n---\nkey: é\nvalue: |-\n  x,\"y\";\n",
        "# One, two\n\na: 1\né: x,\"y\";\n",
        r#"[{"key":"a","value":1,"tags":["]",{}]} , { "key" : "é" , "value" : "x,\"y\";" }]"#,
        "{\n  \"key\": \"a\",\n  \"value\": 1\n}\n[\n  {\"key\":\"é\",\"value\":\"x,\\\"y\\\";\"}\n]\n[]\n",
        "{\n  \"a\": 1,\n  \"é\": \"x,\\\"y\\\";\"\n}\n",
        "\nkey\tversion\tvalue\na\t7\t1\né\t8\tx,\"y\";\n \n",
        "\n{\"value\":1,\"key\":\"a\",\"version\":7}\n\n{\"keyBase64\":\"w6k=\",\"value\":\"x,\\\"y\\\";\"}",
    ] {
        for bytes in however_saved(file) {
            assert_eq!(
                pairs(&Layout::default(), "-", bytes).expect(file),
                [["a", "1"], ["é", "x,\"y\";"]],
                "{file}"
            );
        }
    }
    let selected = Layout { columns: vec!["id".into(), "mail".into()], ..Layout::default() };
    assert_eq!(pairs(&selected, "-", "mail,age,id\n1,30,a\n").unwrap(), [["a", "1"]]);
    let bare = Layout { no_header: true, ..Layout::default() };
    assert_eq!(pairs(&bare, "-", "\u{feff}\"a\",1\n").unwrap(), [["a", "1"]]);
}

#[test]
fn option_decides_before_the_name_and_the_name_before_the_content() {
    let file = "color: red #1\n";
    assert_eq!(detected(file), [["color", "red"]]);
    assert_eq!(pairs(&Layout::default(), "a.properties", file).unwrap(), [["color", "red #1"]]);
    assert_eq!(pairs(&of(Syntax::Yaml), "a.properties", file).unwrap(), [["color", "red"]]);
    assert_eq!(pairs(&Layout::default(), ".env", "A=\"b: c\"").unwrap(), [["A", "b: c"]]);
    assert_eq!(pairs(&Layout::default(), "a.csv", "Report: May\nkey,value\na,1").unwrap(), [["a", "1"]]);
    assert_eq!(
        pairs(&of(Syntax::Document), "-", "key: a\nvalue: b\n").unwrap(),
        [["key", "a"], ["value", "b"]]
    );
}

#[test]
fn ambiguous_file_is_rejected_with_the_choices() {
    let consul = r#"[{"key":"a","flags":0,"value":"YQ=="}]"#;
    for (name, file, choices) in [
        ("-", "Report: May\nkey,value\na,1", "--format yaml or --format csv"),
        ("a.properties", "key,value\na,1\n", "--format properties or --format csv"),
        (".env", r#"{"key":"a","value":1}"#, "--format env or --format json"),
        ("-", "A=\"b: c\"\n", "--format env or --format properties"),
        ("a.json", consul, "--format consul or --format json"),
        ("-", r#"{"header":{"revision":2}}"#, "--format etcdctl or --format json"),
    ] {
        let problem = pairs(&Layout::default(), name, file).unwrap_err();
        assert!(problem.contains(choices), "{file}: {problem}");
    }
    assert_eq!(pairs(&of(Syntax::Json), "-", consul).unwrap(), [["a", "YQ=="]]);
    for (name, file) in [("-", "[1,2]\n[3]\n"), ("a.json", "[1,2]\n[3]\n"), ("a.jsonl", "[1,2,3]\n")] {
        let problem = values(&Layout::default(), name, file).unwrap_err();
        assert!(problem.contains("--format lines or --format json"), "{problem}");
        assert_eq!(values(&of(Syntax::Json), name, file).unwrap(), ["1", "2", "3"]);
    }
    assert_eq!(values(&of(Syntax::Jsonl), "-", r#"[{"value":1}]"#).unwrap(), ["1"]);
    assert_eq!(values(&Layout::default(), "-", "\"a\"\n\"b,c\"\n").unwrap(), ["a", "b,c"]);
    assert!(
        values(&Layout::default(), "-", "\"value\"\n\"a\"\n").unwrap_err().contains("json or --format csv")
    );
}

#[test]
fn plain_lines_and_json_values_are_kept_as_written() {
    let lines = [r#"{"to":"a","n":1}"#, "Hello, world", "Value", "", "\"quoted\"", " abc,", "a\rb"];
    for file in [lines.join("\n"), lines.join("\r\n") + "\r\n"] {
        assert_eq!(values(&of(Syntax::Lines), "-", file).unwrap(), lines);
    }
    assert_eq!(values(&of(Syntax::Lines), "-", b"caf\xe9\n").unwrap(), [&b"caf\xe9"[..]]);
    assert!(values(&of(Syntax::Lines), "-", "a\rb\r").unwrap_err().contains("CR"));
    assert!(pairs(&of(Syntax::Lines), "-", "a").is_err());
    let written = ["1.50", "1e400", "123456789012345678901234567890", r#"{"b": [1, "}"],"a":2}"#, "true"];
    let file = written.map(|value| format!("{{\"value\":{value}}}\n")).concat();
    assert_eq!(values(&Layout::default(), "-", file).unwrap(), written);
}

#[test]
fn yaml_keeps_the_text_of_a_cell_and_the_meaning_of_a_section() {
    let file = "v: 1.10\nphone: +49\nsale: {on: False, share: .5, v: 1.10, a: [0x10, ~, 007, '1']}\n";
    let sale = r#"{"on":false,"share":0.5,"v":1.10,"a":[16,null,"007","1"]}"#;
    assert_eq!(detected(file), [["v", "1.10"], ["phone", "+49"], ["sale", sale]]);
    let file = "a: &a {x: 1, y: 1}\nb: &b {<<: *a, y: 2}\nc: {z: 3, <<: [*b, {x: 4, w: 4}]}\n'<<': shift\n";
    let merged = [["b", r#"{"y":2,"x":1}"#], ["c", r#"{"z":3,"y":2,"x":1,"w":4}"#], ["<<", "shift"]];
    assert_eq!(detected(file)[1..], merged);
}

#[test]
fn column_named_dot_is_the_whole_object() {
    let layout = Layout { columns: vec!["id".into(), ".".into()], ..Layout::default() };
    for file in [r#"[{"id":7,"value":1.0,"ok":true}]"#, "- id: 7\n  value: 1.0\n  ok: True\n"] {
        assert_eq!(pairs(&layout, "-", file).unwrap(), [["7", r#"{"id":7,"value":1.0,"ok":true}"#]]);
    }
    assert!(values(&Layout::default(), "-", r#"[{"id":7}]"#).unwrap_err().contains("--columns ."));
}

#[test]
fn from_line_skips_titles_and_counts_the_items_of_an_array() {
    let from = |from_line, file| values(&Layout { from_line, ..Layout::default() }, "-", file);
    assert_eq!(from(2, "Jobs\nvalue\na\n").unwrap(), ["a"]);
    assert_eq!(from(4, "Jobs\nvalue\na,invalid\nb\n").unwrap(), ["b"]);
    assert!(from(1, "a\nvalue\nb\n").unwrap_err().contains("--format lines"));
    assert_eq!(from(2, r#"["a","b\\",1.0,2]"#).unwrap(), ["b\\", "1.0", "2"]);
    assert_eq!(from(3, "{\"value\":1}\n\n{\"value\":2}\n").unwrap(), ["2"]);
}

#[test]
fn column_encoding_applies_only_to_the_columns_of_an_export() {
    for (names, value) in [(["id", "color"], "YWJj"), (["field", "value"], "abc")] {
        let layout = Layout { columns: names.map(String::from).into(), ..Layout::default() };
        let file = format!("{},encoding\nYWJj,YWJj,base64\n", names.join(","));
        assert_eq!(pairs(&layout, "-", file).unwrap()[0][1], value);
    }
}

#[test]
fn env_and_properties_files_keep_their_values_however_they_are_saved() {
    let expected = [["A", "${PATH} $PATH"], ["b.c", "é #1\n2"], ["URL", "http://x/?a=b#c"], ["E", ""]];
    let env = "# One, two\n# Three\n\nexport A=\"${PATH} $PATH\"\nb.c = 'é #1\n2' # note\nURL=http://x/?a=b#c\nBARE\nE=";
    let properties =
        "# C:\\users\n! Two\nA=${PATH} \\\n   $PATH\nb.c : \\u00e9 #1\\n2\n  URL http://x/?a=b#c\nE=\\";
    for (name, file) in
        [(".env", env), ("a/.env.local", env), ("prod.ENV", env), ("app.properties", properties)]
    {
        for bytes in however_saved(file) {
            assert_eq!(pairs(&Layout::default(), name, bytes).unwrap(), expected, "{name}");
        }
    }
    let quoted = pairs(&of(Syntax::Env), "-", "A=\"1\"#note\nB=`x\n\"y\"`\nC='it\\'s'\n").unwrap();
    assert_eq!(quoted, [["A", "1"], ["B", "x\n\"y\""], ["C", "it's"]]);
    let escaped = pairs(&of(Syntax::Properties), "-", r"\u00e9\uD83D\ude00=\\uD83D\\uDE00\\\uD83D\uDE00");
    assert_eq!(escaped.unwrap(), [["é😀", r"\uD83D\uDE00\😀"]]);
}

#[test]
fn priority_can_be_written_as_pandas_does() {
    for file in
        ["value,priority\na,1.0\nb,\n", r#"[{"value":"a","priority":1.0},{"value":"b","priority":null}]"#]
    {
        let entries = read(&["value"], &Layout::default(), "-", file).unwrap();
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.priority)), [1, 0]);
    }
}

#[test]
fn state_selects_the_due_time_and_a_running_delivery_is_excused() {
    for (state, expected) in
        [("running", (false, false, 2)), ("retrying", (true, false, 1)), ("dead", (false, true, 1))]
    {
        let record = format!(r#"{{"state":"{state}","due_in_ms":1001,"deliveries":3,"excused":1}}"#);
        let file = format!(r#"{{"value":"a","message_record":{record}}}"#);
        let record = read(&["value"], &Layout::default(), "-", file).unwrap().remove(0).record.unwrap();
        assert_eq!(
            (record.due_at().is_some(), record.is_dead(), record.to_job().excused),
            expected,
            "{state}"
        );
    }
}

#[test]
fn decimal_comma_is_not_taken_for_the_delimiter() {
    let read =
        |delimiter, file| pairs(&Layout { no_header: true, delimiter, ..Layout::default() }, "-", file);
    assert!(read(None, "a;1,5\n").unwrap_err().contains("--delimiter"));
    assert_eq!(read(Some(b';'), "a;1,5\n").unwrap(), [["a", "1,5"]]);
    assert_eq!(read(Some(b','), "a;1,5\n").unwrap(), [["a;1", "5"]]);
    assert_eq!(read(None, "a,1\nb;c,2\n").unwrap().len(), 2);
}

#[test]
fn invalid_file_is_rejected_with_the_place_and_the_cause() {
    let files: &[(&str, &[u8], &str, &str)] = &[
        ("-", b"Prices\n", "", "expected a header"),
        ("-", b"a,1\nkey,value\n", "", "--no-header"),
        ("-", b"- key: a\n  value: b\n\n- key: b\n  value:\n", "item 2", "null"),
        ("-", b"---\nvalue\nhello\n", "", "--format lines"),
        ("-", b"- &a [*a]\n", "line 1", "invalid YAML"),
        ("-", b"- key: a\n  value: |\n    b\xe2\x80\xa8", "", "line separator"),
        ("-", b"- key: a\n  key: b\n", "line 2", "duplicate key"),
        ("a.yml", b"port: 1\n---\nport: 2\n", "", "2 documents"),
        ("-", b"key, value\n", "line 1", "a space follows"),
        ("-", b"key,value,Key\na,1,b\n", "line 2", "repeated"),
        ("-", b"k\0e\0y\0", "", "UTF-16"),
        ("-", b"\xff\xfek\0e", "", "UTF-16"),
        ("-", b"key,value\r\n\r\na,\"1\r\n2\"\r\nb\r\n", "line 5", "1 of 2 cells"),
        ("-", b"key,value\ra,1,5\r", "line 2", "belongs to no column"),
        ("-", b"key,value,,\na,1,,b\n", "line 2", "belongs to no column"),
        ("-", b"key,value\na,\"1\nb,2\n", "line 2", "not closed"),
        ("-", b"key,value\na,\"1\nb,\"2\"\n", "line 2", "closing quote"),
        ("-", b"key,value\na,caf\xe9\n", "line 2", "invalid UTF-8"),
        ("-", b"key,value\na,1\n\xef\xbb\xbfkey,value\n", "line 3", "repeats the header"),
        ("-", b"key,value,priority\na,1,1.5\n", "line 2", "0 to 255"),
        ("-", b"key,value,expires_at\na,1,2026-03-01 12:00\n", "line 2", "use a time"),
        ("-", br#"[{"key":"a","value":"1"},"#, "line 1", "EOF"),
        ("-", br#"["a"]"#, "item 1", "expected an object"),
        ("a.json", b"// Shop\n{\"a\": 1}\n", "line 1", "comments"),
        ("a.json", b"{\n  \"a\": 1 // one\n}\n", "line 2", "comments"),
        ("-", b"{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"a\",\"value\":null}", "line 2", "null"),
        ("-", br#"{"key":"a","key":"b","value":"1"}"#, "line 1", "repeated"),
        ("-", br#"{"key":"a","valeu":"1"}"#, "line 1", "\"value\" is missing"),
        ("-", br#"{"Key":"a","Value":"1"}"#, "line 1", "--format document"),
        ("-", b"{\"id\":1}\n{\"id\":2}\n", "line 1", "--columns"),
        ("a.jsonl", br#"{"id":1}"#, "line 1", "--columns"),
        ("-", br#"{"key":"a","value":"1","primitive_options":{}}"#, "line 1", "must be empty"),
        ("-", br#"{"key":"a","value":"1","message_record":{"id":"a"}}"#, "line 1", "message_id"),
        ("-", br#"{"key":"a","value":"1","message_record":{"state":"done"}}"#, "line 1", "use ready"),
        (".env", b"A=1\nB=\"2\nC=3\n", "line 2", "no closing"),
        (".env", &b"A=1\n".repeat(300_000), "", "1 MiB"),
        ("a.properties", b"a=1\n\nb=C:\\users\n", "line 3", "escape"),
    ];
    for (name, file, place, cause) in files {
        let problem = pairs(&Layout::default(), name, file).unwrap_err();
        assert!(problem.contains(place) && problem.contains(cause), "{place}, {cause}: {problem}");
    }
    for (format, file, cause) in [
        (Syntax::Consul, r#"[{"key":"a","flags":0,"value":""},{"key":"b","flags":0,"value":"!"}]"#, "item 2"),
        (Syntax::Consul, r#"[{"key":"a","value":"blue"}]"#, "consul kv export"),
        (Syntax::Etcdctl, r#"{"a":1}"#, "--write-out json"),
        (Syntax::Etcdctl, r#"{"header":{},"kvs":[{"key":"YQ=="},{"key":"!"}]}"#, "item 2"),
    ] {
        assert!(pairs(&of(format), "-", file).unwrap_err().contains(cause), "{file}");
    }
    assert!(
        values(&of(Syntax::Env), "-", "A=1").is_err() && values(&of(Syntax::Document), "-", "a: 1").is_err()
    );
}

proptest::proptest! {
    #[test]
    fn listing_as_yaml_gives_back_the_same_text(
        texts in proptest::collection::vec("(---|- |: |\n|\r\n|\u{85}|null|1\\.10|[ #%'\"\\[{a0\t\0])*", 1..4),
    ) {
        let item = |text| serde_yaml::to_string(&[serde_json::json!({"key": text, "value": text})]).unwrap();
        let expected = texts.iter().map(|text| [Bytes::from(text.clone()), text.clone().into()]);
        assert_eq!(detected(&String::from_iter(texts.iter().map(item))), Vec::from_iter(expected));
    }
}

#[test]
fn export_and_import_give_back_the_same_bytes_and_no_spreadsheet_gets_a_formula() {
    let cells: [&[u8]; 16] = [
        b"",
        b" ",
        b"key",
        b"value",
        b"=1+1",
        b"'=1",
        b"'a",
        b"-5",
        b"\xfb\xff",
        b"a\r\nb\r",
        b"\"",
        b"\0",
        b"a,b",
        b"\xef\xbb\xbf",
        b"a;=1+1",
        b"a\n@b",
    ];
    let expected =
        Vec::from_iter(cells.iter().flat_map(|key| cells.map(|value| [Bytes::from(*key), value.into()])));
    for (format, escapes_formulas) in
        [(Format::Jsonl, false), (Format::Json, false), (Format::Csv, true), (Format::Csv, false)]
    {
        let mut encoder = Encoder::new(columns(&["key", "value"]), format, b',', escapes_formulas).unwrap();
        expected.iter().cloned().for_each(|[key, value]| encoder.push(&Entry::new(key, value)).unwrap());
        let file = encoder.finish();
        assert_eq!(pairs(&Layout::default(), "-", &file).unwrap(), expected);
        for delimiter in b",;".iter().filter(|_| escapes_formulas) {
            let reader = csv::ReaderBuilder::new().delimiter(*delimiter).flexible(true).from_reader(&*file);
            let rows = Vec::from_iter(reader.into_records().map(Result::unwrap));
            assert!(!rows.iter().flatten().any(|cell| cell.starts_with(['=', '+', '-', '@'])));
        }
    }
}
