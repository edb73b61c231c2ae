//! Carries out the decisions of the balancer of each node.

use std::collections::BTreeMap;

use synod_replica::{Admin, Balancer, Input};
use synod_types::{ErrorCode, Monotonic};

use super::Cluster;
use crate::sim::world::address;

#[derive(Default)]
pub(super) struct Balancing {
    balancer: Balancer,
    next_look: Monotonic,
    /// The partition, the request and the target of the transfer in progress.
    transfer: Option<(usize, u64, String)>,
}

impl Cluster {
    pub(super) fn balance(&mut self, node: usize) {
        let Some(shared) = &mut self.hosts[node].shared else { return };
        let Balancing { balancer, next_look, transfer } = &mut shared.balancing;
        if let Some((number, request, target)) = transfer.clone() {
            let Some(answer) = self.worlds[number].take_admin_reply(request) else { return };
            if answer.is_err_and(|error| error.code() != ErrorCode::Conflict) {
                balancer.delay(target, self.now);
            }
            (*transfer, *next_look) = (None, self.now + balancer.interval());
        }
        if self.now < *next_look {
            return;
        }
        let worlds = self.worlds.iter().enumerate();
        let views: BTreeMap<_, _> = worlds
            .filter_map(|(number, it)| {
                Some((number.to_string(), it.nodes[node].working()?.replica.balance_view()?))
            })
            .collect();
        // All partitions have the same nodes, so there is at most one list.
        let offers = balancer.plan(&address(node), &views, self.now).concat();
        *next_look = self.now + balancer.interval();
        for offer in offers {
            let Ok(number) = offer.partition.parse::<usize>() else { continue };
            let world = &mut self.worlds[number];
            if world.nodes[node].working().is_some_and(|it| it.replica.can_hand_over_to(offer.member)) {
                world.note(node, format_args!("offers its leadership to {}", offer.node));
                let admin = Admin::Transfer(Some(offer.member));
                let request = world.send_direct_admin(node, |request| Input::Admin(request, admin));
                *transfer = Some((number, request, offer.node));
                return;
            }
        }
    }
}
