//! Tests with valid and invalid manifests.

use std::fmt::Write as _;

use proptest::prelude::*;
use rustix::time::{ClockId, clock_gettime};

use super::*;
use crate::v1alpha1::PrimitiveKind;
use crate::v1alpha1::{DeletionPolicy, ProtocolType, StorageSpec, UpdateType};
use crate::validation::PROBLEMS_MAX;

fn problems(text: &str) -> Vec<String> {
    match read("f.yaml", text.as_bytes()) {
        Ok(_) => Vec::new(),
        Err(error) => error.to_string().lines().map(str::to_owned).collect(),
    }
}

/// A group with these lines in its spec, in addition to `partitions`.
fn group(spec: &str) -> String {
    let mut text =
        "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\nmetadata: {name: sample}\n".to_owned();
    text.push_str("spec:\n  partitions: 3\n");
    for line in spec.lines() {
        writeln!(text, "  {line}").unwrap();
    }
    text
}

fn sample(file: &str) -> Vec<Manifest> {
    let path = format!("{}/../../config/samples/{file}", env!("CARGO_MANIFEST_DIR"));
    read_files([path]).unwrap()
}

#[test]
fn sample_group_has_documented_values() {
    let manifests = sample("partitiongroup.yaml");
    let [Manifest { object: Object::PartitionGroup(group), location }] = manifests.as_slice() else {
        panic!("one group: {manifests:?}");
    };
    assert_eq!((location.document, location.line), (Some(1), Some(1)));
    assert_eq!((group.spec.partitions, group.spec.replicas), (3, 3));
    assert_eq!(group.spec.protocol.protocol, ProtocolType::Raft);
    assert_eq!(group.validate(), []);
}

#[test]
fn sample_primitives_have_documented_values() {
    let manifests = sample("primitive.yaml");
    let primitives: Vec<_> = manifests
        .iter()
        .map(|manifest| match &manifest.object {
            Object::Primitive(primitive) => {
                assert_eq!(primitive.validate(), []);
                let spec = &primitive.spec;
                (spec.application.as_str(), spec.kind, primitive.primitive_name(), spec.deletion_policy)
            }
            other => panic!("a primitive: {other}"),
        })
        .collect();
    assert_eq!(
        primitives,
        [
            ("default", PrimitiveKind::Map, "users", DeletionPolicy::Retain),
            ("default", PrimitiveKind::Counter, "hits", DeletionPolicy::Retain),
            ("shop", PrimitiveKind::Lock, "deploy", DeletionPolicy::Delete),
        ]
    );
}

#[test]
fn missing_and_null_fields_have_defaults() {
    for text in [
        group(""),
        group("replicas: null\nstorage:\nprotocol: ~\npod: null\nlimits: {sessions: null}"),
        group("storage: {}\nprotocol: {}\nupdatePolicy: {}"),
    ] {
        let manifests = read("f.yaml", text.as_bytes()).unwrap();
        let [Manifest { object: Object::PartitionGroup(group), .. }] = manifests.as_slice() else {
            panic!("one group: {manifests:?}");
        };
        let spec = &group.spec;
        assert_eq!(spec.replicas, 3);
        assert_eq!(spec.storage, StorageSpec::default());
        assert_eq!(
            spec.protocol.options().cloned().unwrap_or_default(),
            crate::v1alpha1::ProtocolOptions::default()
        );
        assert_eq!(spec.limits(), synod_types::Limits::default());
        assert_eq!(spec.update_policy.update_type, UpdateType::Rolling);
        assert!(!spec.paused);
    }
}

