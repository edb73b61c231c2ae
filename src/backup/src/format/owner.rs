//! Which group owns a backup.
//!
//! Before its first upload, each partition stores an empty object whose name identifies it. So no key is needed to tell the owner,
//! and the name of the group stays secret. A backup of release `feb2c603` has no such objects: there, the heads decide.

pub(crate) const DIR: &str = "owners";

/// A partition of one group. A later group with the same name has another time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// See [`digest`].
    pub(crate) group: u64,
    pub(crate) partitions: u32,
    pub(crate) partition: u32,
    pub(crate) bootstrapped_ms: u64,
}

/// PERSISTED: stands for the name of a group.
pub(crate) fn digest(group: &str) -> u64 {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, group.as_bytes());
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

impl Owner {
    pub(crate) fn name(self, id: &str) -> String {
        let Self { group, partitions, partition, bootstrapped_ms } = self;
        format!("{id}/{DIR}/{group:016x}-{partitions}-{partition}-{bootstrapped_ms}")
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.rsplit('/').next()?.split('-');
        Some(Self {
            group: u64::from_str_radix(parts.next()?, 16).ok()?,
            partitions: parts.next()?.parse().ok()?,
            partition: parts.next()?.parse().ok()?,
            bootstrapped_ms: parts.next()?.parse().ok()?,
        })
    }
}
