//! The examples in the help of commands. `examples.txt` has one for each verb. Those with `*` are also in the help of their noun.

use clap::Command;

const EXAMPLES: &str = include_str!("examples.txt");

/// Returns the examples of a noun without `synod`, and whether each is one of its main ones.
pub(super) fn of(noun: &str) -> impl Iterator<Item = (&'static str, bool)> {
    let examples = EXAMPLES.lines().map(|line| (line.trim_start_matches(['*', ' ']), line.starts_with('*')));
    examples.filter(move |(example, _)| example.strip_prefix(noun).is_some_and(|rest| rest.starts_with(' ')))
}

/// Adds examples to a noun and its verbs, unless they have their own.
pub(super) fn add(noun: Command) -> Command {
    let examples: Vec<_> = of(noun.get_name()).collect();
    let main = examples.iter().filter(|(_, is_main)| *is_main);
    with(noun, main.collect()).mut_subcommands(|verb| {
        let of_verb =
            examples.iter().filter(|(example, _)| example.split(' ').nth(1) == Some(verb.get_name()));
        let of_verb = of_verb.collect();
        with(verb, of_verb)
    })
}

fn with(command: Command, examples: Vec<&(&str, bool)>) -> Command {
    if examples.is_empty() || command.get_after_help().is_some() {
        return command;
    }
    command.after_help(
        examples.into_iter().fold("Examples:".to_owned(), |text, (example, _)| text + "\n  synod " + example),
    )
}
