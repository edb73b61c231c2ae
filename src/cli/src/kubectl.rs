//! The kubectl plugin `kubectl synod`: runs client commands from outside the cluster.
//!
//! Only pods can reach the addresses of replicas. When this binary is called `kubectl-synod`, it therefore runs each
//! command in a pod of the operator with `kubectl exec`. The user needs the permission to do that. Input, output and
//! exit code are those of the command in the pod.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::Parser;

use crate::exit::Exit;

/// The file name by which kubectl finds the plugin.
const NAME: &str = "kubectl-synod";

/// The workload and the program that run the commands.
const POD: &str = "deployment/synod-operator";
const PROGRAM: &str = "/synod";

/// Commands that are useful only on the user's own host.
const LOCAL: [&str; 4] = ["dev", "node", "operator", "completion"];

/// Use primitives and inspect groups in a Kubernetes cluster.
///
/// Runs synod commands in a pod of the operator. List them with `kubectl synod help`.
#[derive(Parser)]
#[command(
    name = "kubectl synod",
    bin_name = "kubectl synod",
    version = crate::VERSION,
    override_usage = "kubectl synod [OPTIONS] <COMMAND>..."
)]
struct Arguments {
    /// The kubectl context [default: the current context].
    #[arg(long, value_name = "NAME")]
    context: Option<OsString>,

    /// The kubeconfig file [default: the one that kubectl uses].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<OsString>,

    /// Namespace of the group [default: the namespace of the context, or "default"].
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<OsString>,

    /// Namespace of the operator.
    #[arg(long, value_name = "NAME", env = "SYNOD_OPERATOR_NAMESPACE", default_value = "synod-system")]
    operator_namespace: OsString,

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
    let arguments = Arguments::parse();
    let local = arguments.command.first().filter(|command| LOCAL.iter().any(|local| local == command));
    if let Some(command) = local.map(|command| command.display()) {
        eprintln!("error: `{command}` does not run in a cluster: use `synod {command}` on this host");
        return ExitCode::from(Exit::USAGE.0);
    }
    let namespace = arguments.namespace.clone().or_else(|| namespace_of_context(&arguments));
    let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    match arguments.exec(namespace.as_deref(), is_terminal).status() {
        Ok(status) => {
            ExitCode::from(status.code().and_then(|code| code.try_into().ok()).unwrap_or(Exit::FAULT.0))
        }
        Err(error) => {
            eprintln!("error: cannot run kubectl: {error}; check that kubectl is in the PATH");
            ExitCode::from(Exit::FAULT.0)
        }
    }
}

/// Returns the namespace of the kubectl context, if the context has one.
fn namespace_of_context(arguments: &Arguments) -> Option<OsString> {
    let mut view = arguments.kubectl();
    view.args(["config", "view", "--minify", "--output=jsonpath={..namespace}"]);
    let namespace = String::from_utf8(view.output().ok()?.stdout).ok()?;
    Some(namespace).filter(|namespace| !namespace.is_empty()).map(OsString::from)
}

impl Arguments {
    fn kubectl(&self) -> Command {
        let mut kubectl = Command::new("kubectl");
        for (flag, value) in [("--context", &self.context), ("--kubeconfig", &self.kubeconfig)] {
            kubectl.args(value.iter().flat_map(|value| [OsStr::new(flag), value.as_os_str()]));
        }
        kubectl
    }

    /// Builds the `kubectl exec` command. Inserts `--namespace` after the first word, where every command accepts it.
    fn exec(&self, namespace: Option<&OsStr>, is_terminal: bool) -> Command {
        let mut exec = self.kubectl();
        exec.arg("exec").arg("--namespace").arg(&self.operator_namespace).args(["--quiet", "--stdin"]);
        exec.args(is_terminal.then_some("--tty"));
        exec.args([POD, "--", PROGRAM]);
        let (first, rest) = self.command.split_at(1.min(self.command.len()));
        let takes_namespace =
            first.iter().all(|word| word != "help" && !word.as_encoded_bytes().starts_with(b"-"));
        let option = [OsStr::new("--namespace"), namespace.unwrap_or(OsStr::new("default"))];
        exec.args(first).args(option.iter().filter(|_| takes_namespace)).args(rest);
        exec
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str, namespace: Option<&str>, is_terminal: bool) -> String {
        let arguments = Arguments::try_parse_from(line.split(' ')).unwrap();
        let command = arguments.exec(namespace.map(OsStr::new), is_terminal);
        let words: Vec<_> = command.get_args().map(|word| word.to_str().unwrap()).collect();
        words.join(" ")
    }

    #[test]
    fn exec_runs_command_in_operator_pod() {
        assert_eq!(
            words("kubectl-synod map put m key value --ttl 1m", Some("shop"), false),
            "exec --namespace synod-system --quiet --stdin deployment/synod-operator -- /synod map --namespace shop put m key value --ttl 1m"
        );
        assert_eq!(
            words("kubectl-synod --context c --operator-namespace o status", None, true),
            "--context c exec --namespace o --quiet --stdin --tty deployment/synod-operator -- /synod status --namespace default"
        );
        assert!(words("kubectl-synod help map", Some("shop"), false).ends_with("-- /synod help map"));
        assert!(Arguments::try_parse_from(["kubectl-synod"]).is_err(), "the command is missing");
    }
}
