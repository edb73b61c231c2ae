//! The file of a group, which is the same on all machines. Settings that a PartitionGroup has, too, are validated as there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde_yaml::{Mapping, Value};
use synod_api::v1alpha1::{PartitionGroupSpec, REPLICAS_MAX, SET_PARTITIONS_MAX, manifest};
use synod_api::{API_VERSION, Problem, syntax_problem};
use synod_types::{DEFAULT_NAMESPACE, Error, check_label, shortened};

use crate::address::Address;
use crate::zones::Zones;
use crate::{files, invalid};

/// The fields that only the file has.
const OWN: [&str; 10] = [
    "group",
    "nodes",
    "sets",
    "balanceLeaders",
    "tls",
    "certificateHosts",
    "access",
    "audit",
    "revoked",
    "zones",
];

const CERTIFICATE_HOSTS_MAX: usize = 32;

/// The fields that are the same as in the spec of a PartitionGroup.
const OF_SPEC: [&str; 7] =
    ["partitions", "protocol", "limits", "featureLevel", "etcd", "backup", "bootstrap"];

const NO_CLAIM: &str =
    "only Kubernetes has volume claims: mount the directory on all machines, and remove this field";
const NO_IDENTITY: &str = "only pods have a workload identity: use secretName";

/// The paths in the spec of a PartitionGroup that have no effect here, each with the reason.
const REJECTED: [(&str, &str); 18] = [
    ("replicas", "each node has a replica: list the nodes in `nodes`"),
    ("durability", "the field has no effect: remove it"),
    ("storage", "only Kubernetes has volumes: start each node with --data-dir"),
    ("security", "use the fields tls, access, audit and revoked"),
    ("atomix2019", "start each node with --atomix-2019-listen"),
    ("pod", "only Kubernetes has pods: set the log level in SYNOD_LOG, and resources in the unit of systemd"),
    ("service", "only Kubernetes has Services: clients use the addresses in `nodes`"),
    ("updatePolicy", "no controller restarts the nodes: restart them one at a time"),
    ("recovery", "no controller recovers the group: run `synod member recover`"),
    ("commonMetadata", "only Kubernetes objects have labels and annotations: remove this field"),
    ("maxSets", "no controller adds machines: list them in `sets`"),
    ("paused", "there is no controller to pause: remove this field"),
    ("hibernated", "no controller stops the nodes: stop them yourself, and keep their data directories"),
    ("disruptionBudgets", "only Kubernetes has PodDisruptionBudgets: remove this field"),
    ("etcd.tlsSecretName", "only Kubernetes has Secrets: start each node with --etcd-tls-dir"),
    (
        "backup.restoreIfExists",
        "each group needs a new backup.id here: set bootstrap.fromBackup after a loss",
    ),
    ("backup.destination.volumeClaimName", NO_CLAIM),
    ("bootstrap.fromBackup.source.volumeClaimName", NO_CLAIM),
];

/// As [`REJECTED`], for one value of a field.
const REJECTED_VALUES: [(&str, &str, &str); 3] = [
    ("protocol.type", "Log", NO_LOG),
    ("backup.destination.credentials.type", "WorkloadIdentity", NO_IDENTITY),
    ("bootstrap.fromBackup.source.credentials.type", "WorkloadIdentity", NO_IDENTITY),
];

/// The paths in a PartitionGroup, and what the file calls them.
const PATHS: [(&str, &str); 5] = [
    ("metadata.namespace", "group"),
    ("metadata.name", "group"),
    ("spec.replicas", "nodes"),
    ("spec.security.", ""),
    ("spec.", ""),
];

const NO_LOG: &str = "Log needs the operator or `synod dev`, because a failover must record the new primary outside the \
                      group: use Raft or Paxos";

/// A valid file of a group.
#[derive(Clone, Debug)]
pub struct GroupFile {
    /// The directory of the file.
    pub dir: PathBuf,
    /// The namespace of the group.
    pub namespace: String,
    /// The name of the group.
    pub name: String,
    /// The nodes by their names. Without sets, each has a replica of every partition.
    pub nodes: BTreeMap<String, Address>,
    /// The names of the nodes of each set. Partitions leave the nodes that are in none of them. Empty if the file has no sets.
    pub sets: Vec<Vec<String>>,
    pub(crate) zones: Zones,
    /// Whether the nodes spread leadership evenly.
    pub balances_leaders: bool,
    /// Whether connections use TLS.
    pub has_tls: bool,
    /// The hosts for which the certificate of each node is valid, in addition to its own.
    pub(crate) certificate_hosts: Vec<String>,
    /// Whether clients need no certificate.
    pub is_open: bool,
    /// The settings, with their defaults. Of `security`, only `audit` and `revoked` apply.
    pub spec: PartitionGroupSpec,
    /// The name of the backup in its destination. Set if the spec has `backup`.
    pub backup_id: Option<String>,
}

