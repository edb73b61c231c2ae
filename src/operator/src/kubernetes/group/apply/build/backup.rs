//! What backups and restores add to the pods of replicas, and the Job that verifies a backup.
//!
//! Pods mount the Secrets that the spec names, so the operator never reads them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::batch::v1::{Job, JobSpec};
use k8s_openapi::api::core::v1::{
    Affinity, Container, EmptyDirVolumeSource, EnvVar, PersistentVolumeClaimVolumeSource, PodSpec,
    PodTemplateSpec, SecretVolumeSource, Volume, VolumeMount,
};
use kube::api::ObjectMeta;
use synod_api::v1alpha1::{BackupSpec, EncryptionSpec, PartitionGroupSpec, StoreSpec};
use synod_api::{labels, names};
use synod_controller::backup::variables::{self, Paths};
use synod_types::PartitionId;

use super::{metadata, pods};
use crate::kubernetes::common_metadata;
use crate::kubernetes::group::Scope;

/// Directories with one mount for each Secret, and for each volume claim.
const SECRETS_PATH: &str = "/etc/synod/secrets";
const CLAIMS_PATH: &str = "/mnt/synod";

/// Mount path and name of the volume in which a verification restores.
const SCRATCH_PATH: &str = "/tmp";
const SCRATCH_VOLUME: &str = "scratch";

/// A verification that has not ended after this time has failed, also if its pod has never started.
const VERIFICATION_SECONDS_MAX: i64 = 6 * 3_600;

/// The webhook of Azure gives a workload identity only to pods with this label.
const AZURE_IDENTITY_LABEL: &str = "azure.workload.identity/use";

/// The mount paths in a pod.
struct Mounts;

impl Paths for Mounts {
    fn secret(&self, name: &str) -> String {
        format!("{SECRETS_PATH}/{name}")
    }

    fn directory(&self, path: &str, claim: Option<&str>) -> String {
        format!("{CLAIMS_PATH}/{}{path}", claim.unwrap_or_default())
    }
}

/// A store, its keys, and whether the pod writes to it.
type Access<'a> = (&'a StoreSpec, Option<&'a EncryptionSpec>, bool);

fn destination(backup: &BackupSpec) -> Access<'_> {
    (&backup.destination, backup.encryption.as_ref(), true)
}

fn replica_stores(spec: &PartitionGroupSpec) -> Vec<Access<'_>> {
    let source = spec.backup_to_restore().map(|it| (&it.source, it.encryption.as_ref(), false));
    spec.backup.iter().map(destination).chain(source).collect()
}

