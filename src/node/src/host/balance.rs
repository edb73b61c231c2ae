//! Carries out the decisions of the [`Balancer`], which spreads leadership over the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use synod_replica::{BalanceView, Balancer, Offer, Replica};
use synod_types::{Clock as _, ErrorCode};

use super::Host;
use super::driver::Mail;
use super::handle::{ReplicaStatus, Running};
use crate::clock::SystemClock;
use crate::service::ask;

async fn view_of(name: String, running: Arc<Running>) -> Option<(String, BalanceView)> {
    Some((name, running.inspect(Replica::balance_view).await.ok()??))
}

/// Carries out the first possible offer. The error is a node that has not taken it.
async fn hand_over(replicas: &BTreeMap<String, Arc<Running>>, offers: Vec<Offer>) -> Result<(), String> {
    for Offer { partition, member, node } in offers {
        let Some(running) = replicas.get(&partition) else { continue };
        match ask(running, |answer| Mail::HandOver(member, answer)).await {
            Ok(_) => return Ok(()),
            Err(error) if error.code() == ErrorCode::Conflict => {}
            Err(error) => {
                tracing::debug!(node, %error, "cannot hand over leadership");
                return Err(node);
            }
        }
    }
    Ok(())
}

impl Host {
    /// Never returns.
    pub(crate) async fn balance_leaders(self: Arc<Self>) {
        let mut balancer = Balancer::default();
        loop {
            tokio::time::sleep(balancer.interval()).await;
            let (mut replicas, mut views) = (BTreeMap::new(), Vec::new());
            for handle in self.handles() {
                let ReplicaStatus::Running(running) = handle.status() else { continue };
                views.push(view_of(handle.name(), running.clone()));
                replicas.insert(handle.name(), running);
            }
            let views: BTreeMap<_, _> = join_all(views).await.into_iter().flatten().collect();
            for offers in balancer.plan(&self.config.name, &views, SystemClock.now()) {
                if let Err(node) = hand_over(&replicas, offers).await {
                    balancer.delay(node, SystemClock.now());
                }
            }
        }
    }
}
