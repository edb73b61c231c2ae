//! The rules of the command line that all commands share. They are applied to the whole tree of commands, so that a new verb
//! follows them, too.

mod empty;
mod examples;
mod habits;
#[cfg(test)]
mod tests;

use std::any::TypeId;
use std::ffi::OsString;

use clap::{Arg, ArgAction, ArgMatches, Command};
use synod_client::PrimitiveKind;

pub(crate) use self::empty::reject_empty;
use crate::{input, progress};

/// Verbs that mean the same, unless a type has both.
const SYNONYMS: [[&str; 2]; 3] = [["put", "set"], ["remove", "delete"], ["list", "values"]];

/// The names of positional arguments that are data, so that `-` reads standard input. Names and keys are not.
const DATA: [&str; 6] = ["value", "values", "messages", "item", "items", "element"];

/// Adds synonyms, examples and lenient parsing to all commands of a program.
pub fn with_shared_rules(program: Command) -> Command {
    program.mut_subcommands(|noun| examples::add(adapt(noun)))
}

fn adapt(command: Command) -> Command {
    let is_missing = |name: &&str| command.find_subcommand(name).is_none();
    let missing: Vec<_> = SYNONYMS.into_iter().flatten().filter(is_missing).collect();
    command.mut_args(lenient).mut_subcommands(|verb| {
        let synonyms = SYNONYMS.into_iter().find(|pair| pair.contains(&verb.get_name()));
        adapt(verb).visible_aliases(synonyms.into_iter().flatten().filter(|name| missing.contains(name)))
    })
}

/// Accepts what people type: negative numbers, names in any letter case, and `-` for standard input.
pub(crate) fn lenient(arg: Arg) -> Arg {
    if !arg.get_action().takes_values() {
        return arg;
    }
    let parsed = arg.get_value_parser().type_id();
    let is_data = arg.is_positional() && DATA.contains(&arg.get_id().as_str());
    let arg = arg.allow_negative_numbers(true).ignore_case(true);
    if parsed == TypeId::of::<PrimitiveKind>() {
        arg.value_parser(input::kind)
    } else if is_data && parsed == TypeId::of::<String>() {
        let help = help_of_data(&arg);
        arg.value_parser(input::text).help(help)
    } else {
        arg
    }
}

/// The help of an argument, with the meaning of `-` before its default.
fn help_of_data(arg: &Arg) -> String {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let (meaning, default) = help.split_at(help.find(" [default:").unwrap_or(help.len()));
    let what = if matches!(arg.get_action(), ArgAction::Append) { "one" } else { "it" };
    format!("{meaning}; - reads {what} unchanged from standard input{default}")
}

/// Parses the arguments of a process. On an error or `--help`, prints it and ends the process.
pub fn parse(mut program: Command, arguments: Vec<OsString>) -> ArgMatches {
    let has_control = arguments.iter().any(|word| word.as_encoded_bytes().iter().any(u8::is_ascii_control));
    try_parse(&mut program, arguments).unwrap_or_else(|error| {
        // The message can contain an argument.
        if has_control && error.use_stderr() {
            progress::notice(error.to_string().trim_end());
            std::process::exit(error.exit_code());
        }
        error.exit()
    })
}

fn try_parse(program: &mut Command, arguments: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let mut arguments = with_noun_first(program, arguments);
    if let [_, word] = arguments.as_mut_slice()
        && word == "version"
    {
        *word = "--version".into();
    }
    let matches = program.try_get_matches_from_mut(&arguments);
    let matches = matches.map_err(|error| {
        empty::variable_behind(&error, program)
            .unwrap_or_else(|| habits::with_tip(error, program, &arguments))
    })?;
    reject_empty(program, &matches).map(|()| matches)
}

/// Moves the noun before the flags that only the nouns declare, as in `synod -n shop status`, and corrects its letter case.
fn with_noun_first(program: &Command, mut arguments: Vec<OsString>) -> Vec<OsString> {
    let mut at = 1;
    while let Some(word) = arguments.get(at).and_then(|word| word.to_str()) {
        if !word.starts_with('-') {
            let noun = input::kind(word).map_or(word, |kind| kind.as_str()).to_owned();
            if program.find_subcommand(&noun).is_some() {
                arguments.remove(at);
                arguments.insert(1, noun.into());
            }
            break;
        }
        let Some(words) = words_of_global_flag(program, word) else { break };
        at += words;
    }
    arguments
}

/// Returns how many words a global flag takes with its value, or `None` if no command has it.
fn words_of_global_flag(program: &Command, word: &str) -> Option<usize> {
    let commands = std::iter::once(program).chain(program.get_subcommands());
    commands.flat_map(Command::get_arguments).filter(|arg| arg.is_global_set()).find_map(|arg| {
        let long =
            word.strip_prefix("--").zip(arg.get_long()).and_then(|(word, long)| word.strip_prefix(long));
        let short = || word.strip_prefix('-')?.strip_prefix(arg.get_short()?);
        let attached = long.filter(|rest| rest.is_empty() || rest.starts_with('=')).or_else(short)?;
        Some(if attached.is_empty() && arg.get_action().takes_values() { 2 } else { 1 })
    })
}