impl GroupFile {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// [`Invalid`](synod_types::ErrorCode::Invalid), with the field. The message does not name the file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let text =
            files::read_text(path).map_err(|error| invalid(format!("cannot read the file: {error}")))?;
        let dir = path.parent().unwrap_or(Path::new("")).to_owned();
        Self::parse(&text, dir).map_err(|problem| invalid(problem.to_string()))
    }

    /// `namespace/name`.
    pub fn group(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The default directory of the certificates, next to the file. `None` without TLS.
    pub fn tls_dir(&self) -> Option<PathBuf> {
        self.has_tls.then(|| self.dir.join("tls"))
    }

    pub(crate) fn parse(text: &str, dir: PathBuf) -> Result<Self, Problem> {
        let mut fields = fields(text)?;
        let group = fields.get("group").and_then(Value::as_str);
        let group = group.ok_or_else(|| Problem::new("group", "set it to a name, for example \"main\""))?;
        let (namespace, name) = group.split_once('/').unwrap_or((DEFAULT_NAMESPACE, group));
        for (what, label) in [("namespace", namespace), ("name", name)] {
            check_label(what, label).map_err(|error| Problem::new("group", error.message()))?;
        }
        let has_tls = fields.get("tls").map_or(Some(true), Value::as_bool);
        let has_tls = has_tls.ok_or_else(|| Problem::new("tls", "use true or false"))?;
        let is_open = match fields.get("access").map(Value::as_str) {
            None => !has_tls,
            Some(Some("Open")) => true,
            Some(Some("Restricted")) if has_tls => false,
            Some(_) => return Err(Problem::new("access", "use Open, or Restricted with TLS")),
        };
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        let nodes = nodes(fields.get("nodes"), fields.contains_key("sets"))?;
        let sets = fields.get("sets").map(|field| sets(field, &nodes)).transpose()?.unwrap_or_default();
        let zones =
            fields.get("zones").map(|field| Zones::parse(field, &nodes)).transpose()?.unwrap_or_default();
        let balances_leaders = fields.get("balanceLeaders").map_or(Some(true), Value::as_bool);
        let balances_leaders =
            balances_leaders.ok_or_else(|| Problem::new("balanceLeaders", "use true or false"))?;
        let certificate_hosts = fields.get("certificateHosts").map(hosts).transpose()?.unwrap_or_default();
        let backup_id = fields.get_mut("backup").map(take_backup_id).transpose()?;
        let spec = spec(&fields, &name, sets.first().map_or(nodes.len(), Vec::len), sets.len())?;
        check_backups_differ(&spec, backup_id.as_deref())?;
        let file = Self {
            dir,
            namespace,
            name,
            nodes,
            sets,
            zones,
            balances_leaders,
            has_tls,
            certificate_hosts,
            is_open,
            spec,
            backup_id,
        };
        file.check_revocations()?;
        Ok(file)
    }
}

/// Applies the limits and the messages of manifests to the YAML.
fn check_syntax(text: &str) -> Result<(), Problem> {
    let Some(Problem { location, message, .. }) = syntax_problem(text) else { return Ok(()) };
    let line = location.and_then(|location| location.line).map(|line| format!("line {line}"));
    Err(Problem::new(line.unwrap_or_default(), message))
}

fn fields(text: &str) -> Result<Mapping, Problem> {
    check_syntax(text)?;
    let known = || [OWN.join(", "), OF_SPEC.join(", ")].join(", ");
    let fields = match serde_yaml::from_str(text) {
        Ok(Value::Mapping(fields)) => fields,
        Ok(_) => return Err(Problem::new("", format!("the file must be YAML with the fields {}", known()))),
        Err(error) => return Err(Problem::new("", format!("invalid YAML: {error}"))),
    };
    check_rejected(&fields)?;
    for (field, value) in &fields {
        let field = field.as_str().unwrap_or_default();
        if !OWN.contains(&field) && !OF_SPEC.contains(&field) {
            return Err(Problem::new(shortened(field), format!("unknown field: use {}", known())));
        }
        if value.is_null() {
            return Err(Problem::new(
                field,
                "the field is empty: remove it, or set a value ({} for all defaults)",
            ));
        }
    }
    Ok(fields)
}

