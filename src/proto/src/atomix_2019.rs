//! The protocol of Atomix clients of 2019, with its package names.

/// Declares a module for each package around its generated file.
macro_rules! packages {
    ($($(#[$doc:meta])* $name:ident,)+) => {$(
        $(#[$doc])*
        #[allow(missing_docs, unreachable_pub, clippy::all, clippy::too_many_lines, clippy::disallowed_types, rustdoc::all)]
        pub mod $name {
            include!(concat!(env!("OUT_DIR"), "/atomix.", stringify!($name), ".rs"));
        }
    )+};
}

packages! {
    /// Groups of partitions.
    controller,
    /// The counter.
    counter,
    /// The leader election.
    election,
    /// Sessions and event streams.
    headers,
    /// The lock.
    lock,
    /// The log.
    log,
    /// The map.
    map,
    /// The set.
    set,
    /// The value.
    value,
}
