//! Items for the other crates of Synod. They can change in any release.

pub use crate::engine::account::{application_limit, set_application_limit};
pub use crate::engine::apply::apply_in_place;
pub use crate::engine::deferred::{Completed, Deferred};
pub use crate::engine::files::{discard_lost, might_need, might_read_files, name_pieces, read_ahead};
pub use crate::engine::ownership::indexes_skipped;
pub use crate::engine::quota::{VolumeUse, message_limit, set_message_limit, volume_full, volume_use};
pub use crate::engine::recovery::epoch::{GAP, Loss, NUMBERS_PER_MS, epoch, set_epoch, skip_lost};
pub use crate::engine::references::{References, piece_from_wire, piece_to_wire};
pub use crate::engine::registry::might_exist;
pub use crate::engine::registry::sizes::stored_sizes;
pub use crate::engine::split::{end_transaction, keep_share};
pub use crate::features::leases::leader_changed;
pub use crate::features::undo::extract::{Portion, Settled};
pub use crate::features::undo::layout::can_undo;
pub use crate::features::undo::tokens::token_record;
pub use crate::kinds::keyspace::protection::{
    any_protected_keyspace, etcd_level_of_command, etcd_level_of_query, might_enable_auth, protected_keyspace,
};
pub use crate::records::contents::{free_unused_chunks, has_unused_chunks};
