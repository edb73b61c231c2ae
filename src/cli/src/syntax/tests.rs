//! Checks the shared rules on every verb.

use clap::{FromArgMatches as _, Subcommand as _};

use super::*;

fn program() -> Command {
    with_shared_rules(crate::commands::Command::augment_subcommands(Command::new("synod")))
}

/// Calls `check` with the noun, the verb and the words of its first example, for all verbs of all types.
fn for_each_verb(mut check: impl FnMut(&Command, &Command, Vec<&str>)) {
    let program = program();
    for kind in PrimitiveKind::ALL {
        let noun = program.find_subcommand(kind.as_str()).unwrap();
        for verb in noun.get_subcommands() {
            let mut examples =
                examples::of(kind.as_str()).map(|(example, _)| Vec::from_iter(example.split(' ')));
            let example = examples.find(|words| words[1] == verb.get_name());
            check(noun, verb, example.unwrap_or_else(|| panic!("{kind} {verb} has no example")));
        }
    }
}

fn matches(program: &mut Command, words: &[&str]) -> Result<ArgMatches, String> {
    let arguments = with_noun_first(program, ["synod"].iter().chain(words).map(OsString::from).collect());
    let matches = program.try_get_matches_from_mut(arguments);
    let complete =
        matches.and_then(|matches| crate::commands::Command::from_arg_matches(&matches).map(|_| matches));
    complete.map_err(|error| format!("{words:?}: {error}"))
}

#[test]
fn every_type_and_verb_has_a_valid_example() {
    let mut program = program();
    for_each_verb(|noun, verb, _| {
        for command in [noun, verb] {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains(&format!("\n  synod {noun} ")), "{noun} {verb}");
        }
    });
    for line in include_str!("examples.txt").lines().filter(|line| !line.is_empty()) {
        matches(&mut program, &Vec::from_iter(line.trim_start_matches('*').split_whitespace())).unwrap();
    }
}

#[test]
fn every_verb_accepts_global_flags_first_and_its_type_in_any_case() {
    let mut program = program();
    for_each_verb(|noun, _, example| {
        let kind = noun.get_name().replace('-', "").to_uppercase();
        let flags = ["-n", "map", "--existing", "--timeout=3s", "-oJSON", &kind];
        let matches = matches(&mut program, &[&flags[..], &example[1..]].concat()).unwrap();
        let of_noun = matches.subcommand_matches(noun.get_name()).unwrap();
        assert_eq!(of_noun.get_one::<String>("namespace").unwrap(), "map");
        assert!(of_noun.get_flag("existing"));
    });
    matches(&mut program, &["primitive", "get", "IndexedMap", "releases"]).unwrap();
}

#[test]
fn every_verb_accepts_its_synonym() {
    for_each_verb(|noun, verb, _| {
        let synonyms = SYNONYMS.into_iter().filter(|pair| pair.contains(&verb.get_name()));
        synonyms.flatten().for_each(|name| assert!(noun.find_subcommand(name).is_some(), "{noun} {name}"));
    });
    let hash = program().find_subcommand("hash").unwrap().clone();
    assert_eq!(hash.find_subcommand("delete").unwrap().get_name(), "delete", "it differs from remove");
}

#[test]
fn every_argument_accepts_negative_numbers_and_every_size_a_unit() {
    let (mut program, mut sizes) = (program(), 0);
    for_each_verb(|noun, verb, example| {
        for arg in verb.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            assert!(arg.is_allow_negative_numbers_set(), "{noun} {verb} {}", arg.get_id());
            if let Some(long) = arg.get_long().filter(|long| long.ends_with("bytes")) {
                matches(&mut program, &[&example[..3], &[&format!("--{long}=2Mi")]].concat()).unwrap();
                sizes += 1;
            }
        }
    });
    assert!(sizes >= 4);
}

#[test]
fn every_verb_that_takes_messages_rejects_a_maximum_of_0() {
    let (mut program, mut verbs) = (program(), 0);
    for_each_verb(|_, verb, example| {
        if verb.get_arguments().any(|arg| arg.get_long() == Some("max")) {
            matches(&mut program, &[&example[..], &["--max=1"]].concat()).unwrap();
            matches(&mut program, &[&example[..], &["--max=0"]].concat()).unwrap_err();
            verbs += 1;
        }
    });
    assert!(verbs >= 2);
}

#[test]
fn every_type_with_import_has_export() {
    for_each_verb(|noun, _, _| {
        assert_eq!(
            noun.find_subcommand("import").is_some(),
            noun.find_subcommand("export").is_some(),
            "{noun}"
        );
    });
}

#[test]
fn every_configure_can_merge_and_unset() {
    for_each_verb(|noun, verb, _| {
        let has = |long| verb.get_arguments().any(|arg| arg.get_long() == Some(long));
        assert_eq!(
            has("merge") && has("unset"),
            ["configure", "create-consumer"].contains(&verb.get_name()),
            "{noun} {verb}"
        );
    });
}

/// A new name of an argument must be classified: is `-` standard input there?
#[test]
fn every_text_argument_is_data_or_a_name() {
    let names =
        ["name", "key", "keys", "field", "fields", "entry", "object", "subject", "consumer", "candidate"];
    let others = ["other", "others", "destination", "operations", "id", "ids"];
    for_each_verb(|noun, verb, _| {
        for arg in
            verb.get_positionals().filter(|arg| arg.get_value_parser().type_id() == TypeId::of::<String>())
        {
            let id = arg.get_id().as_str();
            assert!(DATA.contains(&id) || names.contains(&id) || others.contains(&id), "{noun} {verb} {id}");
        }
    });
}

