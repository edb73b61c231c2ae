//! The state of the keyspace in `synod status`, in the console and in the status of a PartitionGroup.

use std::sync::Arc;

use futures::FutureExt as _;
use synod_node::set_gateway_notice;
use synod_proto::keyspace::v1::r#move::Stage;

use super::caller::Gateway;
use super::life::State;

/// Adds the state to the status of the node while the gateway exists.
pub(super) fn publish(gateway: &Arc<Gateway>) {
    let weak = Arc::downgrade(gateway);
    set_gateway_notice(&gateway.primitives, move |partition| {
        let gateway = weak.upgrade()?;
        let has_keyspace = gateway.primitives.partition_of(&gateway.name).ok()? == partition;
        has_keyspace.then(|| notice(gateway).boxed())
    });
}

/// The text has no revision, because the operator stores each change of it.
async fn notice(gateway: Arc<Gateway>) -> String {
    let Some(state) = gateway.known_state().await else { return String::new() };
    let name = &gateway.name;
    match state {
        State::AwaitingImport if gateway.settings.await_import => {
            format!(
                "keyspace {name:?} is awaiting an import, and rejects etcd clients: run `synod import etcd`"
            )
        }
        // The gateway is about to set the first revision.
        State::AwaitingImport => String::new(),
        State::CatchingUp => {
            let progress = gateway.stored_state().await.ok().and_then(|stored| stored.progress);
            let stage = progress.map_or("unknown", |progress| describe(progress.stage()));
            format!(
                "keyspace {name:?} is catching up with an etcd (stage {stage}), and rejects clients: finish or abort `synod import etcd`"
            )
        }
        State::Frozen => {
            format!(
                "keyspace {name:?} is frozen, and rejects writes: unless an etcd has taken over, run `synod keyspace unfreeze {name:?}`"
            )
        }
        State::Serving | State::Draining => String::new(),
    }
}

const fn describe(stage: Stage) -> &'static str {
    match stage {
        Stage::Copying => "copying",
        Stage::Following => "following",
        Stage::Freezing => "freezing: etcd might be frozen",
        Stage::Sealed => "sealed: etcd is frozen or stopped, so all writes fail",
        Stage::Thawing => "thawing: etcd might be frozen or stopped",
    }
}
