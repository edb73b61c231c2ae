//! Limits on the work and the result of one request.

use synod_types::ErrorCode;

use crate::engine::context::{Failure, Outcome};

/// Maximum number of keys that a request reads, compares or deletes.
const KEYS_MAX: usize = 100_000;

/// Maximum size of a result.
const BYTES_MAX: usize = 4 << 20;

/// Maximum size of the past versions that a request reads, possibly from the disk.
const ARCHIVED_BYTES_MAX: usize = 64 << 20;

/// What a request can still use. All replicas must use the same limits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    keys: usize,
    bytes: usize,
    archived_bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { keys: KEYS_MAX, bytes: BYTES_MAX, archived_bytes: ARCHIVED_BYTES_MAX }
    }
}

impl Budget {
    pub(super) const UNLIMITED: Self =
        Self { keys: usize::MAX, bytes: usize::MAX, archived_bytes: usize::MAX };

    /// Counts a key.
    pub(super) fn pass_key(&mut self) -> Outcome<()> {
        self.keys = self.keys.checked_sub(1).ok_or_else(|| {
            let message = format!("the request needs more than {KEYS_MAX} keys: use a smaller range");
            Failure::rejected(ErrorCode::ResourceExhausted, message)
        })?;
        Ok(())
    }

    /// Counts a past version that is about to be read.
    pub(super) fn read_archived(&mut self, bytes: usize) -> Outcome<()> {
        self.archived_bytes = self.archived_bytes.checked_sub(bytes).ok_or_else(|| {
            let message = format!(
                "the request reads more than {ARCHIVED_BYTES_MAX} bytes of past versions: use a smaller range or a later revision"
            );
            Failure::rejected(ErrorCode::ResourceExhausted, message)
        })?;
        Ok(())
    }

    /// Counts a part of the result.
    pub(super) fn return_bytes(&mut self, bytes: usize) -> Outcome<()> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or_else(|| {
            let message = format!(
                "the result has more than {BYTES_MAX} bytes: use a smaller range or limit, or request only the keys"
            );
            Failure::rejected(ErrorCode::ResourceExhausted, message)
        })?;
        Ok(())
    }
}
