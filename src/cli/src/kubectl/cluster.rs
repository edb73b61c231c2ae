//! The cluster that the user has selected, and calls of kubectl for it.

use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use synod_types::DEFAULT_NAMESPACE;
use tokio::io::AsyncWriteExt as _;

use crate::exit::{Exit, Failure};

/// The variable in which the plugin passes the cluster to `synod`, and to the commands that `synod` starts.
const VARIABLE: &str = "SYNOD_KUBECTL";

/// A cluster, and the namespace of its operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) context: Option<String>,
    pub(super) kubeconfig: Option<String>,
    pub(super) operator_namespace: String,
}

impl Cluster {
    pub(super) fn of_this_process() -> Option<Self> {
        serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()
    }

    pub(super) fn pass_to(&self, command: &mut Command) {
        command.env(VARIABLE, serde_json::to_string(self).unwrap_or_default());
    }

    /// The options that select the cluster for kubectl.
    pub(super) fn options(&self) -> impl Iterator<Item = String> {
        let options = [("context", &self.context), ("kubeconfig", &self.kubeconfig)].into_iter();
        options.filter_map(|(name, value)| Some(format!("--{name}={}", value.as_ref()?)))
    }

    /// Returns the namespace of the context. If kubectl fails, the first call to the cluster reports why.
    pub(super) fn namespace_of_context(&self) -> String {
        let mut view = Command::new("kubectl");
        view.args(self.options()).args(["config", "view", "--minify", "--output=jsonpath={..namespace}"]);
        let namespace = view.output().ok().and_then(|output| String::from_utf8(output.stdout).ok());
        namespace.filter(|namespace| !namespace.is_empty()).unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned())
    }

    /// Runs kubectl with this standard input, and returns its output.
    pub(super) async fn run(&self, arguments: &[&str], input: &[u8]) -> Result<String, Failure> {
        let mut kubectl = tokio::process::Command::new("kubectl");
        kubectl.args(self.options()).arg("--request-timeout=30s").args(arguments).kill_on_drop(true);
        let run = async {
            let mut child =
                kubectl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
            if let Some(mut stdin) = child.stdin.take() {
                // An error means that kubectl has ended, and its output has the cause.
                let _ = stdin.write_all(input).await;
            }
            child.wait_with_output().await
        };
        let output = run.await.map_err(|error| {
            Failure::new(Exit::FAULT, format!("cannot run kubectl: {error}"))
                .hint("check that kubectl is in the PATH")
        })?;
        if !output.status.success() {
            return Err(failure_of(&String::from_utf8_lossy(&output.stderr)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Converts the error output of kubectl.
pub(super) fn failure_of(output: &str) -> Failure {
    let message =
        output.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it ended without a message");
    let is_denied =
        ["orbidden", "Unauthorized", "must be logged in"].iter().any(|word| message.contains(word));
    let exit = if is_denied { Exit::FORBIDDEN } else { Exit::UNAVAILABLE };
    Failure::new(exit, format!("kubectl: {}", message.trim_start_matches("error: ")))
}
