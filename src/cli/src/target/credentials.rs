//! Connections with the directory of a client, which needs no controller and allows no administration.

use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use synod_client::ClientBuilder;

use super::Target;
use crate::exit::Failure;

/// The ID of the argument.
pub(crate) const ID: &str = "client_credentials";

/// The IDs and names of the options that replace the directory.
const OTHERS: [(&str, &str); 3] =
    [("controller", "--controller"), ("config", "--config"), ("tls_dir", "--tls-dir")];

/// The option that names the directory of a client.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Connection options")]
pub(super) struct Credentials {
    /// Directory of a client with ca.crt, tls.crt, tls.key and addresses, such as a mounted Secret.
    ///
    /// The commands for data then need no controller, token or group. They load renewed files while they run.
    #[arg(id = ID, long = "credentials", global = true, value_name = "DIR", env = "SYNOD_CREDENTIALS")]
    dir: Option<OsString>,
}

/// The IDs of the connection options that are on the command line, and not from a variable. Parsing removes an argument, so this must
/// be the first field.
#[derive(Clone, Debug)]
pub(super) struct Typed(Vec<&'static str>);

impl clap::FromArgMatches for Typed {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let ids = OTHERS.into_iter().map(|(id, _)| id).chain([ID, "addresses", "ca"]);
        Ok(Self(ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine)).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|typed| self.0.extend(typed.0))
    }
}

impl clap::Args for Typed {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl Target {
    fn is_typed(&self, id: &str) -> bool {
        self.typed.0.contains(&id)
    }

    /// Returns the directory, if it applies. Its variable overrides the other variables, but no option.
    pub(super) fn credentials_dir(&self) -> Option<&Path> {
        let is_replaced = self.is_typed("addresses") || OTHERS.iter().any(|(id, _)| self.is_typed(id));
        let dir = self.credentials.dir.as_deref();
        dir.filter(|_| self.is_typed(ID) || !is_replaced).map(Path::new)
    }

    /// Makes a client use the directory.
    pub(super) fn with_credentials(&self, builder: ClientBuilder, dir: &Path) -> ClientBuilder {
        let mut builder = builder.credentials_dir(dir);
        if self.is_typed("addresses") || !self.is_typed(ID) {
            builder = self.direct.with_addresses(builder);
        }
        match &self.ca {
            Some(ca) if self.is_typed("ca") => builder.ca(ca),
            _ => builder,
        }
    }

    /// Rejects options that contradict the directory.
    pub(super) fn check_only_credentials(&self) -> Result<(), Failure> {
        OTHERS.iter().find(|(id, _)| self.is_typed(id)).map_or(Ok(()), |(_, name)| {
            Err(Failure::usage(format!("--credentials and {name} are set: use only one")))
        })
    }

    /// Rejects the directory, for a command that needs the controller or the admin port.
    pub(crate) fn check_no_credentials(&self) -> Result<(), Failure> {
        if self.credentials_dir().is_none() {
            return Ok(());
        }
        let message = "this command needs the controller or an administrator's certificate: --credentials \
                       (SYNOD_CREDENTIALS) gives access only to data";
        Err(Failure::usage(message)
            .hint("run it without that setting: on Kubernetes with `kubectl synod`, on plain machines with --config"))
    }
}
