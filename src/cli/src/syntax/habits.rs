//! Tips for commands that people know from other programs, such as `etcdctl`, `consul` and `redis-cli`.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use synod_client::PrimitiveKind;

use super::examples;
use crate::input;

/// First words of other programs, and the command with the same purpose.
pub(super) const EQUIVALENTS: [(&[&str], &str); 8] = [
    (&["ls", "keys"], "primitive list"),
    (&["health", "endpoint", "info", "ping"], "status"),
    (&["del", "rm"], "map remove NAME KEY"),
    (&["kv", "txn", "lease"], "keyspace --help"),
    (&["snapshot"], "backup --help"),
    (&["elect"], "election --help"),
    (&["server", "serve", "start", "agent", "up"], "dev"),
    (&["version"], "--version"),
];

/// `synod import` copies from a running system.
const FILE_IMPORT: &str = "for a file, run `synod map import NAME FILE`, with `--format consul` or `--format etcdctl` for their exports";

/// Adds the right command to an error, instead of those that are only spelled similarly. The noun is the first argument.
pub(super) fn with_tip(mut error: clap::Error, program: &Command, arguments: &[OsString]) -> clap::Error {
    let words = Vec::from_iter(arguments.iter().skip(1).map(|word| word.to_str().unwrap_or_default()));
    let unknown =
        error.get(ContextKind::InvalidSubcommand).filter(|_| error.kind() == ErrorKind::InvalidSubcommand);
    let unknown = unknown.map(ToString::to_string);
    let lacks_name = error.kind() == ErrorKind::MissingRequiredArgument
        && error.get(ContextKind::InvalidArg).is_some_and(|missing| missing.to_string().contains("<NAME>"));
    let noun = words.first().and_then(|word| program.find_subcommand(word));
    let kind = noun.and_then(|noun| input::kind(noun.get_name()).ok());
    let tip = match (kind, unknown.as_deref()) {
        (Some(kind), Some("ls")) if noun.is_some_and(|noun| noun.find_subcommand("list").is_some()) => {
            Some(format!("to list the content, run `synod {} list NAME`; {}", kind.as_str(), listing(kind)))
        }
        (Some(kind), Some("list" | "ls")) => Some(listing(kind)),
        (Some(kind), None) if lacks_name && words.iter().skip(1).any(|word| *word == "list") => {
            Some(listing(kind))
        }
        (Some(kind), Some("delete" | "drop")) => Some(deletion(kind)),
        (None, Some(_)) if noun.is_some_and(|noun| noun.get_name() == "import") => {
            Some(FILE_IMPORT.to_owned())
        }
        (Some(kind), Some(_)) => noun.and_then(|noun| for_name_as_verb(noun, kind)),
        (None, Some(word)) if noun.is_none() => for_first_word(program, word),
        _ => None,
    };
    if let Some(tip) = tip {
        let can_be_misspelled = noun.is_some() && !matches!(unknown.as_deref(), Some("list" | "ls"));
        if !can_be_misspelled {
            error.remove(ContextKind::SuggestedSubcommand);
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    } else if let Some(ContextValue::Strings(mut similar)) =
        error.get(ContextKind::SuggestedSubcommand).cloned()
    {
        similar.retain(|name| !program.find_subcommand(name).is_some_and(Command::is_hide_set));
        error.remove(ContextKind::SuggestedSubcommand);
        if !similar.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
        }
    }
    error
}

fn listing(kind: PrimitiveKind) -> String {
    format!("to list the primitives of this type, run `synod primitive list --kind {}`", kind.as_str())
}

fn deletion(kind: PrimitiveKind) -> String {
    format!("to delete a whole {kind} with all its data, run `synod primitive delete {kind} NAME`")
}

fn for_first_word(program: &Command, word: &str) -> Option<String> {
    if let Some((_, command)) = EQUIVALENTS.iter().find(|(words, _)| words.contains(&word)) {
        return Some(format!("run `synod {command}`"));
    }
    if let Some(kind) = word.strip_suffix('s').and_then(|singular| input::kind(singular).ok()) {
        return Some(listing(kind));
    }
    let has_verb = |noun: &&Command| noun.find_subcommand(word).is_some();
    let nouns = Vec::from_iter(program.get_subcommands().filter(has_verb));
    let noun = nouns.iter().find(|noun| noun.get_name() == "map").or(nouns.first())?;
    let example = example(noun, noun.find_subcommand(word)?.get_name());
    let names = Vec::from_iter(nouns.iter().map(|noun| noun.get_name())).join(", ");
    Some(format!("'{word}' is a subcommand of {names}; for example, run `synod {example}`"))
}

/// For `synod set KEY VALUE` and `synod lock NAME COMMAND`.
fn for_name_as_verb(noun: &Command, kind: PrimitiveKind) -> Option<String> {
    match kind {
        PrimitiveKind::Set => {
            Some("to store a value under a key, run `synod map put NAME KEY VALUE`".to_owned())
        }
        PrimitiveKind::Lock => {
            Some(format!("a subcommand comes before the name, as in `synod {}`", example(noun, "run")))
        }
        _ => None,
    }
}

fn example(noun: &Command, verb: &str) -> String {
    let mut examples = examples::of(noun.get_name()).map(|(example, _)| example);
    let example = examples.find(|example| example.split(' ').nth(1) == Some(verb));
    example.map_or_else(|| format!("{noun} {verb} --help"), str::to_owned)
}
