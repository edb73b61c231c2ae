//! Items for the other crates of Synod. They can change in any release.

pub use crate::certificates::is_only_for_clients;
pub use crate::file::GroupFile;
pub use crate::files::read_text;
pub use crate::survey::Machines;
pub use synod_controller::internal::decide::verification::is_due_by_report;
