//! Pod template of a partition.

use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction, ObjectFieldSelector,
    PodSecurityContext, PodTemplateSpec, Probe, SeccompProfile, SecretVolumeSource, SecurityContext, Volume,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ObjectMeta;
use synod_api::v1alpha1::{PartitionGroupSpec, PodSpec, TlsType};
use synod_api::{Host, NodeOption, labels, names, node_options};
use synod_types::PartitionId;

use super::spread;
use crate::kubernetes::common_metadata;
use crate::kubernetes::group::{
    ADMIN_PORT, ATOMIX_2019_PORT, CLIENT_PORT, CONTAINER, ETCD_PORT, ETCD_TLS_VOLUME, METRICS_PORT,
    PEER_PORT, Scope,
};

/// Mount path of the data volume.
const VOLUME_PATH: &str = "/var/lib/synod";

/// Mount path and name of the volume with the certificate.
const TLS_PATH: &str = "/etc/synod/tls";
const TLS_VOLUME: &str = "tls";

/// Mount path of `spec.etcd.tlsSecretName`.
const ETCD_TLS_PATH: &str = "/etc/synod/etcd-tls";

/// The user `nonroot` of minimal images.
const USER: i64 = 65_532;

/// Time for a replica to transfer leadership and stop.
const GRACE_SECONDS: i64 = 30;

/// Builds the pod template of a partition. It complies with the Pod Security Standard `restricted`.
pub(crate) fn template(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    image: &str,
    partition: PartitionId,
) -> PodTemplateSpec {
    let pod = spec.pod.clone().unwrap_or_default();
    let mut labels = pod.labels.clone();
    labels.extend(labels::of_partition(&scope.name, partition));
    labels.extend(super::backup::replica_label(spec));
    let container = container(scope, spec, &pod, image, partition);
    let volumes = some(tls_volumes(scope, spec, partition).into_iter().map(|(volume, _)| volume).collect());
    let account = pod.service_account_name.clone().unwrap_or_else(|| scope.account().to_owned());
    let security_context = Some(pod.security_context.clone().unwrap_or_else(security));
    let mut pod_spec = k8s_openapi::api::core::v1::PodSpec {
        containers: vec![container],
        volumes,
        image_pull_secrets: some(pod.image_pull_secrets),
        service_account_name: Some(account),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        security_context,
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        node_selector: Some(pod.node_selector).filter(|selector| !selector.is_empty()),
        affinity: Some(spread::affinity(&scope.name, partition, pod.affinity)),
        tolerations: some(pod.tolerations),
        topology_spread_constraints: some(spread::constraints(
            &scope.name,
            partition,
            pod.topology_spread_constraints,
        )),
        priority_class_name: pod.priority_class_name,
        ..Default::default()
    };
    super::backup::add_to_replica(&mut pod_spec, scope, spec);
    let mut metadata = ObjectMeta {
        labels: Some(labels),
        annotations: Some(pod.annotations).filter(|annotations| !annotations.is_empty()),
        ..ObjectMeta::default()
    };
    common_metadata::add(&mut metadata, &scope.common);
    PodTemplateSpec { metadata: Some(metadata), spec: Some(pod_spec) }
}

fn some<T>(list: Vec<T>) -> Option<Vec<T>> {
    Some(list).filter(|list| !list.is_empty())
}

fn container(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    pod: &PodSpec,
    image: &str,
    partition: PartitionId,
) -> Container {
    let port = |name: &str, number: u16| ContainerPort {
        name: Some(name.to_owned()),
        container_port: number.into(),
        ..ContainerPort::default()
    };
    let mut ports = vec![
        port("client", CLIENT_PORT),
        port("peer", PEER_PORT),
        port("admin", ADMIN_PORT),
        port("metrics", METRICS_PORT),
    ];
    ports.extend(spec.etcd_of(partition).map(|_| port("etcd", ETCD_PORT)));
    ports.extend(spec.atomix_2019.as_ref().map(|_| port("atomix-2019", ATOMIX_2019_PORT)));
    let mut env = variables(scope, spec, partition);
    env.extend(pod.log_level.map(|level| EnvVar {
        name: "SYNOD_LOG".to_owned(),
        value: Some(level.filter().to_owned()),
        ..EnvVar::default()
    }));
    env.extend(pod.env.iter().cloned());
    Container {
        name: CONTAINER.to_owned(),
        image: Some(pod.image.clone().unwrap_or_else(|| image.to_owned())),
        image_pull_policy: pod.image_pull_policy.map(|policy| policy.as_str().to_owned()),
        args: Some(vec!["node".to_owned()]),
        env: Some(env),
        ports: Some(ports),
        resources: pod.resources.clone(),
        volume_mounts: Some(mounts(scope, spec, partition)),
        readiness_probe: Some(probe("/readyz", 2, 2)),
        liveness_probe: Some(probe("/livez", 10, 6)),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
            read_only_root_filesystem: Some(true),
            ..SecurityContext::default()
        }),
        ..Container::default()
    }
}

fn encrypts(spec: &PartitionGroupSpec) -> bool {
    spec.security.tls.tls_type != TlsType::PlainText
}

