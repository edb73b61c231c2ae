//! An API server with its own etcd in a temporary directory, and operators that connect to it.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use kube::config::Kubeconfig;
use serde_json::Value;
use synod_client::controller::ApiServer;
use synod_harness::{check, eventually_blocking, http, ports};
use synod_tests::running::binary;
use tempfile::TempDir;

use crate::objects::Objects;

/// Tokens of an administrator, of the ServiceAccount of the operator, and of a user without permissions.
const TOKENS: &str = "admin,admin,1,system:masters
operator,system:serviceaccount:synod-system:synod-operator,2,system:serviceaccounts
alice,alice,3,shop
";

/// A process that is killed on drop.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(command: &mut Command, log: &Path) -> Self {
        let log = std::fs::File::options().create(true).append(true).open(log).unwrap();
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        Self(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    /// Whether it exited with success. `None` if it is still running.
    pub(crate) fn exit_success(&mut self) -> Option<bool> {
        self.0.try_wait().unwrap().map(|status| status.success())
    }

    /// The exit code, -1 after a signal. `None` if it is still running.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        self.0.try_wait().unwrap().map(|status| status.code().unwrap_or(-1))
    }

    /// Number of open files and connections.
    pub(crate) fn open_files(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.0.id())).unwrap().count()
    }

    /// Peak memory.
    pub(crate) fn peak_memory_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        peak.trim().trim_end_matches(" kB").parse().unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Without a graceful shutdown: the tests must tolerate crashes.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// An operator that is killed on drop.
pub(crate) struct Operator {
    pub(crate) process: Process,
    /// URL of its controller service.
    pub(crate) controller: String,
    health: String,
}

impl Operator {
    /// Waits until it has completed this number of further reconciliations of groups.
    pub(crate) fn wait_for_reconciliations(&self, count: usize) {
        const SERIES: &str = "synod_operator_reconcile_seconds_count{controller=\"PartitionGroup\"}";
        let completed = || self.metrics().get(SERIES).map_or(0, |value| *value as usize);
        let before = completed();
        eventually_blocking("groups are reconciled", || check(completed() - before, |done| *done >= count));
    }

    /// Its metrics: each series with its labels and value.
    pub(crate) fn metrics(&self) -> BTreeMap<String, f64> {
        let response =
            eventually_blocking("the operator listens", || http::get_blocking(&self.health, "/metrics"));
        let series = response.body.lines().filter(|line| line.starts_with("synod_operator_"));
        let series = series.filter_map(|line| line.rsplit_once(' '));
        series.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
    }
}

/// An API server with the CRDs of Synod and the RBAC rules of the operator.
pub(crate) struct ControlPlane {
    /// The API server is the last one.
    processes: Vec<Process>,
    dir: TempDir,
    /// The port of the API server, which is the first of a reserved block.
    port: u16,
    ports_taken: AtomicU16,
    /// The URLs at which the API server stores its data.
    pub(crate) store: String,
    objects: Objects,
    /// The requests of earlier tests.
    earlier: Requests,
}

/// The number of requests by verb, resource and response code.
type Requests = BTreeMap<[String; 3], f64>;

impl Drop for ControlPlane {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.log());
        }
    }
}

pub(crate) fn program(name: &str) -> PathBuf {
    let bin = std::env::var_os("CLUSTER_BIN").expect(
        "CLUSTER_BIN must be the directory with kube-apiserver, etcd and kubectl: run `.ci/run apiserver`",
    );
    Path::new(&bin).join(name)
}

