//! Records every status of a group through a watch, and prints each change.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use serde_json::{Deserializer, Value};

use crate::kubectl::{Namespace, condition, items, try_get, wait_until};

/// The zone of a Kubernetes node.
pub(crate) fn zone_of_node(node: &str) -> Option<String> {
    let node = try_get("", &format!("node/{node}")).ok()?;
    node["metadata"]["labels"]["topology.kubernetes.io/zone"].as_str().map(str::to_owned)
}

pub(crate) struct History<'a> {
    namespace: &'a Namespace,
    object: String,
    watch: Child,
    reader: JoinHandle<()>,
    states: Arc<Mutex<Vec<Value>>>,
}

impl<'a> History<'a> {
    /// Begins with the current status.
    pub(crate) fn record(namespace: &'a Namespace, group: &str) -> Self {
        let object = format!("partitiongroup/{group}");
        let mut command = Command::new("kubectl");
        command.args(["--namespace", &namespace.name, "get", &object, "--watch", "--output=json"]);
        let mut watch = command.stdout(Stdio::piped()).spawn().unwrap();
        let (output, states) = (watch.stdout.take().unwrap(), Arc::new(Mutex::new(Vec::<Value>::new())));
        let (name, recorded) = (namespace.name.clone(), states.clone());
        let reader = std::thread::spawn(move || {
            let (started, mut zones, mut last) = (Instant::now(), BTreeMap::new(), String::new());
            for mut group in
                Deserializer::from_reader(BufReader::new(output)).into_iter::<Value>().map_while(Result::ok)
            {
                add_zones(&name, &mut group, &mut zones);
                let line = describe(&group);
                if line != last {
                    println!("{name} {:5.1} s: {line}", started.elapsed().as_secs_f64());
                }
                last = line;
                recorded.lock().unwrap().push(group);
            }
        });
        let history = Self { namespace, object, watch, reader, states };
        history.states();
        history
    }

    /// All states of the group until now. Each member has the additional field `zone`.
    pub(crate) fn states(&self) -> Vec<Value> {
        let version = |group: &Value| group["metadata"]["resourceVersion"].as_str()?.parse::<u64>().ok();
        let now = version(&self.namespace.get(&self.object));
        wait_until("the watch of the group", || {
            assert!(!self.reader.is_finished(), "the watch of the group has ended");
            let last = self.states.lock().unwrap().last().and_then(version);
            if last >= now { Ok(()) } else { Err(format!("it is at {last:?} of {now:?}")) }
        });
        self.states.lock().unwrap().clone()
    }
}

impl Drop for History<'_> {
    fn drop(&mut self) {
        let _ = self.watch.kill();
        let _ = self.watch.wait();
    }
}

/// A member stays with its volume, so `zones` has its zone also when its pod is gone or runs elsewhere.
fn add_zones(namespace: &str, group: &mut Value, zones: &mut BTreeMap<String, Option<String>>) {
    let partitions = group.pointer_mut("/status/partitions").and_then(Value::as_array_mut);
    let members = partitions.into_iter().flatten().filter_map(|it| it.get_mut("members")?.as_array_mut());
    for member in members.flatten() {
        let pod = format!("pod/{}", member["node"].as_str().unwrap());
        let zone = zones.entry(format!("{pod} {}", member["id"])).or_default();
        if zone.is_none() {
            *zone =
                try_get(namespace, &pod).ok().and_then(|pod| zone_of_node(pod["spec"]["nodeName"].as_str()?));
        }
        member["zone"] = zone.clone().into();
    }
}

/// The zones of the members of each partition, in parentheses if they are not ready, and the condition `Ready`.
fn describe(group: &Value) -> String {
    let member = |member: &Value| {
        let zone = member["zone"].as_str().unwrap_or("?").trim_start_matches("zone-");
        if member["ready"] == true { zone.to_owned() } else { format!("({zone})") }
    };
    let partition = |partition: &Value| items(&partition["members"]).iter().map(member).collect::<String>();
    let partitions: Vec<_> = items(&group["status"]["partitions"]).iter().map(partition).collect();
    let (_, reason, message) = condition(group, "Ready");
    let stalled = if condition(group, "Stalled").0 == "True" { ", stalled" } else { "" };
    format!("[{}] {reason}{stalled}: {message:.300}", partitions.join(" "))
}
