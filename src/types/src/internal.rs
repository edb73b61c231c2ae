//! Items for the other crates of Synod. They can change in any release.

pub use crate::access::{CERTIFICATE_PREFIX, Rule, advise_certificate};
pub use crate::etcd_permission::EtcdPermission;
pub use crate::feature::Feature;
pub use crate::invalid_field::{InvalidField, OutOfRange};
pub use crate::reason::Reason;
pub use crate::time::next_multiple;

/// The account of the space of a node.
pub mod space {
    pub use crate::space::*;
}
