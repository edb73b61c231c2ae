//! Network faults: full, one-way and partial isolation of nodes, packet loss and delays.

use std::time::{Duration, Instant};

use synod_testkit::sim::SeededRandom;

use crate::agreement::Agreement;
use crate::history_checker::check_history;
use crate::holders::Holders;
use crate::host_cluster::{CLIENTS, NODES, Options, run_on_hosts};
use crate::links::{Link, Network};
use crate::load::{Load, duration};
use crate::view::PARTITIONS;
use crate::watchers::Watchers;

const PROGRESS: u64 = 20;

/// How long to keep a fault during which writes cannot continue.
const UNAVAILABLE_TIME: Duration = Duration::from_secs(3);

/// A fault of the network around one node.
#[derive(Clone, Copy, Debug)]
enum NetworkFault {
    /// The node is isolated from all other nodes and from clients.
    Isolated,
    /// The node can receive, but not send to other nodes. Clients can reach it.
    NoOutbound,
    /// The node can send to other nodes, but not receive from them. Clients can reach it.
    NoInbound,
    /// The node and one other node cannot reach each other. The third node can reach both.
    PartialPartition,
    /// Clients cannot reach the node. Partitions that it leads are unavailable: no other node can replace it.
    NoClients,
    /// Many packets from and to the node are lost.
    Lossy,
    /// All packets from and to the node are delayed by varying times.
    Slow,
    /// All links lose and delay packets.
    AllLinksBad,
}

const NETWORK_FAULTS: [NetworkFault; 8] = [
    NetworkFault::Isolated,
    NetworkFault::NoOutbound,
    NetworkFault::NoInbound,
    NetworkFault::PartialPartition,
    NetworkFault::NoClients,
    NetworkFault::Lossy,
    NetworkFault::Slow,
    NetworkFault::AllLinksBad,
];

impl NetworkFault {
    fn inject(self, network: &Network, node: usize) {
        let others = (0..NODES).filter(|other| *other != node);
        match self {
            Self::Isolated => {
                others.chain([CLIENTS]).for_each(|other| network.set_both(node, other, Link::CUT))
            }
            Self::NoOutbound => others.for_each(|other| network.set(node, other, Link::CUT)),
            Self::NoInbound => others.for_each(|other| network.set(other, node, Link::CUT)),
            Self::PartialPartition => network.set_both(node, (node + 1) % NODES, Link::CUT),
            Self::NoClients => network.set_both(node, CLIENTS, Link::CUT),
            Self::Lossy => {
                let link = Link { loss_ppm: 200_000, ..Link::default() };
                others.chain([CLIENTS]).for_each(|other| network.set_both(node, other, link));
            }
            Self::Slow => {
                let link = Link { delay_ms: (5, 80), ..Link::default() };
                others.chain([CLIENTS]).for_each(|other| network.set_both(node, other, link));
            }
            Self::AllLinksBad => {
                network.set_all(Link { is_cut: false, loss_ppm: 20_000, delay_ms: (1, 20) });
            }
        }
    }
}

#[test]
fn f16_no_acknowledged_write_is_lost_during_network_faults() {
    run_on_hosts(Options::default(), async |cluster| {
        let started = Instant::now();
        let watchers = Watchers::start(&cluster.view).await;
        let load = Load::start(&cluster.view, 1).await;
        let holders = Holders::start(&cluster.view, &load.record).await;
        let agreement = Agreement::start(&cluster.view);
        load.record.progress(PROGRESS).await;

        let mut random = SeededRandom::new(1);
        let mut injected = 0;
        while injected < NETWORK_FAULTS.len() || started.elapsed() < duration() {
            let fault = NETWORK_FAULTS[injected % NETWORK_FAULTS.len()];
            let node = cluster.leader(random.below(PARTITIONS as u64) as u32).await;
            let since = Instant::now();
            fault.inject(&cluster.network, node);
            match fault {
                NetworkFault::NoClients => tokio::time::sleep(UNAVAILABLE_TIME).await,
                _ => load.record.progress(PROGRESS).await,
            }
            println!("{fault:?} around node {node}: {:?}", since.elapsed());
            cluster.network.set_all(Link::default());
            load.record.progress(PROGRESS).await;
            cluster.view.wait_until_healthy().await;
            injected += 1;
        }

        let grants = holders.check().await;
        let record = load.record.clone();
        let last = load.finish().await;
        let acknowledged = check_history(&record.history());
        println!("{} writes of the map acknowledged, {grants} grants", acknowledged.versions.len());
        watchers.check(&last, &acknowledged).await;
        agreement.check(&cluster.view).await;
    });
}
