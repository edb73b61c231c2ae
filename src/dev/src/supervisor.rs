//! The supervisor: starts all groups, serves the controller, and stops everything on a signal.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::future::join_all;
use synod_api::v1alpha1::Primitive;
use synod_controller::service::{
    Access, Atomix2019Controller, Catalog, ControllerService, Directory as _, GroupKey, Groups, PrimitiveKey,
    create_primitive, options_of,
};
use synod_node::SystemClock;
use synod_proto::DESCRIPTORS;
use synod_proto::controller::v1::{Group, Partition, controller_server};
use synod_storage::disk::make_private;
use synod_types::{Clock as _, EtcdPermission};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use super::deleted::{restore, set_aside};
use super::directory::{LocalDirectory, check_ports};
use super::group::Shared;
use super::lock::{self, Lock};
use super::manifests::{Manifests, group_of};
use super::merge::{Merged, merge};
use super::node::Order;
use super::settings::Settings;
use super::state::{GroupState, State, StateFile};
use super::stop::Stop;
use super::web_console::{self, Observed};
use super::{StartError, console, ports};

/// Time to wait before the creation of a primitive is retried.
const PRIMITIVE_RETRY: Duration = Duration::from_secs(1);

/// Maximum time by which the transfers of leaderships delay the start.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of concurrent calls, mostly watches, on a connection to the controller.
const STREAMS_MAX: u32 = 256;

/// Interval of HTTP/2 pings to clients of the controller, and time to wait for the response.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The exit code of a process that Ctrl-C ended, as in shells.
const INTERRUPTED: u8 = 130;

/// The supervisor of all groups of `synod dev`.
pub(crate) struct Supervisor {
    directory: Arc<LocalDirectory>,
    run: BTreeSet<GroupKey>,
    primitives: Vec<Primitive>,
    listener: TcpListener,
    _lock: Lock,
}

impl Supervisor {
    /// Reads the files, and checks the data directory and the ports. Starts no process.
    pub(crate) async fn prepare(settings: Settings) -> Result<Self, StartError> {
        if settings.until_stdin_closes && settings.files.iter().any(|file| file.as_os_str() == "-") {
            let problem =
                "error: with --until-stdin-closes, standard input cannot have manifests: use a file";
            return Err(StartError::Files(vec![problem.to_owned()]));
        }
        let manifests = Manifests::read(&settings.files)?;
        let shown = settings.shown_data_dir();
        make_private(&settings.data_dir)
            .with_context(|| format!("cannot use the data directory \"{shown}\""))?;
        let lock = lock::take(&settings.data_dir, &shown)?;
        let mut stored = State::read(&settings.data_dir, &shown)?;
        if let Some(deleted) = &settings.restore {
            let state = stored.as_mut().with_context(|| format!("\"{shown}\" has no state.yaml"))?;
            let (namespace, name) = restore(&settings, state, deleted)?;
            StateFile::create(&settings.data_dir, state.clone())?;
            console::info(format_args!("restored group {namespace}/{name}"));
        }
        let Merged { mut state, run, new, mut notes } = merge(&settings, &manifests, stored)?;
        let listener = listen(&settings, state.controller_port).await?;
        for key in &run {
            let advice = if new.contains(key) {
                "stop that program, or choose other ports with --port-base or --ports auto"
            } else {
                "the ports of an existing group cannot be changed: stop that program"
            };
            if let Some(group) = state.group(key) {
                check_ports(settings.listen, group, advice).await?;
            }
            notes.extend(state.move_metrics_ports(settings.listen, key)?);
        }
        for key in &new {
            if let Some(renamed) = set_aside(&settings, key)? {
                console::info(format_args!(
                    "moved the data of an earlier group {}/{} to \"{}\"",
                    key.0,
                    key.1,
                    renamed.display()
                ));
            }
        }
        notes.into_iter().for_each(console::info);
        let state = StateFile::create(&settings.data_dir, state)?;
        let catalog = Catalog::new(SystemClock.wall_ms());
        let shared = Shared { settings, state, catalog, observed: Observed::default() };
        let directory = Arc::new(LocalDirectory::new(Arc::new(shared)));
        let primitives = manifests.primitives.into_iter().map(|(_, primitive)| primitive).collect();
        Ok(Self { directory, run, primitives, listener, _lock: lock })
    }

