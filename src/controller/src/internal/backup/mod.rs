//! Backups as the operator and `synod dev` manage them. Nodes do all the work, and only they access the store.

mod check;
mod restore;
mod restores;
pub mod status;
pub mod variables;

#[doc(hidden)]
pub use synod_backup::check_new_group;

pub use check::check;
pub use restore::{ABANDONED, Restore};
#[doc(hidden)]
pub use restores::Start;
pub use restores::{Restores, Restoring, is_failure};
#[doc(hidden)]
pub use synod_backup::format_time;
