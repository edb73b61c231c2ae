//! Access to the cluster through kubectl.

use std::io::Write as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::{Arc, LazyLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kube::config::Kubeconfig;
use serde_json::Value;
use synod_harness::eventually_blocking_within;
use synod_tests::running::{binary, protocol};

use crate::datastore::{Kills, has_kills, is_interruption, without_kills};
use crate::objects::Objects;
use crate::turn::Turn;

/// How many events, and log lines of each replica, a failed test prints.
const EVENTS_SHOWN: usize = 20;
const LOG_LINES_SHOWN: usize = 8;

/// A condition that does not hold after this time never will. It is three times the maximum backoff of the operator.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// Each of six restarts in a row can wait 30 seconds for the cache of DNS. A kill of the datastore can interrupt an eviction, and
/// Kubernetes then rejects further ones for two minutes.
pub(crate) fn timeout_with_evictions() -> Duration {
    TIMEOUT + Duration::from_secs(6 * 30 + if has_kills() { 120 } else { 0 })
}

static OBJECTS: LazyLock<Objects> = LazyLock::new(|| Objects::connect(Kubeconfig::read().unwrap()));

/// The namespace of a test. It is deleted on drop. If the test failed, its objects are printed first, and it is kept if
/// `E2E_KEEP` is set.
pub(crate) struct Namespace {
    pub(crate) name: String,
    _kills: Arc<Kills>,
    _turn: Turn,
}

impl Namespace {
    /// For a test that can run at the same time as others.
    pub(crate) fn new(name: &str) -> Self {
        Self::create(name, Turn::shared())
    }

    /// For a test that disturbs the operator, the API server or a Kubernetes node, or observes the whole cluster.
    pub(crate) fn exclusive(name: &str) -> Self {
        Self::create(name, Turn::exclusive())
    }

    fn create(name: &str, turn: Turn) -> Self {
        let name = format!("e2e-{name}");
        run(&["delete", "namespace", &name, "--ignore-not-found"], None);
        run(&["create", "namespace", &name], None);
        let accounts = format!("--group=system:serviceaccounts:{name}");
        let binding = ["create", "rolebinding", "clients", "--clusterrole=synod-client", &accounts];
        run(&[&["--namespace", &name], &binding[..]].concat(), None);
        // `cluster/admission.yaml` has the rules for the second label.
        run(
            &[
                "label",
                "namespace",
                &name,
                "pod-security.kubernetes.io/enforce=restricted",
                "admission=strict",
            ],
            None,
        );
        Self { name, _kills: Kills::start(), _turn: turn }
    }

    /// Runs kubectl in this namespace and returns its output.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> String {
        run(&self.within(arguments), None)
    }

    /// Runs kubectl in this namespace. Returns whether it succeeded, and its output.
    pub(crate) fn try_kubectl(&self, arguments: &[&str], input: Option<&str>) -> (bool, String) {
        let output = start(&self.within(arguments), input);
        (output.status.success(), text(&output))
    }

    fn within<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["--namespace", &self.name], arguments].concat()
    }

    /// Creates or changes objects. Groups get the protocol under test.
    pub(crate) fn apply(&self, manifest: &str) {
        let selected = format!("type: {}", protocol());
        self.apply_unchanged(&if manifest.contains("protocol:") || protocol() == "Raft" {
            manifest.replace("type: Raft", &selected)
        } else {
            manifest.replace("\n  partitions:", &format!("\n  protocol: {{{selected}}}\n  partitions:"))
        });
    }

    pub(crate) fn apply_unchanged(&self, manifest: &str) {
        run(&self.within(&["apply", "-f", "-"]), Some(manifest));
    }

    /// Reads an object.
    pub(crate) fn get(&self, what: &str) -> Value {
        get(&self.name, what)
    }

    /// The names of all objects of a kind.
    pub(crate) fn names(&self, kind: &str) -> Vec<String> {
        let names = self.kubectl(&["get", kind, "--output=name"]);
        names.lines().filter_map(|line| line.split('/').next_back()).map(str::to_owned).collect()
    }

    /// Waits until a condition holds for an object, and returns how long that took. After the timeout, this panics with
    /// the status of the object.
    pub(crate) fn wait(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Duration {
        wait(&self.name, what, condition)
    }

    /// Waits until a group is ready with its current spec.
    pub(crate) fn wait_ready(&self, group: &str) -> Duration {
        self.wait(&format!("partitiongroup/{group}"), is_ready)
    }

    /// Waits for an event about a group whose message contains a text, and returns how long that took.
    pub(crate) fn wait_for_event(&self, group: &str, text: &str) -> Duration {
        // Events are best effort: the operator does not repeat one whose write a kill has interrupted.
        if has_kills() {
            return Duration::ZERO;
        }
        self.wait("events", |events| {
            let is_expected = |event: &Value| {
                let about = &event["involvedObject"];
                let message = event["message"].as_str().unwrap_or_default();
                about["kind"] == "PartitionGroup" && about["name"] == group && message.contains(text)
            };
            events["items"].as_array().is_some_and(|events| events.iter().any(is_expected))
        })
    }

    /// Waits until a condition of a group has this status and a message that contains a text, and then for the event.
    pub(crate) fn wait_for_message(&self, group: &str, type_: &str, status: &str, text: &str) {
        let took = self.wait(&format!("partitiongroup/{group}"), |group| {
            let (found, _, message) = condition(group, type_);
            found == status && message.contains(text)
        });
        let event = self.wait_for_event(group, text);
        println!(
            "{type_}={status} with \"{text}\" after {:.1} s, event {:.1} s later",
            took.as_secs_f64(),
            event.as_secs_f64()
        );
    }

    /// Changes the spec of an object.
    pub(crate) fn patch(&self, what: &str, patch: &Value) {
        self.kubectl(&["patch", what, "--type=merge", "--patch", &patch.to_string()]);
    }

    /// Runs a command of the kubectl plugin for the group of this namespace and returns its output.
    pub(crate) fn synod(&self, command: &[&str]) -> String {
        let (succeeded, output) = self.try_synod(command);
        assert!(succeeded, "synod {}: {output}", command.join(" "));
        output
    }

    /// As [`Namespace::synod`]. Returns whether it succeeded, and its output.
    pub(crate) fn try_synod(&self, command: &[&str]) -> (bool, String) {
        let _paused = has_kills().then(without_kills);
        let mut plugin = Command::new(binary());
        let output = plugin.arg0("kubectl-synod").args(self.within(command)).output().unwrap();
        (output.status.success(), text(&output))
    }

    /// Runs a pod until it completes, and returns its log.
    pub(crate) fn run_pod(&self, name: &str, image: &str, arguments: &[&str]) -> String {
        self.start_pod(name, image, arguments);
        self.finish_pod(name)
    }

    pub(crate) fn start_pod(&self, name: &str, image: &str, arguments: &[&str]) {
        let arguments: Vec<_> = arguments.iter().map(|argument| format!("{argument:?}")).collect();
        self.apply(&format!(
            "
apiVersion: v1
kind: Pod
metadata: {{name: {name}}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  containers:
  - name: main
    image: {image}
    args: [{}]
    stdin: true
    stdinOnce: true
    # Without a request, a busy replica on the same node leaves this pod less than 1 % of the CPU.
    resources: {{requests: {{cpu: 100m}}}}
    securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
    volumeMounts: [{{name: token, mountPath: /var/run/secrets/synod.dev}}]
  volumes:
  - name: token
    projected: {{sources: [{{serviceAccountToken: {{audience: synod.dev, path: token}}}}]}}
",
            arguments.join(", ")
        ));
    }

    pub(crate) fn finish_pod(&self, name: &str) -> String {
        let (has_succeeded, log) = self.try_finish_pod(name);
        assert!(has_succeeded, "pod {name} has failed: {log}");
        log
    }

    /// Waits until a pod has completed. Returns whether it has succeeded, and its log.
    pub(crate) fn try_finish_pod(&self, name: &str) -> (bool, String) {
        let phase = |pod: &Value| pod["status"]["phase"].as_str().unwrap_or_default().to_owned();
        self.wait(&format!("pod/{name}"), |pod| ["Succeeded", "Failed"].contains(&phase(pod).as_str()));
        (phase(&self.get(&format!("pod/{name}"))) == "Succeeded", self.kubectl(&["logs", name]))
    }
}

impl Namespace {
    /// Prints the objects, events and logs that explain a failure.
    pub(crate) fn print_state(&self) {
        let output = |arguments: &[&str]| self.try_kubectl(arguments, None).1;
        println!("{}", output(&["get", "partitiongroups,pods,pvc,pdb,jobs", "--output=wide"]));
        println!("{}", output(&["get", "nodes", "--label-columns=topology.kubernetes.io/zone"]));
        let conditions =
            r#"{range .items[*].status.conditions[*]}{.type}={.status} {.reason}: {.message}{"\n"}{end}"#;
        println!("{}", output(&["get", "partitiongroups", &format!("--output=jsonpath={conditions}")]));
        println!(
            "{}",
            last_lines(output(&["get", "events", "--sort-by=.lastTimestamp"]).lines(), EVENTS_SHOWN)
        );
        let operators = "--selector=app.kubernetes.io/component=operator";
        println!("{}", output(&["--namespace=synod-system", "get", "pods", "--output=wide"]));
        let log = output(&["--namespace=synod-system", "logs", operators, "--tail=2000", "--ignore-errors"]);
        let is_relevant = |line: &&str| line.contains(&self.name) || line.contains("ERROR");
        println!("-- operators:\n{}", last_lines(log.lines().filter(is_relevant), 2 * EVENTS_SHOWN));
        self.print_replica_logs();
    }

    /// Prints the last leader changes, warnings and errors of each replica.
    fn print_replica_logs(&self) {
        let (_, pods) =
            self.try_kubectl(&["get", "pods", "--selector=synod.dev/group", "--output=name"], None);
        for pod in pods.lines().filter(|line| line.starts_with("pod/")) {
            let (_, log) = self.try_kubectl(&["logs", pod, "--all-containers", "--tail=1000"], None);
            let is_relevant =
                |line: &&str| ["role changed", "WARN", "ERROR"].iter().any(|it| line.contains(it));
            println!("-- {pod}:\n{}", last_lines(log.lines().filter(is_relevant), LOG_LINES_SHOWN));
        }
    }
}

/// The last lines of a text, without the padding of tables and the quotes of JSON.
fn last_lines<'a>(lines: impl Iterator<Item = &'a str>, count: usize) -> String {
    let compact = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ").replace('"', "");
    let lines: Vec<_> = lines.map(compact).collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_state();
            if std::env::var_os("E2E_KEEP").is_some() {
                return;
            }
        }
        start(&["delete", "namespace", &self.name, "--wait=false"], None);
    }
}

