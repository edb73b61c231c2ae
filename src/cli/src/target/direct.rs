//! Connections without a controller, to a group on plain machines.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_client::{ClientBuilder, Trust, controller};
use synod_machines::{Address, GroupFile, Machines, NodeTls, read_tls_dir};

use super::Target;
use crate::exit::Failure;

/// The options that name the nodes themselves.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Connection options")]
pub(super) struct Direct {
    /// Nodes of a group on plain machines, to connect without a controller.
    #[arg(
        long,
        global = true,
        value_name = "HOST[:PORT],...",
        env = "SYNOD_ADDRESSES",
        value_delimiter = ','
    )]
    addresses: Vec<Address>,

    /// File of a group on plain machines, instead of --addresses.
    #[arg(long, global = true, value_name = "FILE", env = "SYNOD_CONFIG", value_parser = group_file)]
    config: Option<Arc<Result<GroupFile, String>>>,

    /// Directory with ca.crt, tls.crt and tls.key, for --addresses and --config [default: tls next to the file].
    #[arg(long, global = true, value_name = "DIR", env = "SYNOD_TLS_DIR")]
    tls_dir: Option<PathBuf>,
}

/// An invalid file is reported when a command needs the group, and not with the syntax of its arguments.
#[expect(clippy::unnecessary_wraps, reason = "the signature of a value parser")]
fn group_file(path: &str) -> Result<Arc<Result<GroupFile, String>>, Infallible> {
    Ok(Arc::new(GroupFile::read(Path::new(path)).map_err(|error| format!("{path}: {}", error.message()))))
}

/// Converts an error that already says what to do.
pub(crate) fn failure(error: synod_types::Error) -> Failure {
    let hint =
        error.may_have_happened().then(|| "fix the cause, and run the command again to continue".to_owned());
    Failure { hint, ..Failure::from(synod_client::Error::from(error)) }
}

impl Direct {
    fn file(&self) -> Option<&GroupFile> {
        self.config.as_deref()?.as_ref().ok()
    }

    fn tls_dir(&self) -> Option<PathBuf> {
        self.tls_dir.clone().or_else(|| self.file()?.tls_dir())
    }

    /// Makes a client use the addresses, if there are any.
    pub(super) fn with_addresses(&self, builder: ClientBuilder) -> ClientBuilder {
        if self.addresses.is_empty() {
            return builder;
        }
        builder.addresses(self.addresses.iter().map(Address::to_string))
    }

    /// Makes a client use the nodes, if there are any.
    pub(super) fn configure(&self, mut builder: ClientBuilder) -> ClientBuilder {
        if let Some(file) = self.file() {
            builder = builder.addresses(file.nodes.values().map(Address::to_string));
            builder = builder.namespace(&file.namespace).group(&file.name);
        } else {
            builder = self.with_addresses(builder);
        }
        match self.tls_dir() {
            Some(dir) => builder.tls_dir(dir),
            None => builder,
        }
    }
}

impl Target {
    /// Returns whether the options name nodes instead of a controller.
    pub(crate) fn is_direct(&self) -> bool {
        self.credentials_dir().is_some()
            || self.direct.config.is_some()
            || !self.direct.addresses.is_empty() && !self.ignores_addresses()
    }

    /// Returns whether the environment is that of a program outside a cluster: a controller, and the load balancer of its group.
    /// An option, or the certificates of plain machines, might name another group.
    pub(super) fn ignores_addresses(&self) -> bool {
        let Direct { addresses, config, tls_dir } = &self.direct;
        let mut options = std::env::args_os().take_while(|word| word != "--");
        !addresses.is_empty()
            && self.credentials_dir().is_none()
            && config.is_none()
            && tls_dir.is_none()
            && self.controller.is_some()
            && std::env::var_os("SYNOD_ADDRESSES").is_some()
            && !options.any(|word| word.to_string_lossy().starts_with("--addresses"))
    }

    /// Rejects an invalid file, and options that might name different groups.
    pub(super) fn check_one_source(&self) -> Result<(), Failure> {
        if self.credentials_dir().is_some() {
            return self.check_only_credentials();
        }
        if let Some(Err(problem)) = self.direct.config.as_deref() {
            return Err(Failure::usage(problem.clone()));
        }
        let sources = [
            (self.controller.is_some(), "--controller (SYNOD_CONTROLLER)"),
            (self.direct.config.is_some(), "--config (SYNOD_CONFIG)"),
            (!self.direct.addresses.is_empty(), "--addresses (SYNOD_ADDRESSES)"),
        ];
        let set: Vec<_> = sources.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name).collect();
        if set.len() > 1 && !self.ignores_addresses() {
            Err(Failure::usage(format!("{} are set: use only one", set.join(" and "))))
        } else {
            Ok(())
        }
    }

    /// Returns the file of `--config`.
    pub(crate) fn group_file(&self) -> Result<&GroupFile, Failure> {
        self.check_one_source()?;
        self.check_no_credentials()?;
        let file = self.direct.file().ok_or_else(|| {
            Failure::usage("this command is for a group on plain machines: set its file with --config")
        })?;
        self.check_group(&file.namespace, &file.name).map(|()| file)
    }

    /// Checks that `--namespace` and `--group` do not name another group.
    fn check_group(&self, namespace: &str, name: &str) -> Result<(), Failure> {
        let fits = |given: String, found: &str| given.is_empty() || given == found;
        if fits(self.namespace_name(), namespace) && fits(self.group_name(), name) {
            return Ok(());
        }
        Err(Failure::not_found(format!("group not found: the nodes serve only \"{namespace}/{name}\"")))
    }

    fn node_tls(&self) -> Result<Option<NodeTls>, Failure> {
        self.direct.tls_dir().map(|dir| read_tls_dir(&dir)).transpose().map_err(failure)
    }

    /// Returns the nodes, for their administration.
    pub(crate) async fn machines(&self) -> Result<Machines, Failure> {
        self.check_one_source()?;
        self.check_no_credentials()?;
        let tls = self.node_tls()?;
        let next = "check that the nodes are running; if they use TLS, set --tls-dir";
        match self.direct.file() {
            Some(file) => Ok(Machines::of_file(file, tls)),
            None => Machines::discover(&self.direct.addresses, tls)
                .await
                .map_err(|error| failure(error).hint(next)),
        }
    }

    /// Returns the description of the group from its nodes.
    pub(super) async fn describe_nodes(&self) -> Result<controller::Group, Failure> {
        let group = self.machines().await?.describe().await.map_err(failure)?;
        self.check_group(&group.namespace, &group.name).map(|()| group)
    }

    /// Returns how to connect to the admin service of the nodes.
    pub(super) fn node_trust(&self) -> Result<Trust, Failure> {
        let Some(NodeTls { ca_pem, client: Some(client), .. }) = self.node_tls()? else {
            return Ok(Trust::plain_text());
        };
        Ok(Trust::ca(ca_pem)?.with_certificate(&client.certificate, &client.key))
    }
}
