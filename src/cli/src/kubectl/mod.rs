//! The kubectl plugin `kubectl synod`: runs client commands on the user's host, with the user's permissions.
//!
//! When this binary is called `kubectl-synod`, it takes the options that select a cluster, and replaces itself by `synod`
//! with that cluster in the environment. The first client of that process then logs in, and reaches the operator and the
//! replicas through `kubectl port-forward`.

mod cluster;
mod forward;
mod login;
mod operators;
mod tunnel;

use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use synod_client::ClientBuilder;
use tokio::sync::OnceCell;

use self::cluster::Cluster;
use self::login::Login;
use crate::exit::{Exit, Failure};

/// The file name by which kubectl finds the plugin.
const NAME: &str = "kubectl-synod";

/// Commands that have nothing to do with a cluster.
const LOCAL: [&str; 4] = ["dev", "node", "operator", "completion"];

/// The options of the plugin that `synod` does not have.
const OWN_OPTIONS: [&str; 3] = ["--context", "--kubeconfig", "--operator-namespace"];

/// Variables that describe another controller than that of the cluster.
const OTHER_CONTROLLER: [&str; 6] = [
    "SYNOD_CREDENTIALS",
    "SYNOD_CONTROLLER",
    "SYNOD_CONTROLLER_CA",
    "SYNOD_CA",
    "SYNOD_ADDRESSES",
    "SYNOD_CONFIG",
];

/// Use primitives and inspect groups in a Kubernetes cluster.
///
/// Runs synod commands on this host, with your permissions in the cluster. List them with `kubectl synod help`.
#[derive(Parser)]
#[command(
    name = "kubectl synod",
    bin_name = "kubectl synod",
    version = crate::VERSION,
    override_usage = "kubectl synod [OPTIONS] <COMMAND>...",
    args_override_self = true
)]
struct Arguments {
    /// The kubectl context [default: the current context].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,

    /// The kubeconfig file [default: the one that kubectl uses].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<String>,

    /// Namespace of the group [default: the namespace of the context, or "default"].
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<String>,

    /// Namespace of the operator.
    #[arg(long, value_name = "NAME", env = "SYNOD_OPERATOR_NAMESPACE", default_value = "synod-system")]
    operator_namespace: String,

    /// Command with its arguments, for example: map get users alice.
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
}

/// Returns whether this process was started as a kubectl plugin.
pub fn is_called() -> bool {
    let called = std::env::args_os().next();
    called.as_deref().and_then(|name| Path::new(name).file_name()) == Some(OsStr::new(NAME))
}

/// Runs the command that the arguments of this process name.
pub fn run() -> ExitCode {
    let Arguments { context, kubeconfig, namespace, operator_namespace, command } =
        parse_words(std::env::args_os()).unwrap_or_else(|error| error.exit());
    let local = command.first().filter(|command| LOCAL.iter().any(|local| local == command));
    if let Some(command) = local.map(|command| command.display()) {
        let message = format!("`{command}` does not run in a cluster: use `synod {command}` on this host");
        return Failure::usage(message).report().into();
    }
    let cluster = Cluster { context, kubeconfig, operator_namespace };
    let namespace = namespace.unwrap_or_else(|| cluster.namespace_of_context());
    let error = std::env::current_exe().map_or_else(std::convert::identity, |program| {
        let mut synod = Command::new(program);
        for variable in OTHER_CONTROLLER {
            synod.env_remove(variable);
        }
        cluster.pass_to(&mut synod);
        // A later --namespace takes precedence over the variable.
        synod.env("SYNOD_NAMESPACE", namespace).arg0("synod").args(command).exec()
    });
    Failure::new(Exit::FAULT, format!("cannot run the command: {error}")).report().into()
}

fn parse_words(words: impl Iterator<Item = OsString>) -> Result<Arguments, clap::Error> {
    let mut plugin = Arguments::command();
    let matches = plugin.try_get_matches_from_mut(own_options_first(words))?;
    crate::syntax::reject_empty(&plugin, &matches)?;
    Arguments::from_arg_matches(&matches)
}

/// Moves the options of the plugin to the front, so that they work in any position before `--`.
fn own_options_first(mut words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let (mut own, mut others) = (Vec::from_iter(words.next()), Vec::new());
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let name = text.split_once('=').map_or(text.as_str(), |(name, _)| name);
        if OWN_OPTIONS.contains(&name) {
            own.push(word);
            own.extend(words.by_ref().take(usize::from(name == text)));
        } else {
            others.push(word);
            if text == "--" {
                others.extend(words.by_ref());
            }
        }
    }
    own.extend(others);
    own
}

/// Returns whether this process, or one of its parents, was started by the plugin.
pub(crate) fn has_cluster() -> bool {
    Cluster::of_this_process().is_some()
}

/// Creates an object in the cluster of the plugin. Fails if it exists.
pub(crate) async fn create(manifest: &str) -> Result<(), Failure> {
    let cluster =
        Cluster::of_this_process().ok_or_else(|| Failure::new(Exit::FAULT, "no cluster is selected"))?;
    match cluster.run(&["create", "--filename=-"], manifest.as_bytes()).await {
        Err(failure) if failure.message.contains("AlreadyExists") => {
            Err(Failure { exit: Exit::CONDITION, ..failure })
        }
        created => created.map(drop),
    }
}

/// Returns a field of a group in the cluster of the plugin, or an empty string if it is missing. `path` is a JSONPath.
pub(crate) async fn group_field(namespace: &str, name: &str, path: &str) -> Result<String, Failure> {
    let cluster =
        Cluster::of_this_process().ok_or_else(|| Failure::new(Exit::FAULT, "no cluster is selected"))?;
    let (group, output) =
        (format!("partitiongroups.synod.dev/{name}"), format!("--output=jsonpath={{{path}}}"));
    cluster.run(&["get", &group, "--namespace", namespace, &output], &[]).await
}

/// Directs a client to the cluster of the plugin, if there is one.
pub(crate) async fn attach(builder: ClientBuilder) -> Result<ClientBuilder, Failure> {
    static LOGIN: OnceCell<Login> = OnceCell::const_new();
    let Some(cluster) = Cluster::of_this_process() else { return Ok(builder) };
    Ok(LOGIN.get_or_try_init(|| Login::to(cluster)).await?.configure(builder))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Arguments {
        parse_words(line.split(' ').map(OsString::from)).unwrap()
    }

    #[test]
    fn no_option_of_the_plugin_can_be_empty() {
        for option in OWN_OPTIONS.into_iter().chain(["--namespace"]) {
            let error =
                parse_words(["k", option, "", "status"].into_iter().map(OsString::from)).err().unwrap();
            assert!(error.to_string().contains(&format!("{option} is empty")), "{error}");
        }
        assert_eq!(parse("k value set motd ").command.last().unwrap(), "");
    }

    #[test]
    fn options_of_the_plugin_work_in_any_position_before_the_double_dash() {
        let parsed = parse("k -n a lock --context c run l -n b --kubeconfig=f -- kubectl --context other");
        let options = [&parsed.context, &parsed.kubeconfig, &parsed.namespace].map(Option::as_deref);
        assert_eq!(options, [Some("c"), Some("f"), Some("a")]);
        assert_eq!(parsed.command.join(OsStr::new(" ")), "lock run l -n b -- kubectl --context other");
        assert_eq!(parse("k status --operator-namespace o").operator_namespace, "o");
        assert!(Arguments::try_parse_from(["kubectl-synod"]).is_err(), "the command is missing");
    }
}
