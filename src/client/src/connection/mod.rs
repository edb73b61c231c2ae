//! How the client finds, reaches and trusts controllers and replicas, and proves its identity to them.

pub(crate) mod backoff;
pub(crate) mod controller_tls;
pub(crate) mod credential_files;
pub(crate) mod credentials;
pub(crate) mod grants;
pub(crate) mod lanes;
pub(crate) mod pool;
pub mod resolver;
pub(crate) mod runtime;
pub(crate) mod trust;
