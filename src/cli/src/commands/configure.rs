//! What all `configure` commands share: they change only the named options, and print what they have changed.
//!
//! Stored options are converted to the flags that would set them. So every type merges and reports in the user's words.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use serde::Serialize;
use serde_json::Value;
use synod_client::ErrorCode;
use synod_client::controller::Options;

use super::verbs::Call;
use crate::exit::{Exit, Failure};
use crate::output::{self, Printing};
use crate::syntax;

/// The values of flags, by their names without dashes. A switch has no values.
pub(super) type Flags = BTreeMap<String, Vec<String>>;

/// Defaults of flags that have none for the parser.
const DEFAULTS: [(&str, &str); 2] = [("policy", "least-recently-used"), ("history", "1")];

/// Flags whose options the server keeps unless a request names them, with the values that remove them.
const STICKY: [(&str, &str); 3] = [("max-rate", "0"), ("rate-period", "0s"), ("dead-max-age", "0s")];

fn is_sticky(flag: &str) -> bool {
    STICKY.iter().any(|(name, _)| *name == flag)
}

/// How often a command reads and writes the options. Each conflict means that another client has succeeded.
const ATTEMPTS: usize = 100;

/// Repeats an attempt to read, change and write options until no other client has changed them in between. The outer error of an
/// attempt is final, and the inner one is that of its write.
pub(super) async fn until_uncontested<R>(
    attempt: impl AsyncFn() -> Result<synod_client::Result<R>, Failure>,
) -> Result<R, Failure> {
    for _ in 1..ATTEMPTS {
        match attempt().await? {
            Err(error) if error.code() == ErrorCode::Conflict => {}
            written => return Ok(written?),
        }
    }
    Ok(attempt().await??)
}

/// The flags of `T`, with `--unset`.
pub(super) struct Configure<T> {
    given: Flags,
    unset: Vec<String>,
    options: PhantomData<T>,
}