fn check_rejected(fields: &Mapping) -> Result<(), Problem> {
    let value_at = |path: &str| {
        let mut names = path.split('.');
        let first = fields.get(names.next()?)?;
        names.try_fold(first, |value, name| value.get(name))
    };
    let by_path = REJECTED.into_iter().filter(|(path, _)| value_at(path).is_some());
    let by_value = REJECTED_VALUES
        .into_iter()
        .filter_map(|(path, value, reason)| (value_at(path)?.as_str()? == value).then_some((path, reason)));
    by_path.chain(by_value).next().map_or(Ok(()), |(path, reason)| Err(Problem::new(path, reason)))
}

/// A PartitionGroup has its UID instead of this field.
fn take_backup_id(backup: &mut Value) -> Result<String, Problem> {
    let Some(Value::String(id)) = backup.as_mapping_mut().and_then(|backup| backup.remove("id")) else {
        let message = "set it to a name that no other backup in the destination has, for example \"main-1\"";
        return Err(Problem::new("backup.id", message));
    };
    check_label("ID", &id).map_err(|error| Problem::new("backup.id", error.message()))?;
    Ok(id)
}

/// A restored group must not write into the backup from which it starts.
fn check_backups_differ(spec: &PartitionGroupSpec, id: Option<&str>) -> Result<(), Problem> {
    let (Some(backup), Some(from)) = (&spec.backup, spec.backup_to_restore()) else { return Ok(()) };
    let is_same_store = backup.destination.url.trim_end_matches('/') == from.source.url.trim_end_matches('/');
    if from.id.as_deref() == id {
        Err(Problem::new("backup.id", "the restored group would overwrite its source: use a new ID"))
    } else if from.id.is_none() && is_same_store {
        let message =
            "the source is also the destination of the new group: set the ID of the backup to restore";
        Err(Problem::new("bootstrap.fromBackup.id", message))
    } else {
        Ok(())
    }
}

fn sets(field: &Value, nodes: &BTreeMap<String, Address>) -> Result<Vec<Vec<String>>, Problem> {
    let wrong = |message: String| Err(Problem::new("sets", message));
    let sets: Vec<Vec<String>> = serde_yaml::from_value(field.clone()).unwrap_or_default();
    let Some(replicas) = sets.first().map(Vec::len) else {
        return wrong("use a list of lists of node names, for example [[a, b, c], [d, e, f]]".to_owned());
    };
    if let Some(other) = sets.iter().find(|set| set.len() != replicas) {
        return wrong(format!(
            "one node set has {replicas} nodes, and another one {}: use the same number",
            other.len()
        ));
    }
    let mut known = BTreeSet::new();
    match sets.iter().flatten().find(|name| !nodes.contains_key(*name) || !known.insert(*name)) {
        Some(name) if nodes.contains_key(name) => {
            wrong(format!("node {name} is listed twice: put it into one node set"))
        }
        Some(name) => wrong(format!("there is no node \"{}\": add it to `nodes`", shortened(name))),
        None => Ok(sets),
    }
}

fn nodes(field: Option<&Value>, has_sets: bool) -> Result<BTreeMap<String, Address>, Problem> {
    let nodes_max = REPLICAS_MAX * if has_sets { SET_PARTITIONS_MAX } else { 1 };
    let listed = field.and_then(Value::as_mapping);
    let listed = listed.filter(|nodes| (1..=nodes_max as usize).contains(&nodes.len())).ok_or_else(|| {
        Problem::new("nodes", "set it to 1, 3, 5 or 7 names with their addresses, for example {a: 10.0.0.1}")
    })?;
    let mut nodes = BTreeMap::<String, Address>::new();
    for (name, address) in listed {
        let name =
            name.as_str().ok_or_else(|| Problem::new("nodes", "a name is not a text: put it in quotes"))?;
        check_label("node", name).map_err(|error| Problem::new("nodes", error.message()))?;
        let wrong = |message: String| Problem::new(format!("nodes.{name}"), message);
        let address: Address = address.as_str().unwrap_or_default().parse().map_err(wrong)?;
        if let Some((other, _)) = nodes.iter().find(|(_, other)| other.overlaps(&address)) {
            let next = "use another host, or ports that differ by 10";
            return Err(wrong(format!("\"{address}\" shares a port with node {other}: {next}")));
        }
        nodes.insert(name.to_owned(), address);
    }
    Ok(nodes)
}

