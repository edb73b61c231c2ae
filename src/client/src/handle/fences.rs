//! Writes with a fencing token.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use prost::Message as _;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Describe, FenceGuard, Query};
use synod_transactions::fences::{confirmation, is_latest, questions};
use synod_types::{Fence, Monotonic};

use crate::error::{Error, Result};
use crate::group::Group;
use crate::handle::Handle;
use crate::partition::pipeline::{Answer, SessionScope};
use crate::partition::{Consistency, Partition};

/// A fencing token, with the group and name of its lock.
#[derive(Debug)]
pub(crate) struct Token {
    pub(super) guard: FenceGuard,
    group: Group,
    lock: Arc<str>,
}

impl Handle {
    /// The condition of writes that a holder of this lock makes.
    pub(crate) fn guard_of(&self, fence: Fence) -> Arc<Token> {
        let guard = FenceGuard { lock: self.id.get(), fence: fence.get() };
        Arc::new(Token { guard, group: self.group.clone(), lock: self.name.clone() })
    }

    /// Sends a command, and confirms its token if the primitive requires that.
    pub(super) async fn write_confirmed(
        &self,
        at: &Partition,
        command: &Bytes,
        scope: SessionScope,
        deadline: Monotonic,
    ) -> Result<Answer> {
        loop {
            let error = match at.write(command.clone(), scope, deadline).await {
                Err(error) if error.needs_confirmation() => error,
                written => return written,
            };
            if !self.confirm(at, command, deadline).boxed().await.map_err(Error::into_unambiguous)? {
                return Err(error);
            }
        }
    }

    /// Returns whether the lock has confirmed the token.
    async fn confirm(&self, at: &Partition, rejected: &Bytes, deadline: Monotonic) -> Result<bool> {
        let Some(Token { guard, group, lock }) = self.guard.as_deref() else { return Ok(false) };
        let operation = Some(Read::Describe(Describe::default()));
        let describe = Query { primitive: self.id.get(), must_exist: false, operation };
        let index =
            at.read(describe.encode_to_vec().into(), Consistency::Linearizable, deadline).await?.index;
        group.authorized(deadline).await?;
        let issuer = group.partition(group.partition_of(lock.as_bytes()))?;
        for (kind, query) in questions(group.application(), lock, guard.fence) {
            let response = issuer.read(query, Consistency::Linearizable, deadline).await?.result;
            if is_latest(kind, response, guard.fence) {
                at.write(confirmation(rejected, index), SessionScope::Any, deadline).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
