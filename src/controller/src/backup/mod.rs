//! Backups as the operator and `synod dev` manage them. Nodes do all the work, and only they access the store.

mod check;
mod restore;
mod restores;
pub mod status;
pub mod variables;

pub use synod_backup::{check_new_group, format_time, source_warning};

pub use check::check;
pub(crate) use restore::ABANDONED;
pub use restore::Restore;
pub use restores::{Progress, Refusal, Restores, Restoring, Start};