/// Reads an object, and again if a killed replica of the datastore has interrupted that.
pub(crate) fn get(namespace: &str, what: &str) -> Value {
    eventually_blocking_within(TIMEOUT, what, || {
        OBJECTS.get(namespace, what).inspect_err(|error| assert!(is_interruption(error), "{error}"))
    })
}

/// Reads an object that might not exist.
pub(crate) fn try_get(namespace: &str, what: &str) -> Result<Value, String> {
    OBJECTS.get(namespace, what)
}

/// As [`Namespace::wait`], in any namespace.
pub(crate) fn wait(namespace: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Duration {
    let kind = what.split('/').next().unwrap_or_default().trim_end_matches('s');
    let timeout = if ["partitiongroup", "pod"].contains(&kind) { timeout_with_evictions() } else { TIMEOUT };
    wait_within(timeout, what, || {
        let object = OBJECTS.get(namespace, what)?;
        if condition(&object) { Ok(()) } else { Err(object["status"].to_string()) }
    })
}

/// Runs kubectl without a namespace and returns its output.
pub(crate) fn kubectl(arguments: &[&str]) -> String {
    run(arguments, None)
}

/// Creates or changes objects in the namespaces that the manifest names.
pub(crate) fn apply(manifest: &str) {
    run(&["apply", "-f", "-"], Some(manifest));
}

fn run(arguments: &[&str], input: Option<&str>) -> String {
    let output = start(arguments, input);
    let text = text(&output);
    assert!(output.status.success(), "kubectl {}: {text}", arguments.join(" "));
    text
}

/// Waits until a check succeeds, and returns how long that took. After the timeout, this panics with its last error.
pub(crate) fn wait_until(what: &str, check: impl Fn() -> Result<(), String>) -> Duration {
    wait_within(TIMEOUT, what, check)
}

fn wait_within(timeout: Duration, what: &str, check: impl Fn() -> Result<(), String>) -> Duration {
    let started = Instant::now();
    eventually_blocking_within(timeout, what, check);
    started.elapsed()
}

fn text(output: &Output) -> String {
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { out.into_owned() } else { format!("{out}{err}") }
}

/// Runs kubectl. This function waits for deletions: kubectl can wait forever for an object that a controller creates again.
fn start(arguments: &[&str], input: Option<&str>) -> Output {
    let verb = arguments.iter().position(|argument| *argument == "delete");
    let Some(verb) = verb.filter(|_| !arguments.contains(&"--wait=false")) else {
        return repeat(arguments, input);
    };
    let output = repeat(&[arguments, &["--wait=false", "--output=name"]].concat(), input);
    let printed = String::from_utf8_lossy(&output.stdout);
    let deleted: Vec<_> = printed.lines().filter(|line| line.contains('/')).collect();
    if !deleted.is_empty() {
        let mut get = arguments[..verb].to_vec();
        get.extend(arguments[verb..].iter().filter(|argument| argument.starts_with("--namespace=")));
        get.extend(["get", "--ignore-not-found", "--output=jsonpath={..deletionTimestamp}"]);
        get.extend(&deleted);
        wait_until(&format!("the deletion of {deleted:?}"), || match run(&get, None).trim() {
            "" => Ok(()),
            since => Err(format!("terminating since {since}")),
        });
    }
    output
}

/// Runs kubectl, and again if a killed replica of the datastore has interrupted it.
fn repeat(arguments: &[&str], input: Option<&str>) -> Output {
    let mut output = attempt(arguments, input);
    for _ in 0..20 {
        if output.status.success() || !is_interruption(&String::from_utf8_lossy(&output.stderr)) {
            break;
        }
        println!("repeating kubectl {}: {}", arguments.join(" "), text(&output));
        sleep(Duration::from_millis(250));
        output = attempt(arguments, input);
        let errors = String::from_utf8_lossy(&output.stderr);
        let was_executed = [("create", "already exists"), ("delete", "not found")]
            .iter()
            .any(|(verb, error)| arguments.contains(verb) && errors.lines().all(|line| line.contains(error)));
        if was_executed {
            output.status = ExitStatus::default();
        }
    }
    output
}

fn attempt(arguments: &[&str], input: Option<&str>) -> Output {
    let mut child = Command::new("kubectl")
        .args(arguments)
        .stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("kubectl must be in the path");
    if let (Some(mut stdin), Some(input)) = (child.stdin.take(), input) {
        stdin.write_all(input.as_bytes()).unwrap();
    }
    let mut output = child.wait_with_output().unwrap();
    // kubectl prints these errors, but exits with 0.
    let errors = String::from_utf8_lossy(&output.stderr);
    if ["unable to cordon node", "unable to uncordon node"].iter().any(|error| errors.contains(error)) {
        output.status = ExitStatus::from_raw(1 << 8);
    }
    output
}

/// The items of a list. Kubernetes omits an empty one.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Status, reason and message of a condition.
pub(crate) fn condition(object: &Value, type_: &str) -> (String, String, String) {
    let all = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let found = all.into_iter().find(|condition| condition["type"] == type_).unwrap_or_default();
    let field = |name: &str| found[name].as_str().unwrap_or_default().to_owned();
    (field("status"), field("reason"), field("message"))
}

/// Whether an object is ready with its current spec.
pub(crate) fn is_ready(object: &Value) -> bool {
    let is_current = object["status"]["observedGeneration"] == object["metadata"]["generation"];
    is_current && condition(object, "Ready").0 == "True"
}

/// ID and role of the members of a partition, in the order of their pods.
pub(crate) fn members(group: &Value, partition: usize) -> Vec<(String, String)> {
    let members = group["status"]["partitions"][partition]["members"].as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut members: Vec<_> = members
        .iter()
        .map(|member| (text(&member["node"]), text(&member["id"]), text(&member["role"])))
        .collect();
    members.sort();
    members.into_iter().map(|(_, id, role)| (id, role)).collect()
}

/// The pod of the leader of a partition.
pub(crate) fn leader(group: &Value, partition: usize) -> Option<String> {
    let partition = &group["status"]["partitions"][partition];
    let members = partition["members"].as_array()?;
    let leader = members.iter().find(|member| member["id"] == partition["leader"])?;
    leader["node"].as_str().map(str::to_owned)
}