#[test]
fn json_and_yaml_give_the_same_object() {
    let yaml = group("storage: {size: 20Gi}");
    let json = "{\n\t\"apiVersion\": \"synod.dev\\/v1alpha1\", \"kind\": \"PartitionGroup\",\n\t\"metadata\": {\"name\": \"sample\"},\n\t\"spec\": {\"partitions\": 3, \"storage\": {\"size\": \"\\u00320Gi\"}}\n}";
    let of = |text: &str| read("f", text.as_bytes()).unwrap().remove(0).object;
    assert_eq!(of(&yaml), of(json));
    let wrong = json.replace("\"partitions\": 3", "\"partitions\": \"3\"");
    assert_eq!(
        problems(&wrong),
        [r#"f.yaml, document 1, line 4: spec.partitions: invalid type: string "3", expected an integer"#]
    );
}

#[test]
fn accepts_anchors() {
    let text = group("storage:\n  whenDeleted: &keep Retain\n  whenScaled: *keep");
    assert_eq!(problems(&text), [""; 0]);
}

#[test]
fn rejects_values_that_violate_the_schema() {
    for (spec, expected) in [
        ("partitons: 3", "line 6: spec.partitons: unknown field, did you mean `partitions`?"),
        ("Replicas: 3", "line 6: spec.Replicas: unknown field, did you mean `replicas`?"),
        (
            "storage: {class: fast}",
            "line 6: spec.storage.class: unknown field: use annotations, labels, restoreFrom, size, storageClassName, whenDeleted, whenNodeLost or whenScaled",
        ),
        ("replicas: three", r#"line 6: spec.replicas: invalid type: string "three", expected an integer"#),
        ("replicas: 3.5", "line 6: spec.replicas: invalid type: number 3.5, expected an integer"),
        ("replicas: 99999999999999999999999", "line 6: number 99999999999999999999999 has too many digits"),
        ("replicas: .nan", "line 6: NaN is not a number"),
        ("replicas: [3]", "line 6: spec.replicas: invalid type: a list, expected an integer"),
        ("paused: yes", r#"line 6: spec.paused: invalid type: string "yes", expected true or false"#),
        (
            "updatePolicy: {type: rolling}",
            r#"line 6: spec.updatePolicy.type: "rolling" is not allowed: use Rolling or OnDelete"#,
        ),
        ("storage: 10Gi", r#"line 6: spec.storage: invalid type: string "10Gi", expected a mapping"#),
        (
            "storage:\n  storageClassName: ''",
            "line 7: spec.storage.storageClassName: has 0 characters: use 1 to 253",
        ),
        (
            "pod:\n  env:\n  - name: A\n  - name: B\n    valu: x",
            "line 10: spec.pod.env[1].valu: unknown field, did you mean `value`?",
        ),
        (
            "pod:\n  env:\n  - {name: A}\n  - {name: A}",
            "line 9: spec.pod.env[1]: duplicate of item 0: remove one of them",
        ),
        ("pod:\n  env:\n  - value: x", "line 8: spec.pod.env[0].name: required, but missing"),
        ("pod:\n  labels: {a: 1}", "line 7: spec.pod.labels.a: invalid type: number 1, expected a string"),
        (
            "pod:\n  labels: {a.b/c: {}}",
            r#"line 7: spec.pod.labels["a.b/c"]: invalid type: a mapping, expected a string"#,
        ),
        (
            "pod:\n  resources:\n    limits: {cpu: true}",
            "line 8: spec.pod.resources.limits.cpu: invalid type: boolean true, expected an integer or a string",
        ),
        (
            "pod:\n  affinity:\n    nodeAffinty: {}",
            "line 8: spec.pod.affinity.nodeAffinty: unknown field, did you mean `nodeAffinity`?",
        ),
        ("<<: {replicas: 3}", "line 6: spec.<<"),
        ("replicas: 3\nreplicas: 5", r#"line 7: duplicate key "replicas": remove one of them"#),
        ("replicas: !three 3", "line 6: YAML tags such as `!name` are not supported: remove the tag"),
        ("? [a]\n: b", "line 6"),
    ] {
        let found = problems(&group(spec));
        let expected = format!("f.yaml, document 1, {expected}");
        assert!(
            found.len() == 1
                && found[0].starts_with(&expected.replace("spec.<<", "spec[\"<<\"]: unknown field")),
            "{spec}:\n{found:#?}\nexpected {expected}"
        );
    }
}

#[test]
fn rejects_unknown_and_incomplete_objects() {
    let head = "apiVersion: synod.dev/v1alpha1\nkind: PartitionGroup\n";
    for (text, expected) in [
        ("3", "line 1: expected an object with apiVersion, kind, metadata and spec, found number 3"),
        ("- a", "line 1: expected an object with apiVersion, kind, metadata and spec, found a list"),
        ("kind: PartitionGroup", "line 1: apiVersion: required, but missing: use synod.dev/v1alpha1"),
        (
            "apiVersion: synod.dev/v2\nkind: Primitive",
            r#"line 1: apiVersion: unknown apiVersion "synod.dev/v2": use synod.dev/v1alpha1"#,
        ),
        (
            "apiVersion: 1\nkind: Primitive",
            "line 1: apiVersion: invalid type: number 1, expected a string: use synod.dev/v1alpha1",
        ),
        (
            "apiVersion: synod.dev/v1alpha1",
            "line 1: kind: required, but missing: use PartitionGroup, Primitive or GroupClient",
        ),
        (
            "apiVersion: synod.dev/v1alpha1\nkind: PartitonGroup",
            r#"line 2: kind: unknown kind "PartitonGroup": did you mean PartitionGroup? Use PartitionGroup, Primitive or GroupClient"#,
        ),
        (
            "apiVersion: synod.dev/v1alpha1\nkind: Pod",
            r#"line 2: kind: unknown kind "Pod": use PartitionGroup, Primitive or GroupClient"#,
        ),
        (&format!("{head}spec: {{partitions: 1}}"), "line 1: metadata: required, but missing"),
        (
            &format!("{head}metadata: {{}}\nspec: {{partitions: 1}}"),
            "line 3: metadata.name: required, but missing",
        ),
        (&format!("{head}metadata: {{name: a}}"), "line 1: spec: required, but missing"),
        (
            &format!("{head}metadata: {{name: a, lables: {{}}}}\nspec: {{partitions: 1}}"),
            "line 3: metadata.lables: unknown field, did you mean `labels`?",
        ),
        (
            &format!("{head}metadata: {{name: a, namespace: My_Space}}\nspec: {{partitions: 1}}"),
            r#"line 3: metadata.namespace: namespace "My_Space" is not a valid name"#,
        ),
    ] {
        let found = problems(text);
        let expected = format!("f.yaml, document 1, {expected}");
        assert!(
            found.len() == 1 && found[0].starts_with(&expected),
            "{text}:\n{found:#?}\nexpected {expected}"
        );
    }
}

#[test]
fn rejects_invalid_names_of_primitives() {
    let text = |name: &str| {
        format!(
            "apiVersion: synod.dev/v1alpha1\nkind: Primitive\nmetadata: {{name: {name}}}\nspec: {{group: a, kind: Map}}"
        )
    };
    assert_eq!(problems(&text("users.v1-2")), [""; 0]);
    for name in ["Users", "a_b", "a..b", "-a", &"x".repeat(254)] {
        let found = problems(&text(name));
        assert!(
            found.len() == 1 && found[0].contains("metadata.name: \"") && found[0].contains("use 1 to 253"),
            "{found:?}"
        );
    }
}

#[test]
fn reports_all_problems_in_the_order_of_the_file() {
    let text = format!(
        "{}---\nkind: Primitive\n---\n: : :\n---\n{}",
        group("replicas: 4\npod:\n  env: [{name: SYNOD_X}]\nstorage: {size: ten}"),
        group("replicas: 9")
    );
    let places: Vec<_> = read("f.yaml", text.as_bytes())
        .unwrap_err()
        .problems()
        .iter()
        .map(|problem| {
            let location = problem.location.clone().unwrap();
            (location.document.unwrap(), location.line.unwrap(), problem.path.clone())
        })
        .collect();
    let place = |document, line, path: &str| (document, line, path.to_owned());
    assert_eq!(
        places,
        [
            place(1, 6, "spec.replicas"),
            place(1, 8, "spec.pod.env"),
            place(1, 9, "spec.storage.size"),
            place(2, 11, "apiVersion"),
            place(3, 13, ""),
            place(4, 20, "spec.replicas"),
        ]
    );
}

#[test]
fn syntax_error_has_line_number_of_the_file() {
    let text = format!("{}---\nb: 1\na: }}\n", group(""));
    let [found] = problems(&text).try_into().unwrap();
    assert!(found.starts_with("f.yaml, document 2, line 8: "), "{found}");
    assert!(found.contains(" line 8 ") && !found.contains(" line 3 "), "{found}");
}

#[test]
fn rejects_duplicate_object() {
    let other = group("").replace("{name: sample}", "{name: sample, namespace: other}");
    assert_eq!(problems(&format!("{}---\n{other}", group(""))), [""; 0]);
    let twice =
        format!("{other}---\n{}", group("replicas: 1")).replace(", namespace: other", ", namespace: default");
    assert_eq!(
        problems(&twice),
        [
            "f.yaml, document 2, line 6: PartitionGroup default/sample is defined twice, first in f.yaml, document 1, line 1: remove one definition"
        ]
    );
}

#[test]
fn ignores_status() {
    let text = format!("{}status: {{replicas: 3}}\n", group(""));
    let manifests = read("f.yaml", text.as_bytes()).unwrap();
    assert!(matches!(&manifests[0].object, Object::PartitionGroup(group) if group.status.is_none()));
    assert!(problems(&text.replace("replicas: 3}", "x: 3}"))[0].contains("status.x: unknown field"));
}

#[test]
fn reports_files_that_cannot_be_read() {
    let directory = env!("CARGO_MANIFEST_DIR");
    let error = read_files([format!("{directory}/none.yaml"), directory.to_owned()]).unwrap_err();
    let [missing, is_directory] = error.problems() else {
        panic!("both are reported: {error}");
    };
    assert!(missing.to_string().contains("none.yaml: cannot read the file: "), "{missing}");
    assert!(is_directory.to_string().starts_with(directory), "{is_directory}");
}

fn messages(bytes: impl AsRef<[u8]>) -> Vec<String> {
    check("f", bytes.as_ref()).diagnostics.iter().map(ToString::to_string).collect()
}

fn objects(bytes: impl AsRef<[u8]>) -> Vec<Object> {
    check("f", bytes.as_ref()).manifests.into_iter().map(|manifest| manifest.object).collect()
}

const FLOW_GROUP: &str =
    "{apiVersion: synod.dev/v1alpha1, kind: PartitionGroup, metadata: {name: sample}, spec: {partitions: 3}}";
const MAP: &str = "# A map.\napiVersion: synod.dev/v1alpha1\nkind: Primitive\nmetadata: {name: users}\nspec:\n  group: \
                   sample\n  kind: Map\n";
const BINDING: &str = "{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: a}}";

#[test]
fn every_form_of_a_file_gives_the_same_objects() {
    let plain = format!("{}---\n{MAP}", group(""));
    let expected = objects(&plain);
    let [Object::PartitionGroup(first), Object::Primitive(second)] = expected.as_slice() else { panic!() };
    let json = [serde_json::to_string_pretty(first).unwrap(), serde_json::to_string(second).unwrap()];
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{plain}").encode_utf16().flat_map(unit).collect();
    let texts = [
        format!("{FLOW_GROUP}\n---\n{MAP}"),
        format!("\u{feff}{}\u{feff}---\n\u{feff}{MAP}", group("")),
        plain.replace('\n', "\r\n"),
        json.join("\n"),
        json.concat(),
        format!("apiVersion: v1\nkind: List\nitems:\n- {FLOW_GROUP}\n- {}\n", json[1]),
        format!(r#"{{"apiVersion": "v1", "kind": "List", "metadata": {{}}, "items": [{}]}}"#, json.join(",")),
    ];
    for bytes in
        texts.map(String::into_bytes).into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)])
    {
        let shown = String::from_utf8_lossy(&bytes);
        assert_eq!((objects(&bytes), messages(&bytes)), (expected.clone(), Vec::new()), "{shown}");
    }
}

#[test]
fn sizes_with_units_equal_their_integers() {
    let with_units = group("limits: {stateBytes: 2Gi, objectBytes: 100MB}\nstorage: {size: 20 GB}");
    let plain = group("limits: {stateBytes: 2147483648, objectBytes: 100000000}\nstorage: {size: 20G}");
    assert_eq!((objects(&with_units).len(), objects(with_units)), (1, objects(plain)));
    assert_eq!(
        messages(group("limits: {stateBytes: 100m}")),
        [format!(
            "f:6:12: error: spec.limits.stateBytes: \"100m\" is not a valid size: {}",
            crate::size::ADVICE
        )]
    );
}

#[test]
fn ambiguous_input_is_read_with_a_warning() {
    let ignored = "has no value, so it is ignored";
    for (text, meant, warning) in [
        (MAP.replace('\n', "\r"), MAP.to_owned(), "f:1:9: warning: the line ends in CR".to_owned()),
        (group("etcd:"), group(""), format!("f:6:3: warning: spec.etcd: {ignored}: write `etcd: {{}}`")),
        (group("replicas:"), group(""), format!("f:6:3: warning: spec.replicas: {ignored}: add a value")),
        (
            MAP.replace("Primitive", "primitive"),
            MAP.to_owned(),
            "f:3:1: warning: kind: read \"primitive\" as Primitive".to_owned(),
        ),
        (
            MAP.replace("Map", "INDEXED-map"),
            MAP.replace("Map", "IndexedMap"),
            "f:7:3: warning: spec.kind: read \"INDEXED-map\" as IndexedMap".to_owned(),
        ),
        (
            format!("{MAP}  name: users\u{a0}\n"),
            format!("{MAP}  name: \"users\\u00a0\"\n"),
            "f:8:14: warning: the line contains a non-breaking space (U+00A0)".to_owned(),
        ),
        (
            format!("{MAP}  name: “a”\n"),
            format!("{MAP}  name: \"\\u201ca\\u201d\"\n"),
            "f:8:9: warning: the line contains a typographic quote".to_owned(),
        ),
    ] {
        let found = messages(&text);
        assert!(found.len() == 1 && found[0].starts_with(&warning), "{text:?}: {found:?}");
        assert_eq!((objects(&text).len(), objects(&text)), (1, objects(meant)), "{text:?}");
    }
    assert_eq!(
        messages(MAP.replace("A map", "A\u{a0}map").replace("{name", "{creationTimestamp: null, name")),
        [""; 0]
    );
}

#[test]
fn error_names_the_character_that_causes_it() {
    for (text, expected) in [
        (format!("```yaml\n{MAP}```\n"), "f:1:1: error: the line is a code fence"),
        ("// A group.\n{\n\"a\": 1}".to_owned(), "f:1:1: error: neither YAML nor JSON has comments"),
        (format!("{MAP}<<<<<<< HEAD\n  name: a\n=======\n"), "f:8:1: error: the line marks a merge conflict"),
        (MAP.replace("  group", "\tgroup"), "f:6:1: error: the line is indented with a tab"),
        (MAP.replace("  kind", "  \tkind"), "f:7:3: error: the line is indented with a tab"),
        (MAP.replace("  kind", "\u{a0}\u{a0}kind"), "f:7:1: error: the line contains a non-breaking space"),
        (MAP.replace("group: ", "group:\u{a0}"), "f:6:9: error: the line contains a non-breaking space"),
    ] {
        let found = messages(&text);
        assert!(found.len() == 1 && found[0].starts_with(expected), "{text:?}: {found:?}");
    }
}

#[test]
fn errors_have_the_column_of_their_field() {
    let wrong = FLOW_GROUP.replace("partitions: 3", "partitions: 0");
    let json =
        r#"{"apiVersion": "synod.dev/v1alpha1", "kind": "Primitive", "metadata": {"name": "é"}, "spek": 1}"#;
    for (text, field) in [
        (wrong.clone(), "partitions"),
        (format!("{{kind: List, items: [{BINDING}, {wrong}]}}"), "partitions"),
        (json.to_owned(), "\"spek"),
        (format!("{json} {json}"), "\"spek"),
    ] {
        let column = text[..text.rfind(field).unwrap()].chars().count() + 1;
        let found = messages(&text);
        assert!(found.last().unwrap().starts_with(&format!("f:1:{column}: error: ")), "{column}: {found:#?}");
    }
}

#[test]
fn check_skips_other_kinds_with_a_note_and_read_rejects_them() {
    let skipped =
        r#"note: skipped an object of kind "RoleBinding" named "a": it is not a PartitionGroup or Primitive"#;
    for (text, position) in [
        (format!("{BINDING}\n---\n{MAP}"), "f:1:1"),
        (format!("kind: List\nitems:\n- {FLOW_GROUP}\n- {BINDING}\n"), "f:4:3"),
    ] {
        assert_eq!((objects(&text).len(), messages(&text)), (1, vec![format!("{position}: {skipped}")]));
        assert!(problems(&text)[0].contains("RoleBinding"));
    }
    assert!(
        check("f", MAP.replace("synod.dev", "synod.io").as_bytes()).has(Severity::Error),
        "a typing error"
    );
    assert_eq!(messages("# nothing\n"), ["f: warning: the file contains no object"]);
}

#[test]
fn directory_means_its_manifest_files() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("more.yaml")).unwrap();
    for (name, text) in [("b.YML", MAP), ("a.yaml", FLOW_GROUP), ("c.yaml.txt", "?")] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    let report = check_paths([directory.path()]);
    let names: Vec<_> = report.manifests.iter().map(|manifest| manifest.object.name()).collect();
    assert_eq!(names, ["sample", "users"]);
    let [note] = report.diagnostics.as_slice() else { panic!("{report:?}") };
    assert!(note.to_string().contains(r#": note: skipped "c.yaml.txt", "more.yaml": only"#), "{note}");
}

#[test]
fn check_reports_errors_of_every_file_and_says_where_it_stops() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("a.yaml"), "---\nkind: Primitive\n".repeat(2_000)).unwrap();
    std::fs::write(directory.path().join("b.yaml"), group("replicas: 2")).unwrap();
    let messages: Vec<_> =
        check_paths([directory.path()]).diagnostics.iter().map(ToString::to_string).collect();
    let [.., stop, last] = messages.as_slice() else { panic!("{messages:?}") };
    assert!(stop.contains("a.yaml: error: stopped after 1000 errors"), "{stop}");
    assert!(last.contains("b.yaml:6:3: error: spec.replicas"), "{last}");
}

#[test]
fn empty_file_has_no_objects() {
    for text in ["", "\n", "---\n", "# only a comment\n", "---\n---\n# a\n", "null\n", "\u{feff}"] {
        assert_eq!(read("f.yaml", text.as_bytes()), Ok(Vec::new()), "{text:?}");
    }
}

#[test]
fn rejects_binary_huge_and_malformed_input_quickly() {
    let deep = |open: &str, close: &str| format!("{}{}", open.repeat(5_000), close.repeat(5_000));
    let laughs: String = (1..12).fold("a0: &a0 [x, x]\n".to_owned(), |text, level| {
        let inner = level - 1;
        format!("{text}a{level}: &a{level} [{}]\n", vec![format!("*a{inner}"); 10].join(", "))
    });
    let long_laugh = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), "*a, ".repeat(30_000));
    for (bytes, expected) in [
        (b"\x7fELF\x02\x01\xff\xfe".to_vec(), "invalid UTF-8 at byte 6"),
        (vec![0; 100], "control characters are not allowed"),
        (vec![b'x'; FILE_BYTES_MAX + 1], "the file is larger than 4194304 bytes"),
        (vec![b'x'; DOCUMENT_BYTES_MAX + 1], "the document has 262145 bytes"),
        (deep("[", "]").into_bytes(), "nested too deeply"),
        (format!("a: {}", deep("{a: ", "}")).into_bytes(), "nested too deeply"),
        (deep("{\"a\":", "}").into_bytes(), "nested too deeply"),
        (laughs.into_bytes(), "too large after expansion"),
        (long_laugh.into_bytes(), "too large after expansion"),
        (b"a: &a [*a]".to_vec(), "nested too deeply"),
        ("- ".repeat(100_000).into_bytes(), "nested too deeply"),
        (
            format!("a: 1\n{}", "%TAG !a! tag:a,2000:\n".repeat(17)).into_bytes(),
            "more than 16 YAML directives",
        ),
        (b"a: *nowhere".to_vec(), "unknown anchor"),
        (b"{\"a\": 1".to_vec(), "EOF"),
        (b"{} x".to_vec(), "trailing characters"),
    ] {
        let start = clock_gettime(ClockId::ThreadCPUTime);
        let error = read("f.yaml", &bytes).unwrap_err().to_string();
        assert!(error.starts_with("f.yaml") && error.contains(expected), "{error}\nexpected {expected}");
        assert!(error.len() < 1_000, "the message must shorten the input");
        // Catches work that grows exponentially or quadratically with the input.
        let seconds = clock_gettime(ClockId::ThreadCPUTime).tv_sec - start.tv_sec;
        assert!(seconds < 10, "{expected} took {seconds} s of CPU time");
    }
}