    /// Runs all groups until a stop is requested. A second signal kills the nodes.
    pub(crate) async fn run(self, started: Instant) -> anyhow::Result<ExitCode> {
        let mut stop = Stop::new(self.directory.shared().settings.until_stdin_closes)?;
        let Self { directory, run, primitives, listener, _lock } = self;
        for key in &run {
            directory.start(key).await?;
        }
        // The descriptors also have the services of the nodes.
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .with_service_name(controller_server::SERVICE_NAME);
        let (_health, health) = tonic_health::server::health_reporter();
        let router = synod_controller::service::grpc_server()
            .max_concurrent_streams(STREAMS_MAX)
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .add_service(ControllerService::server(directory.clone(), Access::open()))
            .add_service(Atomix2019Controller::server(directory.clone()))
            .add_service(health)
            .add_service(reflection.build_v1().context("cannot start gRPC reflection")?);
        tokio::spawn(synod_controller::service::serve(router, synod_node::connections(listener)));
        let web_console = web_console::start(&directory).await;
        let ready = async {
            tokio::join!(all_ready(&directory, &run), create_all(&directory, &primitives));
            console::info(banner(&directory, &run, &primitives, web_console.as_deref(), started.elapsed()));
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = ready => {}
            () = stop.requested() => {}
        }
        console::info("stopping");
        let order = watch::Sender::new(Order::Stop);
        let mut code = ExitCode::SUCCESS;
        let stopped = directory.stop_all(order.subscribe());
        tokio::pin!(stopped);
        loop {
            tokio::select! {
                () = &mut stopped => return Ok(code),
                () = stop.forced() => {
                    order.send_replace(Order::Kill);
                    code = ExitCode::from(INTERRUPTED);
                }
            }
        }
    }
}

async fn listen(settings: &Settings, port: u16) -> anyhow::Result<TcpListener> {
    let advice = "stop that program, or choose other ports with --port-base or --ports auto";
    let bind_error = |error: std::io::Error| {
        anyhow::anyhow!(ports::bind_error(settings.listen, port, "the controller", &error, advice))
    };
    ports::await_free(settings.listen, port).await.map_err(bind_error)?;
    TcpListener::bind(SocketAddr::new(settings.listen, port)).await.map_err(bind_error)
}

/// Waits until all groups are ready. Then gives the nodes time to balance their leaders, so that the first commands see no transfer.
async fn all_ready(directory: &LocalDirectory, keys: &BTreeSet<GroupKey>) {
    let mut groups = directory.groups();
    let are_ready = |groups: &Groups| keys.iter().filter_map(|key| groups.get(key)).all(|group| group.ready);
    // An error means that the catalog was dropped, which happens only at the end of the process.
    let _ = groups.wait_for(are_ready).await;
    let state = directory.shared().state.get();
    let balancing = state.groups.iter().filter(|group| group.manifest.spec.balance_leaders != Some(false));
    let balancing: Vec<_> = balancing.map(GroupState::key).filter(|key| keys.contains(key)).collect();
    let are_balanced =
        |groups: &Groups| balancing.iter().filter_map(|key| groups.get(key)).all(|group| is_balanced(group));
    let _ = timeout(BALANCE_TIMEOUT, groups.wait_for(|it| are_ready(it) && are_balanced(it))).await;
}

/// Whether no node leads two more partitions than another member of one of them.
fn is_balanced(group: &Group) -> bool {
    let led = |node: &str| {
        let leads =
            |it: &&Partition| it.members.iter().any(|member| member.id == it.leader && member.node == node);
        group.partitions.iter().filter(leads).count()
    };
    group.partitions.iter().all(|partition| {
        let counts = || partition.members.iter().map(|member| led(&member.node));
        counts().max().unwrap_or(0) <= counts().min().unwrap_or(0) + 1
    })
}

