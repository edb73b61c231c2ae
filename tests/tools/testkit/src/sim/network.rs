//! The simulated network.

use std::collections::BTreeMap;
use std::time::Duration;

use super::plan::NetworkConditions;
use super::random::SeededRandom;

/// An endpoint of a link: a node or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Endpoint {
    /// A node.
    Node(usize),
    /// A client.
    Client(usize),
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node(node) => f.pad(&format!("node-{node}")),
            Self::Client(client) => f.pad(&format!("client-{client}")),
        }
    }
}

/// The links between all endpoints. Each direction is independent, so partitions can be one-way, and reachability does
/// not need to be transitive.
pub(super) struct Network {
    conditions: NetworkConditions,
    random: SeededRandom,
    /// The links that are cut.
    cut: BTreeMap<(Endpoint, Endpoint), ()>,
    /// The lasting delay of a link, in addition to that of the conditions.
    delays: BTreeMap<(Endpoint, Endpoint), Duration>,
}

/// The delays of the copies of a message; `None` for a copy that does not arrive.
pub(super) type Arrivals = [Option<Duration>; 2];

impl Network {
    /// A reliable network.
    pub(super) const fn new(random: SeededRandom) -> Self {
        Self {
            conditions: NetworkConditions::reliable(),
            random,
            cut: BTreeMap::new(),
            delays: BTreeMap::new(),
        }
    }

    /// Changes the conditions of the network.
    pub(super) fn set_conditions(&mut self, conditions: NetworkConditions) {
        self.conditions = conditions;
    }

    /// Cuts a link in one direction.
    pub(super) fn cut(&mut self, from: Endpoint, to: Endpoint) {
        self.cut.insert((from, to), ());
    }

    /// Delays all later messages of a link, in one direction.
    pub(super) fn add_delay(&mut self, from: Endpoint, to: Endpoint, delay: Duration) {
        self.delays.insert((from, to), delay);
    }

    /// Restores all links that `which` selects.
    pub(super) fn heal(&mut self, which: impl Fn(Endpoint, Endpoint) -> bool) {
        self.cut.retain(|(from, to), ()| !which(*from, *to));
    }

    /// Makes the network reliable and restores all links.
    pub(super) fn reset(&mut self) {
        self.conditions = NetworkConditions::reliable();
        self.cut.clear();
    }

    pub(super) fn is_cut(&self, from: Endpoint, to: Endpoint) -> bool {
        !self.cut.is_empty() && self.cut.contains_key(&(from, to))
    }

    /// Sends a message.
    pub(super) fn send(&mut self, from: Endpoint, to: Endpoint) -> Arrivals {
        // TCP repairs most losses on client connections. The connection breaks if that takes too long.
        let is_repaired = matches!((from, to), (Endpoint::Client(_), _) | (_, Endpoint::Client(_)));
        let loss_ppm = self.conditions.loss_ppm / if is_repaired { 10 } else { 1 };
        if self.is_cut(from, to) || self.random.chance(loss_ppm) {
            return [None, None];
        }
        let again = self.random.chance(self.conditions.duplication_ppm);
        let lasting = self.delays.get(&(from, to)).copied().unwrap_or_default();
        let first = lasting + self.delay();
        let again = again.then(|| lasting + self.delay() + self.random.ms(0, 50));
        [Some(first), again]
    }

    /// The delay of one copy of a message.
    pub(super) fn delay(&mut self) -> Duration {
        let NetworkConditions { delay_us, late_ppm, late_ms, .. } = self.conditions;
        let usual = Duration::from_micros(self.random.between(delay_us.0, delay_us.1));
        if self.random.chance(late_ppm) { usual + self.random.ms(1, late_ms) } else { usual }
    }
}
