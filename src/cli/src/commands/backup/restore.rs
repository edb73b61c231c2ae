//! `synod backup restore`: creates a group with `spec.bootstrap.fromBackup`, and follows its status.

use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};
use synod_api::API_VERSION;
use synod_api::v1alpha1::manifest::{self, Severity};
use synod_api::v1alpha1::{LATEST, PARTITIONS_MAX};
use synod_backup::{Credentials, Repository, format_time, source_warning};
use synod_client::controller::Group;
use tokio::time::{Instant, sleep};

use super::blocking;
use super::source::Source;
use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::target::Target;
use crate::{kubectl, output, progress};

/// Interval of requests for the status of the group.
const INTERVAL: Duration = Duration::from_millis(200);

/// Interval of messages while the group reports no progress.
const NOTICE_INTERVAL: Duration = Duration::from_secs(15);

/// Time that the operator has to report a new group.
const UNKNOWN_MAX: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Name of the new group, or NAMESPACE/NAME. It must not exist.
    name: String,

    #[command(flatten)]
    source: Source,

    /// Replicas per partition.
    #[arg(long, value_name = "NUMBER", default_value_t = 3)]
    replicas: u32,

    /// Number of node sets that the partitions share [default: on Kubernetes, pods for each partition].
    #[arg(long, value_name = "NUMBER")]
    sets: Option<u32>,
    /// Number of partitions: that of the backup, or a multiple. With it, this command does not read the store [default: that of the backup].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_MAX)))]
    partitions: Option<u32>,

    /// On Kubernetes: the PersistentVolumeClaim that has the path in --from.
    #[arg(long, value_name = "NAME", requires = "partitions")]
    volume_claim: Option<String>,

    /// On Kubernetes: the ServiceAccount of the new replicas. Required for workload identity.
    #[arg(long, value_name = "NAME")]
    service_account: Option<String>,

    /// Let TTLs, delays and maximum ages continue from the restored time, so that data stays which would have expired since.
    #[arg(long)]
    keep_time: bool,

    /// Only print the manifest of the new group.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Restored {
    group: String,
    id: Option<String>,
    /// As requested.
    time: String,
    /// The group has all writes before this time. Not set if this command has neither read the store nor a cluster.
    restored_until: Option<String>,
}

impl Arguments {
    pub(super) async fn run(mut self, target: Target, printing: Printing) -> Result<(), Failure> {
        target.check_no_credentials()?;
        if target.is_direct() {
            let hint = "set bootstrap.fromBackup in the file of the new group, and run `synod group init`";
            return Err(Failure::usage("plain machines have no controller that creates a group").hint(hint));
        }
        let target = target.with_group_name(Some(self.name.clone()));
        self.source.location().check().map_err(super::failure)?;
        let mut until = None;
        if self.partitions.is_none() {
            let source = self.source.clone();
            let plan = blocking(move || {
                Repository::open(&source.location())?.plan(source.id.as_deref(), source.time.0)
            });
            let plan = plan.await?;
            until = Some(format_time(plan.time_ms));
            let now_ms = u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default();
            if let Some(warning) = source_warning(&plan, now_ms).filter(|_| self.source.time.0.is_none()) {
                progress::notice(&format!("warning: {warning}"));
            }
            self.partitions = u32::try_from(plan.cuts.len()).ok();
            self.source.id.get_or_insert(plan.backup_id);
        }
        let manifest = self.manifest(&target)?;
        if self.dry_run {
            let yaml =
                serde_yaml::to_string(&manifest).map_err(|it| Failure::new(Exit::FAULT, it.to_string()))?;
            return printing.printer().result(&manifest, yaml.trim_end());
        }
        let created = if kubectl::has_cluster() {
            kubectl::create(&manifest.to_string()).await
        } else {
            target
                .query(async |controller, _| controller.create_group(manifest.to_string()).await)
                .await
                .map(drop)
        };
        created.map_err(|failure| match failure.exit {
            Exit::CONDITION => failure.hint("a restore never overwrites a group: use another name"),
            Exit::FORBIDDEN => failure.hint("use --dry-run, and pass the manifest to `kubectl create`"),
            _ => failure,
        })?;
        let Group { namespace, name, .. } = wait_until_ready(&target).await?;
        if kubectl::has_cluster() {
            let time = kubectl::group_field(&namespace, &name, ".status.restoredFrom.time").await?;
            until = (!time.is_empty()).then_some(time);
        }
        if let Some(time) = until.as_ref().and_then(|it| it.parse::<Timestamp>().ok()) {
            let age = Duration::from_secs(
                u64::try_from(Timestamp::now().duration_since(time).as_secs()).unwrap_or(0),
            );
            progress::notice(&format!(
                "the group has the writes until {time}, which is {} ago",
                output::duration(age)
            ));
        }
        let (group, time) = (format!("{namespace}/{name}"), self.time());
        let restored = Restored { group, time, id: self.source.id, restored_until: until };
        printing.printer().result(&restored, &format!("restored {}", restored.group))
    }