/// The label that a pod needs for its access to these stores, if any.
fn identity_label(stores: &[Access<'_>]) -> Option<(String, String)> {
    let is_needed =
        stores.iter().any(|(store, ..)| store.url.starts_with("az:") && store.uses_workload_identity());
    is_needed.then(|| (AZURE_IDENTITY_LABEL.to_owned(), "true".to_owned()))
}

/// The label that `spec.backup` and `spec.bootstrap` add to the pod of a replica, if any.
pub(crate) fn replica_label(spec: &PartitionGroupSpec) -> Option<(String, String)> {
    identity_label(&replica_stores(spec))
}

/// Adds the variables and volumes of `spec.backup` and `spec.bootstrap` to the pod of a replica.
pub(crate) fn add_to_replica(pod: &mut PodSpec, scope: &Scope, spec: &PartitionGroupSpec) {
    add(pod, &replica_stores(spec), variables::of_node(spec, &scope.uid, &Mounts));
}

fn add(pod: &mut PodSpec, stores: &[Access<'_>], variables: Vec<(String, String)>) {
    let Some(container) = pod.containers.first_mut() else { return };
    for (name, value) in variables {
        // The kubelet replaces `$(NAME)` with a variable, and `$$` with `$`.
        let variable = EnvVar { name, value: Some(value.replace('$', "$$")), value_from: None };
        container.env.get_or_insert_default().push(variable);
    }
    for (volume, mount_path, is_written) in volumes(stores) {
        let (name, read_only) = (volume.name.clone(), (!is_written).then_some(true));
        let mount = VolumeMount { name, mount_path, read_only, ..VolumeMount::default() };
        container.volume_mounts.get_or_insert_default().push(mount);
        pod.volumes.get_or_insert_default().push(volume);
    }
}

/// Each volume with its mount path, and whether it is written.
fn volumes(stores: &[Access<'_>]) -> Vec<(Volume, String, bool)> {
    let (mut secrets, mut claims) = (BTreeSet::new(), BTreeMap::<&str, bool>::new());
    for (store, encryption, is_written) in stores {
        secrets.extend(store.secret_name().into_iter().chain(encryption.map(|it| it.secret_name.as_str())));
        if let Some(claim) = &store.volume_claim_name {
            *claims.entry(claim).or_default() |= is_written;
        }
    }
    let secrets = secrets.into_iter().enumerate().map(|(number, name)| {
        // Without the Secret, a replica still starts and serves, and reports that it cannot use the store.
        let secret = SecretVolumeSource {
            secret_name: Some(name.to_owned()),
            optional: Some(true),
            ..Default::default()
        };
        let volume =
            Volume { name: format!("backup-secret-{number}"), secret: Some(secret), ..Volume::default() };
        (volume, Mounts.secret(name), false)
    });
    let claims = claims.into_iter().enumerate().map(|(number, (name, is_written))| {
        let claim = Some(PersistentVolumeClaimVolumeSource { claim_name: name.to_owned(), read_only: None });
        let volume = Volume {
            name: format!("backup-claim-{number}"),
            persistent_volume_claim: claim,
            ..Volume::default()
        };
        (volume, format!("{CLAIMS_PATH}/{name}"), is_written)
    });
    secrets.chain(claims).collect()
}

/// The Job that restores the latest backup of a group once. It runs with the image, identity, resources and tolerations of a
/// replica.
pub(crate) fn verification_job(
    scope: &Scope,
    spec: &PartitionGroupSpec,
    backup: &BackupSpec,
    image: &str,
) -> Job {
    let settings = spec.pod.clone().unwrap_or_default();
    let replica = pods::template(scope, spec, image, PartitionId(0)).spec.unwrap_or_default();
    let of_replica = replica.containers.first().cloned().unwrap_or_default();
    let scratch = SCRATCH_VOLUME.to_owned();
    let mount =
        VolumeMount { name: scratch.clone(), mount_path: SCRATCH_PATH.to_owned(), ..Default::default() };
    let container = Container {
        name: of_replica.name,
        image: of_replica.image,
        image_pull_policy: of_replica.image_pull_policy,
        args: Some(vec!["backup".to_owned(), "verify".to_owned()]),
        env: Some(settings.env),
        resources: of_replica.resources,
        security_context: of_replica.security_context,
        volume_mounts: Some(vec![mount]),
        ..Container::default()
    };
    let volume =
        Volume { name: scratch, empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() };
    let mut pod = PodSpec {
        containers: vec![container],
        volumes: Some(vec![volume]),
        restart_policy: Some("Never".to_owned()),
        // The rules for spreading replicas do not apply, and a verification must not evict other pods.
        affinity: settings
            .affinity
            .map(|it| Affinity { node_affinity: it.node_affinity, ..Affinity::default() }),
        topology_spread_constraints: None,
        priority_class_name: None,
        ..replica
    };
    add(&mut pod, &[destination(backup)], variables::of_verification(backup, &scope.uid, &Mounts));
    // Without the label of the group, by which its Service selects replicas.
    let mut labels = settings.labels;
    let own =
        [(labels::NAME, "synod"), (labels::INSTANCE, &scope.name), ("app.kubernetes.io/component", "verify")];
    labels.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
    labels.extend(identity_label(&[destination(backup)]));
    // A sidecar would keep the Job running. Istio reads the label, and Linkerd the annotation.
    labels.insert("sidecar.istio.io/inject".to_owned(), "false".to_owned());
    let mut annotations = settings.annotations;
    annotations.insert("linkerd.io/inject".to_owned(), "disabled".to_owned());
    let mut of_pod =
        ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..Default::default() };
    common_metadata::add(&mut of_pod, &scope.common);
    let job = JobSpec {
        template: PodTemplateSpec { metadata: Some(of_pod), spec: Some(pod) },
        backoff_limit: Some(1),
        active_deadline_seconds: Some(VERIFICATION_SECONDS_MAX),
        ..JobSpec::default()
    };
    let mut metadata = metadata(names::verification_job(&scope.name), labels::of_group(&scope.name));
    common_metadata::add(&mut metadata, &scope.common);
    Job { metadata, spec: Some(job), status: None }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn scope() -> Scope {
        Scope {
            namespace: "shop".into(),
            name: "sample".into(),
            uid: "1234".into(),
            data_of: "99".into(),
            ..Scope::default()
        }
    }

    fn spec(mut spec: Value) -> PartitionGroupSpec {
        spec["partitions"] = json!(1);
        serde_json::from_value(spec).unwrap()
    }

    /// The variables of backups, and each mount path with its volume, without the name, and whether it is read-only.
    fn settings(pod: &PodSpec) -> (Value, Value) {
        let container = &pod.containers[0];
        let is_own = |name: &str| name.starts_with(variables::BACKUP) || name.starts_with(variables::RESTORE);
        let env = container.env.iter().flatten().filter(|it| is_own(&it.name));
        let mounts = container.volume_mounts.iter().flatten().filter(|it| it.name.starts_with("backup-"));
        let mounts = mounts.map(|mount| {
            let volume = pod.volumes.iter().flatten().find(|volume| volume.name == mount.name).unwrap();
            let source = json!(volume.secret).as_object().cloned().map(Value::Object);
            (
                mount.mount_path.clone(),
                json!([source.unwrap_or(json!(volume.persistent_volume_claim)), mount.read_only]),
            )
        });
        (env.map(|it| (it.name.clone(), json!(it.value))).collect(), mounts.collect())
    }

    #[test]
    fn replica_mounts_each_secret_and_claim_once() {
        let key = json!({"secretName": "key"});
        let spec = spec(json!({
            "backup": {"destination": {"url": "s3://b/$(HOME)", "region": "eu", "endpoint": "http://s3", "credentials": {"secretName": "s3"}}, "encryption": key, "uploadInterval": "1m"},
            "bootstrap": {"fromBackup": {"source": {"url": "file:///old", "volumeClaimName": "nfs"}, "encryption": key}},
        }));
        let (env, mounts) = settings(&pods::template(&scope(), &spec, "image", PartitionId(0)).spec.unwrap());
        let expected = json!({
            "SYNOD_BACKUP_URL": "s3://b/$$(HOME)?region=eu&endpoint=http://s3",
            "SYNOD_BACKUP_CREDENTIALS": "/etc/synod/secrets/s3",
            "SYNOD_BACKUP_KEYS": "/etc/synod/secrets/key",
            "SYNOD_BACKUP_ID": "1234",
            "SYNOD_BACKUP_BASE_INTERVAL_SECONDS": "86400",
            "SYNOD_BACKUP_RETENTION_SECONDS": "604800",
            "SYNOD_BACKUP_UPLOAD_INTERVAL_SECONDS": "60",
            "SYNOD_RESTORE_URL": "/mnt/synod/nfs/old",
            "SYNOD_RESTORE_KEYS": "/etc/synod/secrets/key",
        });
        assert_eq!(env, expected);
        let expected = json!({
            "/etc/synod/secrets/key": [{"secretName": "key", "optional": true}, true],
            "/etc/synod/secrets/s3": [{"secretName": "s3", "optional": true}, true],
            "/mnt/synod/nfs": [{"claimName": "nfs"}, true],
        });
        assert_eq!(mounts, expected);
    }

    #[test]
    fn only_pods_with_the_workload_identity_of_azure_get_its_label() {
        let identity = json!({"type": "WorkloadIdentity"});
        let azure = json!({"url": "az://b", "account": "a", "credentials": identity});
        let with_key = json!({"url": "az://b", "account": "a", "credentials": {"secretName": "key"}});
        let google = json!({"url": "gs://b", "credentials": identity});
        for (destination, source, expected) in [
            (&azure, &google, [true, true]),
            (&google, &azure, [true, false]),
            (&with_key, &google, [false, false]),
        ] {
            let spec = spec(
                json!({"backup": {"destination": destination}, "bootstrap": {"fromBackup": {"source": source}}}),
            );
            let job = verification_job(&scope(), &spec, spec.backup.as_ref().unwrap(), "image");
            let pods = [pods::template(&scope(), &spec, "image", PartitionId(0)), job.spec.unwrap().template];
            let labels =
                pods.map(|pod| pod.metadata.unwrap().labels.unwrap().remove("azure.workload.identity/use"));
            assert_eq!(
                labels,
                expected.map(|is_set| is_set.then(|| "true".to_owned())),
                "{destination} {source}"
            );
        }
    }

    #[test]
    fn verification_has_the_identity_of_replicas_but_not_their_labels_or_certificate() {
        let spec = spec(json!({
            "backup": {"destination": {"url": "gs://b", "credentials": {"type": "WorkloadIdentity"}}},
            "pod": {"serviceAccountName": "backups", "labels": {"team": "a"}, "imagePullPolicy": "Never", "affinity": {"podAntiAffinity": {}}},
        }));
        let job = verification_job(&scope(), &spec, spec.backup.as_ref().unwrap(), "image");
        let PodTemplateSpec { metadata, spec } = job.spec.unwrap().template;
        let (ObjectMeta { labels, annotations, .. }, pod) = (metadata.unwrap(), spec.unwrap());
        let (labels, annotations) = (labels.unwrap(), annotations.unwrap());
        assert_eq!(
            [&labels["sidecar.istio.io/inject"], &annotations["linkerd.io/inject"]],
            ["false", "disabled"]
        );
        assert!(labels.contains_key("team") && !labels.contains_key(labels::GROUP), "{labels:?}");
        assert_eq!(pod.service_account_name.as_deref(), Some("backups"));
        assert_eq!(json!([pod.containers[0].image_pull_policy, pod.affinity]), json!(["Never", {}]));
        assert_eq!(json!(pod.volumes), json!([{"name": "scratch", "emptyDir": {}}]));
        let expected = json!({"SYNOD_BACKUP_URL": "gs://b", "SYNOD_BACKUP_CREDENTIALS": "workload-identity", "SYNOD_BACKUP_ID": "1234"});
        assert_eq!(settings(&pod).0, expected);
    }
}
