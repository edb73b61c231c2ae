//! The primitive types. Each has a state machine, and a file for each of its commands.

pub(crate) mod bloom;
pub(crate) mod count_min;
pub(crate) mod counter;
pub(crate) mod election;
pub(crate) mod hash;
pub(crate) mod hyperloglog;
pub(crate) mod indexed_map;
pub(crate) mod keyspace;
pub(crate) mod list;
pub(crate) mod lock;
pub(crate) mod map;
pub(crate) mod multimap;
pub(crate) mod objects;
pub(crate) mod queue;
pub(crate) mod semaphore;
pub(crate) mod set;
pub(crate) mod stream;
pub(crate) mod t_digest;
pub(crate) mod top_k;
pub(crate) mod value;