#[test]
fn help_of_every_data_argument_names_standard_input_once() {
    for_each_verb(|noun, verb, _| {
        for arg in verb.get_positionals().filter(|arg| DATA.contains(&arg.get_id().as_str())) {
            let parsed = arg.get_value_parser().type_id();
            if parsed == TypeId::of::<String>() || parsed == TypeId::of::<bytes::Bytes>() {
                let help = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
                assert_eq!(help.matches("standard input").count(), 1, "{noun} {verb}: {help}");
            }
        }
    });
}

fn error_of(program: &mut Command, line: &str) -> String {
    let arguments = ["synod"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
    try_parse(program, arguments).unwrap_err().to_string()
}

#[test]
fn every_verb_without_its_type_and_every_listing_without_a_name_get_a_tip() {
    let mut program = program();
    for_each_verb(|noun, verb, _| {
        let is_equivalent = habits::EQUIVALENTS.iter().any(|(words, _)| words.contains(&verb.get_name()));
        if program.find_subcommand(verb.get_name()).is_none() {
            let error = error_of(&mut program, &format!("{verb} a"));
            assert!(error.contains("run `synod ") && !error.contains("similar"), "{error}");
            assert!(is_equivalent || error.contains(noun.get_name()), "{noun}: {error}");
        }
    });
    for kind in PrimitiveKind::ALL.map(PrimitiveKind::as_str) {
        for line in [format!("{kind} list"), format!("-n shop {kind} ls"), format!("{kind}s")] {
            let error = error_of(&mut program, &line);
            assert!(error.contains(&format!("`synod primitive list --kind {kind}`")), "{line}: {error}");
        }
    }
}

#[test]
fn habits_from_other_programs_get_the_answer_or_the_right_command() {
    let mut program = program().version("1.2.3");
    for (line, expected) in [
        ("version", "synod 1.2.3"),
        ("put a b", "`synod map put "),
        ("get a", "`synod map get "),
        ("watch a", "`synod map watch "),
        ("del a", "`synod map remove "),
        ("map ls users", "`synod map list NAME`"),
        ("set color blue", "`synod map put "),
        ("lock nightly true", "`synod lock run "),
        ("queue delete jobs", "`synod primitive delete queue NAME`"),
        ("import consul kv.json", "`synod map import NAME FILE`"),
        ("import ectd", "similar subcommand exists: 'etcd'"),
        ("lock staus", "similar subcommand exists: 'status'"),
        ("watchdo", "unrecognized subcommand"),
    ] {
        let error = error_of(&mut program, line);
        assert!(error.contains(expected) && !error.contains("watchdog"), "{line}: {error}");
    }
    assert!(!error_of(&mut program, "queue push list").contains("tip"));
}

/// Calls `check` with each argument that takes a value, and the words that select its command.
fn for_each_argument(command: &Command, path: &[&str], check: &mut impl FnMut(&[&str], &Arg)) {
    command.get_arguments().filter(|arg| arg.get_action().takes_values()).for_each(|arg| check(path, arg));
    for inner in command.get_subcommands() {
        for_each_argument(inner, &[path, &[inner.get_name()]].concat(), check);
    }
}

#[test]
fn every_argument_rejects_an_empty_value_unless_it_is_data() {
    let (mut allowed, mut rejected) = (std::collections::BTreeSet::new(), 0);
    for_each_argument(&program(), &[], &mut |path, arg| {
        // The argument alone, so that nothing else can be missing, and with a parser that takes anything.
        let long = arg.get_long().map(|long| &*long.to_owned().leak());
        let alone = long
            .into_iter()
            .fold(Arg::new(arg.get_id().clone()), Arg::long)
            .action(arg.get_action().clone())
            .required(arg.is_required_set());
        let mut program = Command::new("synod").subcommand(Command::new("verb").arg(alone));
        let word = arg.get_long().map(|long| format!("--{long}=")).unwrap_or_default();
        match try_parse(&mut program, ["synod", "verb", &word].map(OsString::from).into()) {
            Ok(_) => drop(
                allowed.insert(format!("{word}{}", arg.get_long().map_or(arg.get_id().as_str(), |_| ""))),
            ),
            Err(error) => {
                assert!(error.to_string().contains(" is empty: "), "{path:?}: {error}");
                rejected += 1;
            }
        }
    });
    let data = "--error= --metadata= command element entry field fields item items key keys messages operations value values";
    assert_eq!(Vec::from_iter(allowed).join(" "), data);
    assert!(rejected > 500, "{rejected}");
}

#[test]
fn empty_selection_is_rejected_and_empty_data_is_not() {
    let mut program = program();
    for (line, expected) in [
        ("keyspace delete k --prefix ", "--prefix is empty"),
        ("-a  map clear users", "--application is empty"),
        ("map clear users -n ", "--namespace is empty"),
        ("map list users --prefix=", "--prefix is empty"),
        ("stream create-consumer s c --filter a --filter ", "--filter is empty"),
        ("queue push jobs a --id ", "--id is empty"),
        ("primitive ttl map users ", "KEY is empty"),
        ("group delete ", "NAME is empty"),
    ] {
        let error = error_of(&mut program, line);
        assert!(error.contains(expected), "{line}: {error}");
    }
    for line in ["map put users ada ", "queue push jobs a ", "map list users", "lock run l -- echo "] {
        let words = ["synod"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        try_parse(&mut program, words).unwrap();
    }
}
