//! What both gateways for Atomix store in the group, so that their clients share it.

pub(crate) mod names;
pub(crate) mod terms;
