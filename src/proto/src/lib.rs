//! Protobuf messages for the wire and the log, and their conversions to the shared types. The messages are generated
//! from `proto/` at build time.
//!
//! Each request message has three uses: in a unary call, in a session stream, and as a command in the log. Messages
//! marked PERSISTED in the `.proto` files are stored on disk. Fields can be added to them, but never renumbered.
//!
//! The feature `grpc` adds the gRPC clients and servers. The feature `samples` adds random requests for tests.
//!
//! What must not go here: behavior.

#[cfg(feature = "grpc")]
pub mod atomix_2019;
#[cfg(feature = "grpc")]
pub mod atomix_source;
pub mod atomix_v4;
#[cfg(feature = "grpc")]
mod by_name;
#[cfg(feature = "grpc")]
mod client;
#[cfg(feature = "grpc")]
mod codec;
mod convert;
#[cfg(feature = "grpc")]
mod corked;
#[cfg(feature = "crypto")]
pub mod crypto;
#[cfg(feature = "grpc")]
mod etcd_permission;
mod kind;
#[cfg(feature = "grpc")]
mod known_fields;
mod limited;
mod options;
#[cfg(feature = "samples")]
pub mod samples;
#[cfg(feature = "grpc")]
mod server;
#[cfg(feature = "grpc")]
mod status_details;
mod top;
mod usage;

#[cfg(feature = "grpc")]
pub use by_name::ByName;
#[cfg(feature = "grpc")]
pub use by_name::EncodedCall;
#[cfg(feature = "grpc")]
pub use codec::decode as decode_call;
pub use convert::ERROR_METADATA;
#[cfg(feature = "grpc")]
pub use corked::Corked;
#[cfg(feature = "grpc")]
pub use etcd_permission::etcd_permission_limit;
#[cfg(feature = "grpc")]
pub use etcd_permission::limit_etcd_permission;
pub use limited::{REQUEST_PARTS_MAX, decode_request};
#[cfg(feature = "grpc")]
pub use synod_service_macro::service;

/// The encoded file descriptors of all services except those of etcd, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The encoded file descriptors of etcd's services.
pub const ETCD_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/etcd.bin"));

/// The metadata key of the grant in calls to replicas: an encoded [`SignedGrant`](access::v1::SignedGrant).
pub const GRANT_METADATA: &str = "synod-grant-bin";

/// The metadata key with which a session stream declares that its primitive IDs are not those of the first release. A node rejects
/// a stream without the key. The value is ignored.
pub const CURRENT_IDS_METADATA: &str = "synod-current-ids";

/// The call that opens a session stream with these frames. It has [`CURRENT_IDS_METADATA`].
#[cfg(feature = "grpc")]
pub fn session_stream<S>(frames: S) -> tonic::Request<S> {
    let mut request = tonic::Request::new(frames);
    request.metadata_mut().insert(CURRENT_IDS_METADATA, tonic::metadata::MetadataValue::from_static("1"));
    request
}

/// Declares `pub mod $name { pub mod v1 { … } }` around a generated file.
macro_rules! package {
    ($name:ident) => {
        #[doc = concat!("The messages and services of `synod.", stringify!($name), "`.")]
        pub mod $name {
            /// Version 1.
            #[allow(
                missing_docs,
                unreachable_pub,
                clippy::all,
                clippy::too_many_lines,
                clippy::disallowed_types,
                rustdoc::all
            )]
            pub mod v1 {
                include!(concat!(env!("OUT_DIR"), "/synod.", stringify!($name), ".v1.rs"));
            }
        }
    };
}

// One module for each directory in `proto/synod`.
include!(concat!(env!("OUT_DIR"), "/packages.rs"));

/// The messages and services of etcd v3, with its package names.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::too_many_lines,
    clippy::disallowed_types,
    rustdoc::all
)]
pub mod etcd {
    /// Users and permissions.
    pub mod authpb {
        include!(concat!(env!("OUT_DIR"), "/authpb.rs"));
    }
    /// Requests and responses.
    pub mod etcdserverpb {
        include!(concat!(env!("OUT_DIR"), "/etcdserverpb.rs"));
    }
    /// Keys and their changes.
    pub mod mvccpb {
        include!(concat!(env!("OUT_DIR"), "/mvccpb.rs"));
    }
    /// Elections.
    #[cfg(feature = "grpc")]
    pub mod v3electionpb {
        include!(concat!(env!("OUT_DIR"), "/v3electionpb.rs"));
    }
    /// Locks.
    #[cfg(feature = "grpc")]
    pub mod v3lockpb {
        include!(concat!(env!("OUT_DIR"), "/v3lockpb.rs"));
    }
}