    fn time(&self) -> String {
        self.source.time.0.map_or_else(|| LATEST.to_owned(), format_time)
    }

    fn manifest(&self, target: &Target) -> Result<Value, Failure> {
        let mut keys = self.source.secrets.keys.as_deref().map(|keys| secret("--keys", keys)).transpose()?;
        if let Some((keys, required)) =
            keys.as_mut().and_then(Value::as_object_mut).zip(self.source.secrets.require_encryption)
        {
            keys.insert("required".to_owned(), json!(required));
        }
        let (store, id, keeps_time) = (self.store()?, &self.source.id, self.keep_time.then_some(true));
        let from = json!({"source": store, "time": self.time(), "id": id, "encryption": keys, "keepTime": keeps_time});
        let pod = self.service_account.as_ref().map(|name| json!({"serviceAccountName": name}));
        let namespace = Some(target.namespace_name()).filter(|namespace| !namespace.is_empty());
        let manifest = without_nulls(json!({
            "apiVersion": API_VERSION,
            "kind": "PartitionGroup",
            "metadata": {"name": target.group_name(), "namespace": namespace},
            "spec": {"partitions": self.partitions, "replicas": self.replicas, "sets": self.sets, "pod": pod, "bootstrap": {"fromBackup": from}},
        }));
        let report = manifest::check("the new group", manifest.to_string().as_bytes());
        match report.diagnostics.into_iter().find(|it| it.severity == Severity::Error) {
            Some(it) => {
                Err(Failure::usage(format!("invalid group: {}: {}", it.problem.path, it.problem.message)))
            }
            None => Ok(manifest),
        }
    }

    /// The field `source` of the manifest.
    fn store(&self) -> Result<Value, Failure> {
        let from = self.source.from.as_deref().unwrap_or_default();
        if from.starts_with("file://") || !from.contains("://") {
            return self.directory(Path::new(from.strip_prefix("file://").unwrap_or(from)));
        }
        let credentials = match &self.source.secrets.credentials {
            Some(Credentials::Directory(directory)) => secret("--credentials", directory)?,
            Some(Credentials::WorkloadIdentity) => json!({"type": "WorkloadIdentity"}),
            _ => Value::Null,
        };
        let (url, query) = from.split_once('?').unwrap_or((from, ""));
        let options = query.split('&').filter_map(|option| option.split_once('='));
        let fields = options.chain([("url", url)]).map(|(name, value)| (name, json!(value)));
        Ok(fields.chain([("credentials", credentials)]).collect())
    }

    fn directory(&self, path: &Path) -> Result<Value, Failure> {
        let path = match self.volume_claim {
            Some(_) => Path::new("/").join(path),
            None if kubectl::has_cluster() => {
                let hint = "copy it to a bucket, or to a volume and use --volume-claim";
                return Err(Failure::usage("the pods cannot read a backup on this host").hint(hint));
            }
            None => std::fs::canonicalize(path).or_else(|_| std::path::absolute(path)).unwrap_or_default(),
        };
        Ok(json!({"url": format!("file://{}", path.display()), "volumeClaimName": self.volume_claim}))
    }
}

/// The reference to the Secret that is named like a directory.
fn secret(option: &str, directory: &Path) -> Result<Value, Failure> {
    let name = directory.file_name().filter(|_| !directory.is_file()).ok_or_else(|| {
        Failure::usage(format!(
            "the new group needs a Secret: use {option} with a directory that has its name"
        ))
    })?;
    Ok(json!({"secretName": name.to_string_lossy()}))
}

fn without_nulls(value: Value) -> Value {
    let Value::Object(fields) = value else { return value };
    fields
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name, without_nulls(value)))
        .collect()
}

async fn wait_until_ready(target: &Target) -> Result<Group, Failure> {
    let (bar, started) = (progress::parts(100), Instant::now());
    let mut noticed = started;
    loop {
        let (restore, message) = match target.describe().await {
            Ok(group) if group.ready => return Ok(group),
            Ok(group) => (group.restore, group.message),
            Err(failure) if failure.exit == Exit::NOT_FOUND && started.elapsed() < UNKNOWN_MAX => {
                (None, failure.message)
            }
            Err(failure) => {
                let hint = "the group was created, and the restore continues: see `synod group status`";
                return Err(Failure { exit: Exit::AMBIGUOUS, ..failure }.hint(hint));
            }
        };
        match restore {
            Some(restore) if !restore.failure.is_empty() => {
                return Err(Failure::new(Exit::FAULT, restore.failure)
                    .hint("the group exists: to give up, delete it"));
            }
            Some(restore) => bar.set_position(restore.percent.into()),
            _ if noticed.elapsed() >= NOTICE_INTERVAL => {
                bar.suspend(|| progress::notice(&message));
                noticed = Instant::now();
            }
            _ => bar.tick(),
        }
        sleep(INTERVAL).await;
    }
}