fn hosts(field: &Value) -> Result<Vec<String>, Problem> {
    let wrong = |message: String| Problem::new("certificateHosts", message);
    let listed = field.as_sequence().filter(|hosts| hosts.len() <= CERTIFICATE_HOSTS_MAX).ok_or_else(|| {
        wrong(format!("use a list of at most {CERTIFICATE_HOSTS_MAX} DNS names or IP addresses, for example [127.0.0.1]"))
    })?;
    let host = |value: &Value| {
        let text = value.as_str().unwrap_or_default();
        let has_no_port = !text.contains(':') || text.parse::<IpAddr>().is_ok();
        let address = text.parse::<Address>().ok().filter(|_| has_no_port);
        address.map(|it| it.host().to_owned()).ok_or_else(|| {
            wrong(format!(
                "invalid host \"{}\": use a DNS name or an IP address, without a port or a wildcard",
                shortened(text)
            ))
        })
    };
    listed.iter().map(host).collect()
}

fn mapping<const COUNT: usize>(fields: [(&str, Value); COUNT]) -> Mapping {
    fields.into_iter().map(|(name, value)| (name.into(), value)).collect()
}

/// Validates the fields as those of a PartitionGroup.
fn spec(fields: &Mapping, name: &str, replicas: usize, sets: usize) -> Result<PartitionGroupSpec, Problem> {
    let mut spec = mapping([("partitions", 1.into()), ("replicas", replicas.into())]);
    spec.extend((sets > 0).then(|| ("sets".into(), sets.into())));
    spec.extend(OF_SPEC.into_iter().filter_map(|field| Some((field.into(), fields.get(field)?.clone()))));
    let security =
        ["audit", "revoked"].into_iter().filter_map(|field| Some((field.into(), fields.get(field)?.clone())));
    spec.insert("security".into(), Mapping::from_iter(security).into());
    let group = mapping([
        ("apiVersion", API_VERSION.into()),
        ("kind", "PartitionGroup".into()),
        ("metadata", mapping([("name", name.into())]).into()),
        ("spec", spec.into()),
    ]);
    let text = serde_yaml::to_string(&group).map_err(|error| Problem::new("", error.to_string()))?;
    let renamed = |text: &str| PATHS.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    // The rules for the whole object are about its name.
    let path = |it: &Problem| match it.path.as_str() {
        "" => "group".to_owned(),
        "spec.replicas" if sets > 0 => "sets".to_owned(),
        path => renamed(path),
    };
    let in_file = |it: &Problem| Problem::new(path(it), renamed(&it.message));
    let mut read = manifest::read("", text.as_bytes()).map_err(|error| {
        error.problems().first().map_or_else(|| Problem::new("", error.to_string()), in_file)
    })?;
    match read.pop().map(|manifest| manifest.object.into_group()) {
        Some(Ok(group)) => {
            synod_controller::backup::check(&group.spec).as_ref().map(in_file).map_or(Ok(group.spec), Err)
        }
        _ => Err(Problem::new("", "the file describes no group")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_valid_and_use_tls() {
        for name in ["group.yaml", "compose/group.yaml"] {
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../config/machines");
            let file = GroupFile::read(&dir.join(name)).unwrap();
            assert_eq!(
                (file.group().as_str(), file.spec.replicas, file.spec.partitions),
                ("default/main", 3, 1)
            );
            assert!(file.has_tls && !file.is_open);
        }
    }

    #[test]
    fn each_field_of_a_partition_group_is_accepted_or_rejected_with_a_reason() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crds/partitiongroups.yaml");
        let crd: Value = serde_yaml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        for field in schema["properties"]["spec"]["properties"].as_mapping().unwrap().keys() {
            let field = field.as_str().unwrap();
            assert_ne!(
                OF_SPEC.contains(&field) || OWN.contains(&field),
                REJECTED.iter().any(|(path, _)| *path == field),
                "{field}"
            );
        }
    }

    #[test]
    fn file_has_the_limits_and_messages_of_manifests() {
        let aliases = format!("a: &a [{}x]\nb: [{}*a]\n", "x,".repeat(1_000), "*a,".repeat(1_000));
        for (text, cause) in [
            ("group: main\nnodes:\n\ta: a\n".to_owned(), "line 3: the line is indented with a tab"),
            (
                "group:\u{a0}main\nnodes:\n  a: a\n".to_owned(),
                "line 1: the line contains a non-breaking space",
            ),
            (aliases, "too large after expansion"),
            (format!("limits: {}", "[".repeat(2_000)), "nested too deeply"),
            (format!("group: {}", "a".repeat(manifest::DOCUMENT_BYTES_MAX)), "use at most"),
        ] {
            let problem = GroupFile::parse(&text, PathBuf::new()).unwrap_err().to_string();
            assert!(problem.contains(cause), "{cause}: {problem}");
        }
        assert!(GroupFile::read(Path::new("/dev/zero")).unwrap_err().message().contains("larger than"));
    }

    #[test]
    fn errors_start_with_the_field() {
        let backup = |more: &str| format!("backup: {{id: one, destination: {{url: 'file:///a'}}, {more}}}\n");
        let from =
            |more: &str| format!("bootstrap: {{fromBackup: {{source: {{url: 'file:///a'}}, {more}}}}}\n");
        let valid = "group: main\nnodes: {a: a, b: b, c: c}\n";
        let more = |line: &str| format!("{valid}{line}");
        let nodes = |nodes: &str| format!("group: main\nnodes: {nodes}");
        for (text, expected) in [
            (String::new(), "the file must be YAML"),
            ("[a, b]".to_owned(), "the file must be YAML"),
            (valid.replace("group: main", ""), "group: set it"),
            (valid.replace("main", "Main"), "group: name \"Main\""),
            (valid.replace("main", "main-p0"), "group: "),
            (nodes("[a, b, c]"), "nodes: set it"),
            (nodes("{a: a, b: b}"), "nodes: an even number"),
            (nodes("{a: a, a: b, c: c}"), "line 2: duplicate key \"a\""),
            (nodes("{../a: a}"), "nodes: node \"../a\""),
            (nodes("{a: 0.0.0.0}"), "nodes.a: invalid address"),
            (nodes("{a: a, b: 'a:5680', c: c}"), "nodes.b: \"a:5680\" shares a port with node a"),
            (more("replica: 3"), "replica: unknown field"),
            (more("sets: 2"), "sets: use a list of lists"),
            (more("sets: [[a], [b, c]]"), "sets: one node set has 1 nodes, and another one 2"),
            (more("sets: [[a], [a]]"), "sets: node a is listed twice"),
            (more("sets: [[a, b, d]]"), "sets: there is no node \"d\""),
            (more("sets: [[a, b]]"), "sets: an even number"),
            (more("sets: [[a], [b]]"), "sets: 2 node sets are more than the 1 partitions"),
            (more("zones: {a: east}"), "zones: list the nodes of each zone"),
            (more("zones: {East: [a, b, c]}"), "zones: zone \"East\""),
            (more("zones: {east: [a, b], west: [b, c]}"), "zones: node b is listed twice"),
            (more("zones: {east: [a, b], west: [d]}"), "zones: node c has no zone"),
            (more("balanceLeaders: 1"), "balanceLeaders: use true or false"),
            (more("replicas: 3"), "replicas: each node has a replica"),
            (more("pod: {logLevel: Debug}"), "pod: only Kubernetes"),
            (more("etcd: {progressIntervalMs: 1}"), "etcd.progressIntervalMs: "),
            (more("etcd: {port: 1}"), "etcd.port: "),
            (more("etcd: {tlsSecretName: a}"), "etcd.tlsSecretName: only Kubernetes"),
            (more("etcd: {plainText: true}"), "etcd.plainText: "),
            (more("etcd: {advertiseUrls: [a]}"), "etcd.advertiseUrls: "),
            (more(&backup("").replace("id: one,", "")), "backup.id: set it"),
            (more(&backup("").replace("one", "../one")), "backup.id: "),
            (more(&backup("").replace("///a", "///a.synod")), "backup.destination: "),
            (more(&backup("retention: week")), "backup.retention: "),
            (more(&backup("restoreIfExists: true")), "backup.restoreIfExists: each group"),
            (more(&from("time: '2026-02-30T00:00:00Z'")), "bootstrap.fromBackup.time: "),
            (more(&(backup("") + &from("id: one"))), "backup.id: the restored group"),
            (more(&(backup("") + &from(""))), "bootstrap.fromBackup.id: the source is also"),
            (more("partitions: 0"), "partitions: "),
            (more("etcd:"), "etcd: the field is empty"),
            (more("limits: {stateBytes: 1}"), "limits.stateBytes: "),
            (more("protocol: {type: Log}"), "protocol.type: Log needs the operator"),
            (more("tls: maybe"), "tls: use true or false"),
            (more("tls: false\naccess: Restricted"), "access: "),
            (more("certificateHosts: localhost"), "certificateHosts: use a list"),
            (more("certificateHosts: ['*.example']"), "certificateHosts: invalid host"),
            (more("certificateHosts: ['::1', 'lb:8443']"), "certificateHosts: invalid host \"lb:8443\""),
            (more("audit: Some"), "audit: "),
            (more("revoked: [{certificate: b}]"), "revoked: \"b\" is a node of the group"),
        ] {
            let problem = GroupFile::parse(&text, PathBuf::new()).unwrap_err().to_string();
            assert!(problem.starts_with(expected), "{text}\n{problem}");
        }
    }
}