fn mounts(scope: &Scope, spec: &PartitionGroupSpec, partition: PartitionId) -> Vec<VolumeMount> {
    let data = VolumeMount {
        name: names::VOLUME.to_owned(),
        mount_path: VOLUME_PATH.to_owned(),
        ..VolumeMount::default()
    };
    let tls = tls_volumes(scope, spec, partition).into_iter().map(|(volume, path)| VolumeMount {
        name: volume.name,
        mount_path: path.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    });
    [data].into_iter().chain(tls).collect()
}

/// The volumes with certificates, and their paths. The kubelet updates them when a Secret changes, without a restart.
fn tls_volumes(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    partition: PartitionId,
) -> Vec<(Volume, &'static str)> {
    let own = encrypts(spec).then(|| names::tls_secret(&scope.name, partition));
    let of_etcd = spec.etcd_of(partition).and_then(|etcd| etcd.tls_secret_name.clone());
    let all = [(own, TLS_VOLUME, TLS_PATH), (of_etcd, ETCD_TLS_VOLUME, ETCD_TLS_PATH)];
    let volumes = all.into_iter().filter_map(|(secret, name, path)| {
        let secret = SecretVolumeSource { secret_name: Some(secret?), ..SecretVolumeSource::default() };
        Some((Volume { name: name.to_owned(), secret: Some(secret), ..Volume::default() }, path))
    });
    volumes.collect()
}

fn probe(path: &str, period_seconds: i32, failure_threshold: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("metrics".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(2),
        failure_threshold: Some(failure_threshold),
        ..Probe::default()
    }
}

/// The environment variables of a replica. The data directory contains the UID of the group whose data it has, so a new
/// group of the same name never uses old data by accident.
fn variables(scope: &Scope, spec: &PartitionGroupSpec, partition: PartitionId) -> Vec<EnvVar> {
    let value =
        |name: &str, value: String| EnvVar { name: name.to_owned(), value: Some(value), ..EnvVar::default() };
    let own_name = EnvVarSource {
        field_ref: Some(ObjectFieldSelector {
            field_path: "metadata.name".to_owned(),
            ..ObjectFieldSelector::default()
        }),
        ..EnvVarSource::default()
    };
    let host =
        format!("$(SYNOD_POD).{}.{}.svc", names::headless_service(&scope.name, partition), scope.namespace);

    let mut variables = vec![
        EnvVar { name: "SYNOD_POD".to_owned(), value_from: Some(own_name), ..EnvVar::default() },
        value("SYNOD_NODE_NAME", format!("{}/$(SYNOD_POD)", scope.namespace)),
        value("SYNOD_DATA_DIR", format!("{VOLUME_PATH}/{}", scope.data_of)),
        value("SYNOD_VOLUME_DIR", VOLUME_PATH.to_owned()),
        value("SYNOD_CLIENT_LISTEN", format!("[::]:{CLIENT_PORT}")),
        value("SYNOD_PEER_LISTEN", format!("[::]:{PEER_PORT}")),
        value("SYNOD_ADMIN_LISTEN", format!("[::]:{ADMIN_PORT}")),
        value("SYNOD_METRICS_LISTEN", format!("[::]:{METRICS_PORT}")),
        value("SYNOD_CLIENT_ADDRESS", format!("{host}:{CLIENT_PORT}")),
        value("SYNOD_PEER_ADDRESS", format!("{host}:{PEER_PORT}")),
        value("SYNOD_PARTITION_ADDRESSES", partition_addresses(scope)),
    ];
    for option in options(spec, partition) {
        let (name, text) = option.variable();
        // The kubelet replaces `$(NAME)` with a variable, and `$$` with `$`.
        variables.push(value(&name, text.replace('$', "$$")));
    }
    variables
}

/// The options that follow from the spec.
fn options(spec: &PartitionGroupSpec, partition: PartitionId) -> Vec<NodeOption> {
    let etcd = spec.etcd_of(partition);
    let host = Host {
        log_format: Some("json".to_owned()),
        tls_dir: encrypts(spec).then(|| TLS_PATH.to_owned()),
        plain_text: !encrypts(spec),
        etcd_listen: etcd.map(|_| format!("[::]:{ETCD_PORT}")),
        etcd_tls_dir: etcd.and_then(|etcd| etcd.tls_secret_name.as_ref()).map(|_| ETCD_TLS_PATH.to_owned()),
        atomix_2019_listen: spec.atomix_2019.as_ref().map(|_| format!("{partition}=[::]:{ATOMIX_2019_PORT}")),
    };
    // As in all releases, pods have the options of the protocol also without the field, and lack three defaults.
    let mut spec = spec.clone();
    for options in [&mut spec.protocol.raft, &mut spec.protocol.log, &mut spec.protocol.paxos] {
        options.get_or_insert_default();
    }
    let defaults = ["--protocol=raft", "--client-access=restricted", "--audit=none"];
    let mut options = node_options(&spec, host);
    options.retain(|option| !defaults.contains(&option.to_string().as_str()));
    options
}

/// The Service of any partition, then its first pod: a certificate from the user might lack the name of the Service.
fn partition_addresses(Scope { name, namespace, .. }: &Scope) -> String {
    let service = format!("{name}-p{{partition}}");
    format!(
        "{service}.{namespace}.svc:{CLIENT_PORT},{service}-0.{service}-peers.{namespace}.svc:{CLIENT_PORT}"
    )
}

pub(crate) fn security() -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            ..SeccompProfile::default()
        }),
        ..PodSecurityContext::default()
    }
}