/// Starts etcd with the data in `dir/etcd`, and these URLs for clients and peers.
pub(crate) fn start_etcd(dir: &Path, store: &str, peers: &str) -> Process {
    let mut etcd = Command::new(program("etcd"));
    etcd.arg("--data-dir").arg(dir.join("etcd")).args(["--unsafe-no-fsync", "--log-level=warn"]);
    etcd.args(["--listen-client-urls", store, "--advertise-client-urls", store]);
    etcd.args(["--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers]);
    etcd.args(["--initial-cluster", &format!("default={peers}")]);
    Process::start(&mut etcd, &dir.join("etcd.log"))
}

fn start_api_server(dir: &Path, port: u16, store: &str) -> Process {
    let path = |name: &str| dir.join(name);
    let mut server = Command::new(program("kube-apiserver"));
    server.args(["--etcd-servers", store, "--secure-port", &port.to_string()]);
    server.args([
        "--bind-address=127.0.0.1",
        "--service-cluster-ip-range=10.96.0.0/16,fd00:96::/112",
        "--authorization-mode=RBAC",
        "--feature-gates=MutatingAdmissionPolicy=true",
        "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
    ]);
    server.arg("--cert-dir").arg(path("pki")).arg("--token-auth-file").arg(path("tokens.csv"));
    server.arg("--service-account-key-file").arg(path("accounts.pub"));
    server.arg("--service-account-signing-key-file").arg(path("accounts.key"));
    server.arg("--service-account-issuer=https://localhost");
    Process::start(&mut server, &path("kube-apiserver.log"))
}

impl ControlPlane {
    pub(crate) fn start() -> Self {
        // Build the binary now, so that later timeouts do not include it.
        binary();
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let port = ports::reserve_for(dir.path());
        let [store, peers] = [1, 2].map(|offset| format!("http://127.0.0.1:{}", port + offset));
        std::fs::write(path("tokens.csv"), TOKENS).unwrap();
        let key = rcgen::KeyPair::generate().unwrap();
        std::fs::write(path("accounts.key"), key.serialize_pem()).unwrap();
        std::fs::write(path("accounts.pub"), key.public_key_pem()).unwrap();
        let processes =
            vec![start_etcd(dir.path(), &store, &peers), start_api_server(dir.path(), port, &store)];
        let url = format!("https://127.0.0.1:{port}");
        let objects = Objects::connect(Kubeconfig::from_yaml(&kubeconfig("admin", &url)).unwrap());
        let plane =
            Self { processes, dir, port, ports_taken: 0.into(), store, objects, earlier: Requests::new() };
        for user in ["admin", "operator", "alice"] {
            plane.write_kubeconfig(user, user, &url);
        }
        plane.wait_until_ready();
        plane.prepare();
        plane
    }

    /// Free ports from the rest of the reserved block.
    pub(crate) fn free_ports<const COUNT: usize>(&self) -> [u16; COUNT] {
        std::array::from_fn(|_| {
            let mut ports =
                (3..100).map(|_| self.port + 3 + self.ports_taken.fetch_add(1, Ordering::Relaxed) % 97);
            ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).unwrap()
        })
    }

    /// A process that stops this control plane and deletes its files when the test program ends and so closes a pipe.
    /// Drop it before the control plane.
    pub(crate) fn watchdog(&self) -> Process {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"read -r _; kill -KILL "$@"; rm -r "$0""#]).arg(self.dir.path());
        shell.args(self.processes.iter().map(|process| process.0.id().to_string()));
        Process(shell.stdin(Stdio::piped()).spawn().unwrap())
    }

    /// Empties the log of the operators, and counts requests from 0 again.
    pub(crate) fn forget_history(&mut self) {
        std::fs::write(self.dir.path().join("operator.log"), "").unwrap();
        self.earlier.clear();
        self.earlier = self.requests();
    }

    fn wait_until_ready(&self) {
        self.wait("service/kubernetes", Value::is_object);
        eventually_blocking("the API server is ready", || {
            self.run(&["get", "--raw", "/readyz"], None).status.success()
        });
    }

    /// Stops the API server, and starts it with another store. `copy` gets the URLs of the old one, and returns the new ones.
    pub(crate) fn replace_store(&mut self, copy: impl FnOnce(&str) -> String) {
        self.processes.pop();
        self.store = copy(&self.store);
        self.processes = vec![start_api_server(self.dir.path(), self.port, &self.store)];
        self.wait_until_ready();
    }

    fn prepare(&self) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        self.kubectl(&["create", "namespace", "synod-system"]);
        for directory in ["crds", "config/rbac"] {
            let directory = root.join(directory);
            self.kubectl(&["--namespace=synod-system", "apply", "-k", directory.to_str().unwrap()]);
        }
        self.kubectl(&["wait", "--for=condition=Established", "--timeout=60s", "crds", "--all"]);
        // The API server serves an established CRD with a short delay.
        for kind in ["partitiongroups", "primitives", "groupclients"] {
            eventually_blocking("the CRDs are served", || self.run(&["get", kind], None).status.success());
        }
    }

    /// Starts these controllers of Kubernetes, separated by commas.
    pub(crate) fn start_controllers(&self, names: &str) -> Process {
        let mut manager = Command::new(program("kube-controller-manager"));
        manager.args(["--controllers", names, "--leader-elect=false", "--secure-port=0"]);
        manager.arg("--kubeconfig").arg(self.kubeconfig("admin"));
        Process::start(&mut manager, &self.dir.path().join("kube-controller-manager.log"))
    }

    pub(crate) fn start_scheduler(&self) -> Process {
        let mut scheduler = Command::new(program("kube-scheduler"));
        scheduler.args(["--leader-elect=false", "--secure-port=0"]);
        scheduler.arg("--kubeconfig").arg(self.kubeconfig("admin"));
        Process::start(&mut scheduler, &self.dir.path().join("kube-scheduler.log"))
    }

    /// Allows operators to use leases in all namespaces.
    pub(crate) fn allow_leases_in_all_namespaces(&self) {
        let role = ["leases", "--verb=create,get,update", "--resource=leases.coordination.k8s.io"];
        self.kubectl(&[&["create", "clusterrole"], &role[..]].concat());
        let account = "--serviceaccount=synod-system:synod-operator";
        self.kubectl(&["create", "clusterrolebinding", "leases", "--clusterrole=leases", account]);
    }

    pub(crate) fn kubeconfig(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("{name}.kubeconfig"))
    }

    /// Writes a kubeconfig for a user. `url` is that of the API server or of a proxy.
    pub(crate) fn write_kubeconfig(&self, name: &str, user: &str, url: &str) -> PathBuf {
        let path = self.kubeconfig(name);
        std::fs::write(&path, kubeconfig(user, url)).unwrap();
        path
    }

    /// Starts an operator with the permissions of its ServiceAccount.
    pub(crate) fn start_operator(&self, name: &str) -> Operator {
        self.start_operator_with(name, &[])
    }

    /// Like `start_operator`, with more arguments.
    pub(crate) fn start_operator_with(&self, name: &str, arguments: &[&str]) -> Operator {
        let arguments = [&["--namespace=synod-system"], arguments].concat();
        self.start_operator_at(&self.kubeconfig("operator"), name, &arguments)
    }

    /// The API server for a client in a pod with this token.
    pub(crate) fn api_server(&self, token: &str) -> ApiServer {
        let pod = self.dir.path().join("pod");
        std::fs::create_dir_all(&pod).unwrap();
        std::fs::write(pod.join("token"), token).unwrap();
        std::fs::copy(self.dir.path().join("pki/apiserver.crt"), pod.join("ca.crt")).unwrap();
        ApiServer::new("127.0.0.1", self.port, pod)
    }

    /// Starts an operator with this kubeconfig. The arguments must include the namespace of its lease.
    pub(crate) fn start_operator_at(&self, kubeconfig: &Path, name: &str, arguments: &[&str]) -> Operator {
        self.launch_operator(kubeconfig, name, arguments, &[])
    }

    /// Like `start_operator`, with these environment variables.
    pub(crate) fn start_operator_in(&self, variables: &[(&str, &str)]) -> Operator {
        self.launch_operator(&self.kubeconfig("operator"), "first", &["--namespace=synod-system"], variables)
    }

    fn launch_operator(
        &self,
        kubeconfig: &Path,
        name: &str,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Operator {
        let [port, health] = self.free_ports();
        let (controller, health) = (format!("127.0.0.1:{port}"), format!("127.0.0.1:{health}"));
        let mut operator = Command::new(synod_tests::running::binary());
        operator.args(["operator", "--name", name]);
        operator.env("SYNOD_IMAGE", "localhost/synod:test").envs(variables.iter().copied());
        // The chart gives the console a fixed port, which only one operator of this host could have.
        operator.env_remove("SYNOD_CONSOLE_LISTEN");
        operator.args(["--controller-listen", &controller, "--health-listen", &health]).args(arguments);
        operator.env("KUBECONFIG", kubeconfig);
        let process = Process::start(&mut operator, &self.dir.path().join("operator.log"));
        Operator { process, controller: format!("https://localhost:{port}"), health }
    }

    /// The last log lines of all processes.
    pub(crate) fn log(&self) -> String {
        let last = |name: &str| {
            let log = std::fs::read_to_string(self.dir.path().join(name)).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            format!("{name}:\n{}\n", lines[lines.len().saturating_sub(20)..].join("\n"))
        };
        ["etcd.log", "kube-apiserver.log", "operator.log"].map(last).concat()
    }

    pub(crate) fn run(&self, arguments: &[&str], input: Option<&str>) -> Output {
        let mut command = Command::new(program("kubectl"));
        command.arg("--kubeconfig").arg(self.kubeconfig("admin")).args(arguments);
        command.env("KUBECACHEDIR", self.dir.path().join("cache"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        child.stdin.take().unwrap().write_all(input.unwrap_or_default().as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    /// Runs a shell command as the administrator. Returns its output, or its error output if it fails.
    pub(crate) fn shell(&self, command: &str) -> Result<String, String> {
        let mut shell = Command::new("sh");
        let path = format!("{}:{}", program("").display(), std::env::var("PATH").unwrap_or_default());
        shell.args(["-c", command]).env("PATH", path).env("KUBECONFIG", self.kubeconfig("admin"));
        shell.env("KUBECACHEDIR", self.dir.path().join("cache"));
        let Output { status, stdout, stderr } = shell.output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if status.success() { Ok(text(stdout)) } else { Err(text(stderr)) }
    }

    /// Runs kubectl as the administrator and returns its output.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> String {
        self.run_successfully(arguments, None)
    }

    pub(crate) fn apply(&self, manifest: &str) {
        self.run_successfully(&["apply", "-f", "-"], Some(manifest));
    }

    fn run_successfully(&self, arguments: &[&str], input: Option<&str>) -> String {
        let output = self.run(arguments, input);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "kubectl {arguments:?}: {text}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        text
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub(crate) fn find(&self, what: &str) -> Option<Value> {
        self.objects.get("default", what).ok()
    }

    /// Waits until a condition holds for an object.
    #[track_caller]
    pub(crate) fn wait(&self, what: &str, condition: impl Fn(&Value) -> bool) {
        eventually_blocking(what, || {
            let object = self.objects.get("default", what)?;
            if condition(&object) { Ok(()) } else { Err(object["status"].to_string()) }
        });
    }

    /// The requests to the API server during this test.
    fn requests(&self) -> Requests {
        let metrics = self.kubectl(&["get", "--raw", "/metrics"]);
        let mut requests: Requests =
            self.earlier.iter().map(|(labels, count)| (labels.clone(), -count)).collect();
        for line in metrics.lines().filter(|line| line.starts_with("apiserver_request_total{")) {
            let label = |name: &str| {
                let (_, rest) = line.split_once(&format!("{name}=\"")).unwrap_or_default();
                rest.split('"').next().unwrap_or_default().to_owned()
            };
            let count: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            *requests.entry(["verb", "resource", "code"].map(label)).or_default() += count;
        }
        requests
    }

    /// Checks that nothing is written during this number of reconciliations, and that no request was ever denied.
    pub(crate) fn assert_no_writes(&self, operator: &Operator, reconciliations: usize) {
        // Last updates might still be in flight.
        operator.wait_for_reconciliations(reconciliations / 3);
        let (before, _) = self.counts();
        assert!(before.values().any(|count| *count > 0.0));
        operator.wait_for_reconciliations(reconciliations);
        assert_eq!(self.counts(), (before, 0.0), "writes, and denied requests");
    }

    /// The number of write requests by verb and resource, without leases, and the number of requests that were denied.
    pub(crate) fn counts(&self) -> (BTreeMap<String, f64>, f64) {
        let (mut writes, mut forbidden) = (BTreeMap::new(), 0.0);
        for ([verb, resource, code], count) in self.requests() {
            if code == "403" {
                forbidden += count;
            }
            if ["APPLY", "PATCH", "POST", "PUT", "DELETE"].contains(&verb.as_str()) && resource != "leases" {
                *writes.entry(format!("{verb} {resource}")).or_insert(0.0) += count;
            }
        }
        (writes, forbidden)
    }

    /// The number of list requests for a resource.
    pub(crate) fn lists(&self, kind: &str) -> f64 {
        let requests = self.requests().into_iter();
        let lists = requests.filter(|([verb, resource, _], _)| verb == "LIST" && resource == kind);
        lists.map(|(.., count)| count).sum()
    }
}

fn kubeconfig(user: &str, url: &str) -> String {
    format!(
        r#"apiVersion: v1
kind: Config
clusters: [{{name: here, cluster: {{server: "{url}", insecure-skip-tls-verify: true}}}}]
users: [{{name: {user}, user: {{token: {user}}}}}]
contexts: [{{name: here, context: {{cluster: here, user: {user}, namespace: default}}}}]
current-context: here
"#
    )
}
