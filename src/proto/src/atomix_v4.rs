//! The messages and services of the runtime API of Atomix v4, with its package names.

/// Declares `pub mod $name { pub mod v1 { … } }` around a generated file.
macro_rules! package {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub mod $name {
            /// Version 1.
            #[allow(missing_docs, unreachable_pub, clippy::all, clippy::too_many_lines, clippy::disallowed_types, rustdoc::all)]
            pub mod v1 {
                include!(concat!(env!("OUT_DIR"), "/atomix.runtime.", stringify!($name), ".v1.rs"));
            }
        }
    };
}

/// Names of primitives, and the control service.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    clippy::disallowed_types,
    rustdoc::all
)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/atomix.runtime.v1.rs"));
}

package! {
    /// The counter.
    counter
}
package! {
    /// The map of counters.
    countermap
}
package! {
    /// The leader election.
    election
}
package! {
    /// The map whose entries have an index.
    indexedmap
}
package! {
    /// The list.
    list
}
package! {
    /// The lock.
    lock
}
package! {
    /// The map.
    map
}
package! {
    /// The map of sets.
    multimap
}
package! {
    /// The set.
    set
}
package! {
    /// The topic: messages for all subscribers.
    topic
}
package! {
    /// The value.
    value
}
