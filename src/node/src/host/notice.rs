//! What a gateway adds to the status of a replica.

use std::sync::OnceLock;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use synod_proto::admin::v1::{Replica, Role};
use tokio::time::timeout;

use crate::service::Primitives;

/// Maximum time by which a gateway delays a status. After it, the previous notice applies.
const TIMEOUT: Duration = Duration::from_millis(200);

type Source = Box<dyn Fn(u32) -> Option<BoxFuture<'static, String>> + Send + Sync>;

/// Why a gateway rejects calls, although its replica is ready.
#[derive(Default)]
pub(crate) struct GatewayNotice {
    source: OnceLock<Source>,
    last: Mutex<String>,
}

impl GatewayNotice {
    /// Only a leader has a notice, because a follower can be behind.
    pub(crate) async fn of(&self, replica: &Replica) -> String {
        let source = self.source.get().filter(|_| replica.role() == Role::Leader);
        let Some(notice) = source.and_then(|source| source(replica.partition)) else { return String::new() };
        if let Ok(notice) = timeout(TIMEOUT, notice).await {
            *self.last.lock() = notice;
        }
        self.last.lock().clone()
    }
}

/// Makes the status of a node ask `source` for the notice of a partition. It must return `None` for all partitions but one, and
/// must not own the node's [`Primitives`], which own it. Only the first call has an effect.
pub fn set_gateway_notice(
    primitives: &Primitives,
    source: impl Fn(u32) -> Option<BoxFuture<'static, String>> + Send + Sync + 'static,
) {
    let source: Source = Box::new(source);
    primitives.0.gateway_notice.source.get_or_init(|| source);
}
