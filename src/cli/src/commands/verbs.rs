//! What the commands of all primitive types share: their options, the name of the primitive, and the connection.

use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Id, Subcommand};
use synod_client::controller::Options;
use synod_client::{Group, PrimitiveKind};

use super::absence;
use super::versions::Expected;
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::{Access, Target};

/// The ID of the argument with the name of the primitive.
const NAME: &str = "name";

/// The verbs of a primitive type. The comment of the enum is the help of the type.
///
/// Each verb gets the name of the primitive as its first argument. It declares a field `name` only to replace the help.
pub(super) trait Verbs: Subcommand {
    /// The end of the help "Name of the …".
    const NOUN: &str;

    /// Whether all verbs have the option `--if-version`.
    const HAS_VERSION: bool = false;

    /// Fails if the verb does not support the condition. This happens before the command connects.
    fn check(&self, _expected: Expected) -> Result<(), Failure> {
        Ok(())
    }

    /// The timeout of the session, if the verb has an option for it.
    fn session_timeout(&self) -> Option<Duration> {
        None
    }

    /// Whether a wrong name would look like a healthy primitive. The command then checks the name first.
    fn hides_absence(&self) -> bool {
        false
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure>;
}

/// The primitive and the options of a running command. `commands!` adds a method for the handle of each type.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) group: &'a Group,
    pub(super) kind: PrimitiveKind,
    pub(super) name: &'a str,
    pub(super) access: &'a Access,
    pub(super) expected: Expected,
    /// The stored options that `configure` expects.
    pub(super) if_options: Option<&'a Option<Options>>,
    pub(super) printing: Printing,
}

impl<'a> Call<'a> {
    /// The same options, for another primitive.
    pub(super) const fn named(self, name: &'a str) -> Self {
        Self { name, ..self }
    }
}

/// The arguments of `synod TYPE`.
pub(super) struct Arguments<V> {
    target: Target,
    access: Access,
    expected: Expected,
    printing: Printing,
    name: String,
    verb: V,
}

impl<V: Verbs> Arguments<V> {
    pub(super) async fn run(self, kind: PrimitiveKind) -> Result<Exit, Failure> {
        let Self { target, ref access, expected, printing, ref name, verb } = self;
        verb.check(expected)?;
        let session_timeout = verb.session_timeout();
        let run = async |group: Group| {
            let call = Call { group: &group, kind, name, access, expected, if_options: None, printing };
            let checks_first = verb.hides_absence();
            if checks_first {
                absence::note(call).await;
            }
            let result = verb.run(call).await;
            if !checks_first && result.as_ref().is_err_and(|failure| failure.exit == Exit::NOT_FOUND) {
                absence::note(call).await;
            }
            result
        };
        target.with_group(&access.owner, session_timeout, run).await
    }
}

impl<V: Verbs> Args for Arguments<V> {
    fn augment_args(command: Command) -> Command {
        let command = Access::augment_args(Target::augment_args(command));
        let command = if V::HAS_VERSION { Expected::augment_args(command) } else { command };
        V::augment_subcommands(Printing::augment_args(command))
            .mut_subcommands(|verb| with_name(verb, V::NOUN))
            .subcommand_required(true)
            .arg_required_else_help(true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn with_name(verb: Command, noun: &str) -> Command {
    let others: Vec<Id> = verb.get_arguments().map(|arg| arg.get_id().clone()).collect();
    if others.iter().any(|id| id == NAME) {
        return verb;
    }
    let name = Arg::new(NAME).value_name("NAME").required(true).help(format!("Name of the {noun}"));
    // `mut_arg` moves an argument to the end.
    others.iter().fold(verb.arg(name), |verb, id| verb.mut_arg(id, |arg| arg))
}

impl<V: Verbs> FromArgMatches for Arguments<V> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let name = matches.subcommand().and_then(|(_, verb)| verb.get_one::<String>(NAME));
        Ok(Self {
            target: Target::from_arg_matches(matches)?,
            access: Access::from_arg_matches(matches)?,
            expected: if V::HAS_VERSION { Expected::from_arg_matches(matches)? } else { Expected::default() },
            printing: Printing::from_arg_matches(matches)?,
            name: name.cloned().unwrap_or_default(),
            verb: V::from_arg_matches(matches)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
