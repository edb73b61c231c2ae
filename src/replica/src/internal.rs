//! Items for the other crates of Synod. They can change in any release.

pub use crate::event::ClockKeyspace;
pub use crate::event::{Effect, Input};
pub use crate::fitness::balance::{BalanceView, Balancer, Offer};
pub use crate::fitness::{FitnessReport, Unfit};
pub use crate::machine::restore::number_by_clock;
pub use crate::neighbors::{Neighbors, memory_share};
pub use crate::repair::{Copies, Damage, PIECES_BYTES_MAX, RepairHost, RepairReport, take_batch};
pub use crate::replica::Replica;
pub use crate::snapshots::replayed::Replayed;