#[test]
fn reports_a_limited_number_of_problems() {
    let fields: String = (0..10_000).fold(String::new(), |text, number| format!("{text}a{number}: 1\n"));
    let many = group(&fields);
    assert_eq!(problems(&many).len(), PROBLEMS_MAX);
    let documents = "---\nkind: Nothing\n".repeat(10_000);
    assert_eq!(problems(&documents).len(), PROBLEMS_MAX);
}

proptest! {
    /// No input causes a panic, and every rejection has a problem.
    #[test]
    fn read_accepts_or_rejects_any_bytes(bytes: Vec<u8>) {
        if let Err(error) = read("f", &bytes) {
            prop_assert!(!error.problems().is_empty());
        }
    }

    #[test]
    fn read_accepts_or_rejects_any_text(text in "[-\\[\\]{}:,&*!|>'\"%@?# \nab0~.]{0,200}") {
        if let Err(error) = read("f", text.as_bytes()) {
            prop_assert!(!error.problems().is_empty());
        }
    }

    /// Replaces a part of a valid manifest. Every rejection must have a valid line number.
    #[test]
    fn read_rejects_modified_manifest_with_valid_line(at in 0usize..900, cut in 0usize..40, put in "[-\\[\\]{}:,&*!'\" \na0.]{0,8}") {
        let text = group("replicas: 3\nprotocol: {type: Raft, raft: {heartbeatMs: 100}}\npod:\n  env:\n  - {name: A, value: b}\n  labels:\n    a: b\n");
        let mut chars: Vec<char> = text.chars().collect();
        let at = at % chars.len();
        let end = (at + cut).min(chars.len());
        chars.splice(at..end, put.chars());
        let text: String = chars.into_iter().collect();
        if let Err(error) = read("f", text.as_bytes()) {
            for problem in error.problems() {
                let line = problem.location.as_ref().and_then(|location| location.line).unwrap();
                prop_assert!((1..=text.lines().count() + 1).contains(&line), "{problem}");
            }
        }
    }
}
