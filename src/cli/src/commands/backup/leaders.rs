//! Calls to the leaders of all partitions of a group.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_client::admin::{Admin, ReplicaName, Role};
use synod_client::controller::{Controller, Group};
use synod_client::resolver::Grant;
use synod_client::{ErrorCode, PartitionId, Trust};
use synod_proto::admin::v1::{BackupStatus, StatusResponse};
use synod_types::Error;
use tokio::time::{Instant, sleep, timeout};

use crate::exit::{Exit, Failure};
use crate::target::Target;

/// Time to wait before a leader is looked up again.
const INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of concurrent calls.
const CONCURRENCY: usize = 8;

/// The leaders of a group.
pub(crate) struct Leaders<'a> {
    target: &'a Target,
    group: Group,
    trust: Trust,
    /// As "namespace/name".
    pub(crate) name: String,
}

impl<'a> Leaders<'a> {
    pub(crate) async fn of(target: &'a Target) -> Result<Self, Failure> {
        let (group, trust) = target.administer().await?;
        Ok(Self { target, name: format!("{}/{}", group.namespace, group.name), group, trust })
    }

    /// Looks the leaders up again, after one has changed.
    pub(crate) async fn refresh(&mut self) -> Result<(), Failure> {
        self.group = self.target.describe().await?;
        Ok(())
    }

    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.group.partitions.len()).unwrap_or(u32::MAX)
    }

    /// Returns the permissions of the user for the data, if the group checks them.
    pub(crate) async fn grant(&self) -> Result<Option<Grant>, Failure> {
        let Group { namespace, name, requires_grant, .. } = &self.group;
        let grant =
            async |controller: &Controller, _: &str| controller.grant(namespace, name, Vec::new()).await;
        if *requires_grant { self.target.query(grant).await } else { Ok(None) }
    }

    /// The status of the node that leads each partition.
    pub(crate) async fn statuses(&self) -> Result<Vec<StatusResponse>, Failure> {
        let silent = || Error::new(ErrorCode::Unavailable, "the leader does not respond");
        self.call(async |admin, _| {
            timeout(self.target.timeout(), admin.status()).await.map_err(|_| silent())?
        })
        .await
    }

    /// What the leader of each partition reports about its backup. `None` without one, and just after an election.
    pub(crate) async fn backups(&self) -> Result<Vec<Option<BackupStatus>>, Failure> {
        self.call(async |admin, name| {
            let status = timeout(self.target.timeout(), admin.status()).await;
            let status =
                status.map_err(|_| Error::new(ErrorCode::Timeout, "the leader does not respond"))??;
            let mut replicas = status.replicas.into_iter().filter(|it| it.role() == Role::Leader);
            let leader = replicas.find(|it| it.group == name.group && it.partition == name.partition.get());
            Ok(leader.ok_or_else(|| Error::new(ErrorCode::NotLeader, "the leader has changed"))?.backup)
        })
        .await
    }

    /// As [`Leaders::backups`], but fails unless each partition has a continuous backup.
    pub(crate) async fn required_backups(&self) -> Result<Vec<BackupStatus>, Failure> {
        self.backups().await?.into_iter().collect::<Option<Vec<_>>>().ok_or_else(|| {
            let message = format!("group {} has no continuous backup", self.name);
            Failure::not_found(message).hint("set spec.backup, or name a store with --from")
        })
    }

    /// Returns the results in the order of the partitions.
    pub(crate) async fn call<T>(
        &self,
        call: impl AsyncFn(&Admin, ReplicaName<'_>) -> synod_client::Result<T>,
    ) -> Result<Vec<T>, Failure> {
        let calls = (0..self.partitions()).map(|partition| self.call_one(partition, &call));
        stream::iter(calls).buffered(CONCURRENCY).try_collect().await
    }

    /// After a leader change, calls the new leader, until the request timeout has passed since the first failure.
    async fn call_one<T>(
        &self,
        partition: u32,
        call: &impl AsyncFn(&Admin, ReplicaName<'_>) -> synod_client::Result<T>,
    ) -> Result<T, Failure> {
        let replica = ReplicaName { group: &self.name, partition: PartitionId(partition) };
        let in_partition =
            |it: Failure| Failure { message: format!("partition {partition}: {}", it.message), ..it };
        let (mut endpoint, mut deadline) = (leader(&self.group, partition), None);
        loop {
            let failure = match &endpoint {
                Some(endpoint) => match call(&Admin::with_trust(&self.trust, endpoint)?, replica).await {
                    Ok(response) => return Ok(response),
                    Err(error) if matches!(error.code(), ErrorCode::NotLeader | ErrorCode::Unavailable) => {
                        error.into()
                    }
                    Err(error) => return Err(in_partition(error.into())),
                },
                None => Failure::new(Exit::UNAVAILABLE, "there is no leader").hint("see `synod status`"),
            };
            if Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + self.target.timeout()) {
                return Err(in_partition(failure));
            }
            sleep(INTERVAL).await;
            endpoint = leader(&self.target.describe().await?, partition);
        }
    }
}

/// The address at which the leader of a partition serves administrators.
fn leader(group: &Group, partition: u32) -> Option<String> {
    let partition = group.partitions.iter().find(|it| it.id == partition)?;
    let leader = partition.members.iter().find(|member| member.id == partition.leader && member.id != 0)?;
    Some(leader.admin_endpoint.clone())
}
