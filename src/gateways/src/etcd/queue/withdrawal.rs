//! Deletes the key of a call that has failed or was canceled. While that key exists, no later client gets the lock.
//!
//! Calls with the same lease share a key. A withdrawal never deletes a key with which another call might hold the lock.

use std::time::Duration;

use bytes::Bytes;
use synod_node::Primitives;
use synod_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcd::etcdserverpb::request_op::Request as Operation;
use synod_proto::etcd::etcdserverpb::response_op::Response as Answer;
use synod_proto::etcd::etcdserverpb::{Compare, RangeRequest, TxnRequest};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::{Place, deletion, members_of, operation};
use crate::etcd::caller::Caller;

/// How long a withdrawal is repeated, for example during a freeze. After that, the key remains until its lease ends.
const PATIENCE: Duration = Duration::from_secs(24 * 3_600);

/// First and maximum pause between two attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// What a call has left in a queue.
pub(in crate::etcd) enum Withdrawal {
    Written(Place),
    /// The key did not exist before this many writes with an unknown outcome.
    Uncertain {
        name: Bytes,
        key: Bytes,
        writes: i64,
    },
}

impl Withdrawal {
    /// Tries until the keyspace has executed the withdrawal, or the node has stopped.
    pub(in crate::etcd) async fn run(&self, caller: &Caller, node: &Primitives) {
        let (give_up_at, mut pause) = (Instant::now() + PATIENCE, PAUSES.0);
        while let Err(status) = self.attempt(&caller.renewed()).await {
            let has_stopped = node.is_stopping() && caller.keyspace.replica().is_err();
            if !is_temporary(&status) || has_stopped || Instant::now() >= give_up_at {
                tracing::warn!(%status, "cannot delete the key of a client that no longer waits");
                return;
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSES.1);
        }
    }

    async fn attempt(&self, caller: &Caller) -> Result<(), Status> {
        match self {
            Self::Written(Place { name, key, revision, written, .. }) => {
                let mut withdrawal = delete_unchanged(key, *written);
                if revision != written {
                    withdrawal = unless_first(name, *revision, withdrawal);
                }
                match caller.transact(withdrawal.clone()).await {
                    // The caller has lost the permission with which it wrote the key.
                    Err(status) if !is_temporary(&status) => caller.transact_as_node(withdrawal).await,
                    done => done.map(drop),
                }
            }
            Self::Uncertain { name, key, writes } => {
                // A transaction follows the writes that are already in the log. A read could overtake them.
                let own = RangeRequest { key: key.clone(), keys_only: true, ..Default::default() };
                if let (_, Answer::ResponseRange(found)) =
                    caller.execute(Operation::RequestRange(own)).await?
                    && let Some(found) = found.kvs.first().filter(|found| found.version <= *writes)
                {
                    let withdrawal = delete_unchanged(key, found.mod_revision);
                    caller.transact(unless_first(name, found.create_revision, withdrawal)).await?;
                }
                Ok(())
            }
        }
    }
}

fn is_temporary(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::ResourceExhausted)
}

/// Deletes a key, unless another call has written it after this revision.
fn delete_unchanged(key: &Bytes, written: i64) -> TxnRequest {
    let is_unchanged = Compare {
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(written)),
        ..Default::default()
    };
    TxnRequest { compare: vec![is_unchanged], success: operation(deletion(key)), ..Default::default() }
}

/// For a key that another call might have created. If the key is the first one, that call has the lock.
fn unless_first(name: &[u8], created: i64, withdrawal: TxnRequest) -> TxnRequest {
    let RangeRequest { key, range_end, .. } = members_of(name);
    let is_first = Compare {
        result: CompareResult::Greater.into(),
        target: CompareTarget::Create.into(),
        key,
        range_end,
        target_union: Some(TargetUnion::CreateRevision(created - 1)),
    };
    let failure = operation(Operation::RequestTxn(withdrawal));
    TxnRequest { compare: vec![is_first], failure, ..Default::default() }
}
