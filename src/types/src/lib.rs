//! Types that all crates of Synod share: identifiers, indexes, time, hash slots, limits and errors.
//!
//! Invariants:
//! - No I/O, no async, no clock and no randomness. [`Clock`] and [`Random`] are only the traits that drivers implement.
//! - Every number with a meaning has its own type, so that a log index is never passed as a version.
//! - The hashes ([`slot_of`], [`PrimitiveId::of`]) are part of the persisted format: they never change.
//!
//! What must not go here: anything that only one crate needs.

mod access;
mod controller;
mod error;
mod etcd_permission;
mod feature;
mod ids;
mod invalid_field;
mod kind;
mod limits;
mod listen;
mod name;
mod order;
mod purpose;
mod quorums;
mod reason;
mod slots;
pub mod space;
mod state_pressure;
mod time;

pub use access::{AccessLevel, CERTIFICATE_PREFIX, Rule};
pub use controller::{
    CONTROLLER_CA_CONFIG_MAP, CONTROLLER_CA_KEY, CONTROLLER_SERVICE, CONTROLLER_TOKEN_AUDIENCE,
};
pub use error::{Error, ErrorCode, Result};
pub use etcd_permission::EtcdPermission;
pub use feature::{Feature, PastFeature};
pub use ids::{MemberId, PartitionId, PrimitiveId, Sequence, SessionId};
pub use invalid_field::{InvalidField, OutOfRange};
pub use kind::PrimitiveKind;
pub use limits::{Limits, REQUEST_BYTES_MAX};
pub use listen::without_ipv6;
pub use name::{Application, DEFAULT_APPLICATION, DEFAULT_NAMESPACE, PrimitiveName, check_label, shortened};
pub use order::{FeatureLevel, Fence, Index, LogIndex, Position, Term, Version};
pub use purpose::Purpose;
pub use quorums::Quorums;
pub use reason::Reason;
pub use slots::{Slot, SlotTable, fnv1a32, partition_of_new_group, slot_count, slot_of};
pub use state_pressure::{REDUCE_STATE, StatePressure};
pub use time::{Clock, LogTime, Monotonic, Random, next_multiple};