impl<T: Args> Args for Configure<T> {
    fn augment_args(command: Command) -> Command {
        // `--merge` has no effect: a command always keeps the options that it does not name.
        let merge = Arg::new("merge").long("merge").action(ArgAction::SetTrue).hide(true);
        let unset = Arg::new("unset").long("unset").value_name("OPTION").action(ArgAction::Append);
        T::augment_args(command).arg(merge).arg(
            unset
                .groups(T::group_id())
                .help("Return an option to its default. Name it without dashes; can be repeated"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: Args> FromArgMatches for Configure<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |arg: &Arg| {
            let id = arg.get_id().as_str();
            let values =
                matches.get_raw(id).into_iter().flatten().filter(|_| arg.get_action().takes_values());
            let values = values.map(|value| value.to_string_lossy().into_owned()).collect();
            (matches.value_source(id)? == ValueSource::CommandLine)
                .then_some((arg.get_long()?.to_owned(), values))
        };
        let unset: Vec<String> = matches.get_many("unset").into_iter().flatten().cloned().collect();
        Ok(Self {
            given: parser::<T>().get_arguments().filter_map(given).collect(),
            unset,
            options: PhantomData,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The parser of only the flags of `T`.
fn parser<T: Args>() -> Command {
    let command = T::augment_args(Command::new("configure").no_binary_name(true)).mut_args(syntax::lenient);
    T::group_id()
        .into_iter()
        .fold(command, |command, id| command.mut_group(id, |group| group.required(false)))
}

/// The change of one option. `None` is its default.
#[derive(Serialize)]
struct Change<'a> {
    option: &'a str,
    value: Option<String>,
    previous: Option<String>,
}

#[derive(Serialize)]
struct Changes<'a> {
    changes: &'a [Change<'a>],
}

impl<T: Args> Configure<T> {
    /// Changes the options of a primitive, and prints the changes. `store` must take its handle from the call that it gets, which
    /// expects the options that were read.
    pub(super) async fn apply(
        self,
        call: Call<'_>,
        store: impl AsyncFn(Call<'_>, T) -> synod_client::Result<()>,
    ) -> Result<(), Failure> {
        let before = until_uncontested(async || {
            let stored = call.stored_options().await?;
            let before = flags_of::<T>(stored.as_ref());
            let conditional = Call { if_options: Some(&stored), ..call };
            let options = self.options(&before)?;
            if stored.is_none() && self.only_removes() {
                call.check_exists().await?;
            }
            Ok(store(conditional, options).await.map(|()| before))
        })
        .await?;
        let after = flags_of::<T>(call.stored_options().await?.as_ref());
        report(&before, &after, call.printing)?;
        // A default can depend on other options, as that of --reject-new does.
        self.unset.iter().find(|name| after.contains_key(*name)).map_or(Ok(()), |name| {
            let message = format!("--{name} still applies: it is the default with the other options");
            Err(Failure::new(Exit::CONDITION, message).hint("set its opposite, which --help names"))
        })
    }

    /// Whether the command names only options to remove. It then creates nothing, because the name is probably misspelled.
    pub(super) fn only_removes(&self) -> bool {
        let names_any = !self.unset.is_empty() || !self.given.is_empty();
        names_any && self.given.keys().all(|name| name.starts_with("no-"))
    }

    /// Returns the options to store. `before` are the stored ones.
    pub(super) fn options(&self, before: &Flags) -> Result<T, Failure> {
        if let Some(name) = self.unset.iter().find(|name| self.given.contains_key(*name)) {
            return Err(Failure::usage(format!("--{name} and --unset {name} are set: use only one")));
        }
        let parser = parser::<T>();
        let names = parser.get_arguments().filter_map(Arg::get_long);
        let names: Vec<_> = names.filter(|name| !name.starts_with("no-")).collect();
        if let Some(invalid) = self.unset.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(Failure::usage(format!("cannot unset {invalid:?}: use one of {}", names.join(", "))));
        }
        let named = self.named();
        let kept = before.iter().filter(|(name, _)| !named.contains(*name) && !is_sticky(name));
        let removed = STICKY
            .into_iter()
            .filter(|(name, _)| self.unset.iter().any(|unset| unset.as_str() == *name))
            .map(|(name, value)| format!("--{name}={value}"));
        let words = kept.chain(&self.given).flat_map(|(name, values)| {
            let switch = values.is_empty().then(|| format!("--{name}"));
            values.iter().map(move |value| format!("--{name}={value}")).chain(switch)
        });
        parser
            .try_get_matches_from(words.chain(removed))
            .and_then(|matches| T::from_arg_matches(&matches))
            .map_err(|error| {
                let error = error.to_string();
                let reason = error.lines().next().unwrap_or_default().trim_start_matches("error: ");
                Failure::usage(format!("cannot keep the stored options: {reason}"))
                    .hint("remove the stored option with --unset")
            })
    }

    /// The options that the user has set or unset, also through one that excludes them.
    fn named(&self) -> BTreeSet<String> {
        let parser = parser::<T>();
        let given = parser
            .get_arguments()
            .filter(|arg| arg.get_long().is_some_and(|name| self.given.contains_key(name)));
        let excluded = given.flat_map(|arg| parser.get_arg_conflicts_with(arg)).filter_map(Arg::get_long);
        excluded.map(str::to_owned).chain(self.given.keys().chain(&self.unset).cloned()).collect()
    }
}

/// Prints the differences.
pub(super) fn report(before: &Flags, after: &Flags, printing: Printing) -> Result<(), Failure> {
    let text = |values: &Vec<String>| if values.is_empty() { "true".to_owned() } else { values.join(",") };
    let names: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let change = |option| Change {
        option,
        value: after.get(option).map(text),
        previous: before.get(option).map(text),
    };
    let changes = names.into_iter().map(String::as_str).map(change);
    let changes: Vec<_> = changes.filter(|change| change.value != change.previous).collect();
    let line = |Change { option, value, previous }: &Change<'_>| {
        let [value, previous] = [value, previous].map(|value| value.as_deref().unwrap_or("unset"));
        output::printable_lines(&format!("{option}: {value} (was {previous})"))
    };
    let lines: Vec<_> = changes.iter().map(line).collect();
    printing.printer().result(&Changes { changes: &changes }, &lines.join("\n"))
}

/// Returns the flags of `T` that set these options, without those that have their default.
fn flags_of<T: Args>(options: Option<&Options>) -> Flags {
    let mut flags = Flags::new();
    collect("", &serde_json::to_value(options).unwrap_or_default(), &mut flags);
    let parser = parser::<T>();
    let declared = parser
        .get_arguments()
        .filter_map(|arg| Some((arg.get_long()?, arg.get_default_values().first()?.to_str()?)));
    let defaults: Vec<_> = declared.chain(DEFAULTS).collect();
    flags.retain(|name, values| !defaults.iter().any(|(of, default)| name == of && *values == [*default]));
    flags
}

/// Adds the flags for a field of the options in JSON.
fn collect(field: &str, value: &Value, flags: &mut Flags) {
    let values = match value {
        Value::Object(fields) => {
            return fields.iter().for_each(|(field, value)| collect(field, value, flags));
        }
        Value::Bool(true) => Vec::new(),
        Value::Number(number) => match number.as_u64() {
            None | Some(0) => return,
            Some(ms) if field.ends_with("Ms") => vec![output::duration(Duration::from_millis(ms))],
            Some(number) => vec![number.to_string()],
        },
        Value::String(variant) => vec![kebab_case(variant)],
        Value::Array(items) if !items.is_empty() => {
            items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
        }
        Value::Array(_) | Value::Bool(false) | Value::Null => return,
    };
    // The flag for a list is repeated, and has the singular as its name.
    let name = if value.is_array() { field.trim_end_matches('s') } else { field.trim_end_matches("Ms") };
    flags.insert(kebab_case(name), values);
}

fn kebab_case(name: &str) -> String {
    let letters = name.char_indices().flat_map(|(at, letter)| {
        (at > 0 && letter.is_ascii_uppercase())
            .then_some('-')
            .into_iter()
            .chain([letter.to_ascii_lowercase()])
    });
    letters.collect()
}
