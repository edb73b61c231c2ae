//! Lock intervals: periods in which clients consider themselves holders never overlap, and fencing tokens increase with
//! every grant.
//!
//! An overlap can be a bug in the server, or in the client library if it reports ownership for too long. Both defeat
//! the purpose of the lock.

use std::collections::{BTreeMap, BTreeSet};

use synod_types::Monotonic;

/// A period in which a client considered itself the holder of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The holder. Several reentrant requests of one holder can share a grant and its fencing token. Each has a holding of
    /// its own, and all of them exclude other holders.
    pub holder: u64,
    /// The fencing token of the grant.
    pub fence: u64,
    /// Whether the request holds the lock in read mode.
    pub reading: bool,
    /// No later than when the client requested the lock.
    pub requested_at: Monotonic,
    /// When the client learned that it holds the lock.
    pub from: Monotonic,
    /// When the client stopped considering itself the holder: it sent a release, was notified of the loss, assumed that
    /// its lease had expired, or the history ended.
    pub until: Monotonic,
}

/// A violation. Holdings are identified by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Two incompatible holdings overlap.
    #[error("holdings #{first} and #{second} overlap, and at least one is exclusive")]
    Overlap {
        /// The index of the earlier holding.
        first: usize,
        /// The index of the later holding.
        second: usize,
    },
    /// Two holders have the same fencing token.
    #[error("holdings #{first} and #{second} of different holders have the same fencing token {fence}")]
    SameFence {
        /// The index of one holding.
        first: usize,
        /// The index of the other holding.
        second: usize,
        /// The fencing token.
        fence: u64,
    },
    /// A later grant does not have a higher fencing token.
    #[error("holding #{second} was granted after holding #{first}, but its fencing token is not higher")]
    FenceWentBack {
        /// The index of the earlier grant, with the higher fencing token.
        first: usize,
        /// The index of the later grant.
        second: usize,
    },
}

/// Finds all violations in the holdings of one lock, in O(n log n) if there are few simultaneous holders.
pub fn violations(holdings: &[Holding]) -> Vec<Violation> {
    let mut violations = same_fences(holdings);
    let mut order: Vec<_> = holdings.iter().enumerate().collect();
    order.sort_by_key(|(_, holding)| (holding.from, holding.fence));
    fences_by_request(&order, &mut violations);
    // A holding that ended when it started does not count.
    order.retain(|(_, holding)| holding.until > holding.from);
    overlaps(&order, &mut violations);
    fences_by_ownership(&order, &mut violations);
    violations
}

/// A holding and its index.
type Indexed<'a> = (usize, &'a Holding);

impl Holding {
    /// Whether both holdings belong to one grant.
    fn shares_with(&self, other: &Self) -> bool {
        self.holder == other.holder && self.fence == other.fence
    }
}

fn same_fences(holdings: &[Holding]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut first_of: BTreeMap<u64, (usize, u64)> = BTreeMap::new();
    for (second, Holding { holder, fence, .. }) in holdings.iter().copied().enumerate() {
        let (first, first_holder) = *first_of.entry(fence).or_insert((second, holder));
        if first_holder != holder {
            violations.push(Violation::SameFence { first, second, fence });
        }
    }
    violations
}

fn overlaps(order: &[Indexed<'_>], violations: &mut Vec<Violation>) {
    let (mut writers, mut readers): (Vec<Indexed<'_>>, Vec<Indexed<'_>>) = Default::default();
    for (second, holding) in order.iter().copied() {
        writers.retain(|(_, other)| other.until > holding.from);
        let against: Vec<_> = if holding.reading {
            writers.clone()
        } else {
            readers.retain(|(_, other)| other.until > holding.from);
            writers.iter().chain(&readers).copied().collect()
        };
        for (first, other) in against {
            if !other.shares_with(holding) {
                violations.push(Violation::Overlap { first, second });
            }
        }
        if holding.reading { readers.push((second, holding)) } else { writers.push((second, holding)) }
    }
}

/// A grant that excludes an earlier holding must have a higher fencing token.
fn fences_by_ownership(order: &[Indexed<'_>], violations: &mut Vec<Violation>) {
    let (mut greatest, mut greatest_writer) = (None, None);
    for (second, holding) in order.iter().copied() {
        let before = if holding.reading { greatest_writer } else { greatest };
        check_fences(before, (second, holding), violations);
        greatest = greater(greatest, (second, holding));
        if !holding.reading {
            greatest_writer = greater(greatest_writer, (second, holding));
        }
    }
}

/// The holding with the higher fencing token.
fn greater<'a>(best: Option<Indexed<'a>>, other: Indexed<'a>) -> Option<Indexed<'a>> {
    best.filter(|(_, holding)| holding.fence >= other.1.fence).or(Some(other))
}

/// A request sent after another client learned of its grant must get a higher fencing token, also in read mode. This
/// does not apply to requests that share an earlier grant.
fn fences_by_request(order: &[Indexed<'_>], violations: &mut Vec<Violation>) {
    let mut by_request = order.to_vec();
    by_request.sort_by_key(|(_, holding)| holding.requested_at);
    let mut grants = BTreeSet::new();
    by_request.retain(|(_, holding)| grants.insert((holding.holder, holding.fence)));
    let mut learned = order.iter().copied().peekable();
    let mut greatest = None;
    for (second, holding) in by_request {
        while let Some(other) = learned.next_if(|(_, other)| other.from < holding.requested_at) {
            greatest = greater(greatest, other);
        }
        check_fences(greatest, (second, holding), violations);
    }
}

/// Checks that a holding has a higher fencing token than all earlier ones.
fn check_fences(
    before: Option<Indexed<'_>>,
    (second, holding): Indexed<'_>,
    violations: &mut Vec<Violation>,
) {
    if let Some((first, other)) = before
        && other.fence >= holding.fence
        && !other.shares_with(holding)
    {
        let violation = Violation::FenceWentBack { first, second };
        if !violations.contains(&violation) {
            violations.push(violation);
        }
    }
}
