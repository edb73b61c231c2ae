//! The controller service (`synod.controller.v1`), with which clients discover groups and manage primitives.
//!
//! ```text
//!   operator or `synod dev` ──publish──► Catalog ──watch──► list, get, watch
//!            ▲                                                    │
//!            └──────────── Directory: create, delete ◄────────────┤
//!                    nodes of the group ◄──── primitives ◄────────┘
//! ```
//!
//! The service does not depend on processes or pods. The program that manages the groups implements [`Directory`] and
//! publishes the state of the groups in a [`Catalog`].
//!
//! Invariants:
//! - A watch returns the current state of each group first, then the latest state of each changed group. There is no
//!   queue: a slow watcher skips intermediate states and needs no extra memory.
//! - Revisions increase, even across restarts of the controller.
//! - [`Access`] is checked before the catalog is read. So callers get no information about groups that they cannot
//!   access.
//! - A primitive is first created on the partition that owns its name, and last deleted there. So two types of
//!   primitives never share a name.
//!
//! Out of scope: changes to the members of a group.

mod access;
mod atomix_2019;
mod catalog;
pub(crate) mod describe;
pub(crate) mod directory;
mod grants;
mod grpc;
mod options;
pub(crate) mod primitives;
mod server;

#[cfg(test)]
mod tests;

pub use access::{Access, Permission, Resource, Reviews, TtlCache, User, Verb};
pub use atomix_2019::Atomix2019Controller;
pub use catalog::{Catalog, GroupKey, Groups};
pub use grpc::ControllerService;
pub use options::options_of;
pub use primitives::{PrimitiveKey, create_primitive, delete_primitive, first_parts, is_etcd_auth_enabled};
pub use server::{grpc_server, serve};

pub use crate::channel::ClientCertificate;
pub use describe::{GroupView, PartitionView};
pub use directory::Directory;