/// Creates the primitives in the files. Retries until their groups are ready.
async fn create_all(directory: &LocalDirectory, primitives: &[Primitive]) {
    join_all(primitives.iter().map(|primitive| async move {
        let (group, key) = (group_of(primitive), PrimitiveKey::from(primitive));
        loop {
            match create_primitive(directory, &group, &key, options_of(primitive), EtcdPermission::Missing)
                .await
            {
                Err(error) if error.is_retryable() => tokio::time::sleep(PRIMITIVE_RETRY).await,
                Err(error) => {
                    let (kind, name) = (key.kind, &key.name);
                    return console::warn(format_args!("cannot create {kind} \"{name}\": {error}"));
                }
                Ok(_) => return,
            }
        }
    }))
    .await;
}

/// Returns the message that lists what is running and which commands to try.
fn banner(
    directory: &LocalDirectory,
    run: &BTreeSet<GroupKey>,
    primitives: &[Primitive],
    web_console: Option<&str>,
    startup: Duration,
) -> String {
    let Shared { settings, state, .. } = directory.shared();
    let state = state.get();
    let controller = settings.address(state.controller_port);
    let mut text = format!("Synod is running (ready in {:.2} s)\n\n", startup.as_secs_f64());
    for group in state.groups.iter().filter(|group| run.contains(&group.key())) {
        let (namespace, name) = group.key();
        let spec = &group.manifest.spec;
        let (partitions, replicas) = (count(spec.partitions, "partition"), count(spec.replicas, "replica"));
        let sets = spec.sets.map(|sets| format!(", on {}", count(sets, "node set"))).unwrap_or_default();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  group       {namespace}/{name}: {partitions}, {replicas} each{sets}");
        let nodes = group.nodes.iter().map(|node| settings.address(node.ports.client));
        let _ = writeln!(text, "  nodes       {}", nodes.collect::<Vec<_>>().join(" "));
        if let Some(etcd) = &spec.etcd {
            let tls_dir = settings.etcd_tls_dir.as_deref();
            let scheme = if tls_dir.is_some() && !etcd.plain_text { "https://" } else { "" };
            let nodes = group
                .nodes
                .iter()
                .filter(|node| group.has_etcd(node))
                .map(|node| format!("{scheme}{}", settings.address(node.ports.etcd)));
            let _ = writeln!(text, "  etcd        {}", nodes.collect::<Vec<_>>().join(","));
            if let Some(caveat) = super::etcd::caveat(etcd, tls_dir) {
                let _ = writeln!(text, "              {caveat}");
            }
        }
        let partitions: Vec<_> = group.atomix_2019_ports().map(|(_, port)| settings.address(port)).collect();
        if !partitions.is_empty() {
            let _ = writeln!(text, "  atomix      {}", partitions.join(" "));
        }
    }
    if !primitives.is_empty() {
        let each = primitives
            .iter()
            .map(|primitive| format!("{} ({:?})", primitive.primitive_name(), primitive.spec.kind));
        let _ = writeln!(text, "  primitives  {}", each.collect::<Vec<_>>().join(", "));
    }
    let _ = writeln!(text, "  controller  {controller}");
    if let Some(address) = web_console {
        let _ = writeln!(text, "  console     http://{address}");
    }
    let _ = writeln!(text, "  data        {}\n", settings.shown_data_dir());
    text.push_str("Try it in another terminal:\n\n");
    if state.controller_port != 5_679 {
        let _ = writeln!(text, "  export SYNOD_CONTROLLER={controller}");
    }
    text.push_str(
        "  synod map put users alice 1\n  synod map get users alice\n  synod status\n\n\
         Press Ctrl-C to stop. The data is kept.",
    );
    text
}

/// Returns a number with a noun, in the plural unless the number is 1.
fn count(number: u32, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
