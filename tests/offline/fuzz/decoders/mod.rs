//! The fuzzed decoders. Each returns whether its input was valid. It panics only if a guarantee is violated.

pub mod batch;
pub mod etcd_snapshot;
pub mod frame;
pub mod identity;
pub mod log;
pub mod manifest;
pub mod message;
pub mod snapshot;

/// A decoder and its valid inputs.
pub struct Decoder {
    /// The name of its corpus and its fuzz target.
    pub name: &'static str,
    /// Runs the decoder. Returns whether the input was valid.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All decoders.
pub const ALL: [Decoder; 8] = [
    Decoder { name: "batch", run: batch::run, seeds: batch::seeds },
    Decoder { name: "frame", run: frame::run, seeds: frame::seeds },
    Decoder { name: "identity", run: identity::run, seeds: identity::seeds },
    Decoder { name: "log", run: log::run, seeds: log::seeds },
    Decoder { name: "manifest", run: manifest::run, seeds: manifest::seeds },
    Decoder { name: "message", run: message::run, seeds: message::seeds },
    Decoder { name: "snapshot", run: snapshot::run, seeds: snapshot::seeds },
    Decoder { name: "etcd_snapshot", run: etcd_snapshot::run, seeds: etcd_snapshot::seeds },
];
