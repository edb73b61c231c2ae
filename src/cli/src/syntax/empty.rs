//! Rejects empty arguments and variables. In a script, they come from a variable that is unset by mistake, and most would mean
//! "everything" or "the default". An argument is rejected unless this file names it.

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::DATA;

/// Positional arguments that select data. The group decides whether such a key can be empty.
const KEYS: [&str; 6] = ["key", "keys", "field", "fields", "entry", "operations"];

/// Options whose value is stored as it is, and a list for which "empty" means "none".
const OPTIONS: [&str; 3] = ["metadata", "error", "etcd-allowed-origins"];

/// The variables that a command with `--controller` reads without having an option for them.
const SECRETS: [&str; 2] = ["SYNOD_TOKEN", "SYNOD_TOKEN_FILE"];

/// Whether an empty value means only itself.
fn can_be_empty(arg: &Arg) -> bool {
    if let Some(long) = arg.get_long() {
        return OPTIONS.contains(&long);
    }
    // Without an optional key, a command is about the whole primitive.
    let is_optional = !arg.is_required_set() && !matches!(arg.get_action(), ArgAction::Append);
    let id = arg.get_id().as_str();
    id == "command" || DATA.contains(&id) || (KEYS.contains(&id) && !is_optional)
}

/// Checks the arguments of a command and of its selected subcommands.
pub(crate) fn reject_empty(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    if let Some(problem) = command.get_arguments().find_map(|arg| problem(arg, matches)) {
        return Err(invalid(problem));
    }
    let selected =
        matches.subcommand().and_then(|(name, inner)| Some((command.find_subcommand(name)?, inner)));
    selected.map_or(Ok(()), |(subcommand, inner)| reject_empty(subcommand, inner))
}

/// Returns the error for an empty variable, if the parser of its option has rejected it. The parser names only the option.
pub(super) fn variable_behind(error: &clap::Error, program: &Command) -> Option<clap::Error> {
    error.get(ContextKind::InvalidValue).filter(|value| value.to_string().is_empty())?;
    let option = error.get(ContextKind::InvalidArg)?.to_string();
    let long = option.strip_prefix("--")?.split([' ', '=', '[']).next()?;
    empty_variable(program, long).map(|name| invalid(of_variable(name)))
}

/// Finds an empty variable of an option in a command or below it.
fn empty_variable<'a>(command: &'a Command, long: &str) -> Option<&'a str> {
    let options = command.get_arguments().filter(|arg| arg.get_long() == Some(long));
    let own = options.filter_map(|arg| arg.get_env()?.to_str()).find(|name| is_empty(name));
    own.or_else(|| command.get_subcommands().find_map(|inner| empty_variable(inner, long)))
}

fn is_empty(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| value.is_empty())
}

fn of_variable(name: &str) -> String {
    format!("the variable {name} is empty: give it a value, or unset it")
}

fn invalid(problem: String) -> clap::Error {
    clap::Error::raw(ErrorKind::InvalidValue, problem + "\n")
}

fn problem(arg: &Arg, matches: &ArgMatches) -> Option<String> {
    if arg.get_long() == Some("controller")
        && let Some(name) = SECRETS.into_iter().find(|name| is_empty(name))
    {
        return Some(of_variable(name));
    }
    let id = arg.get_id().as_str();
    matches.try_get_raw(id).ok()??.find(|value| value.is_empty()).filter(|_| !can_be_empty(arg))?;
    let name = arg
        .get_long()
        .map_or_else(|| format!("the argument {}", id.to_uppercase()), |long| format!("--{long}"));
    match matches.value_source(id)? {
        ValueSource::DefaultValue => None,
        ValueSource::EnvVariable => Some(of_variable(&arg.get_env()?.to_string_lossy())),
        _ if arg.is_required_set() => Some(format!("{name} is empty: give it a value")),
        _ => Some(format!("{name} is empty: give it a value, or leave it out")),
    }
}
