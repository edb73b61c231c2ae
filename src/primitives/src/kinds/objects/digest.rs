//! The SHA-256 of an upload, whose state is stored between two chunks.

use bytes::Bytes;
use sha2::digest::common::hazmat::{SerializableState as _, SerializedState};
use sha2::{Digest as _, Sha256};

use crate::engine::context::{Failure, Outcome};

/// The state before the first chunk is empty.
fn restore(state: &[u8]) -> Outcome<Sha256> {
    if state.is_empty() {
        return Ok(Sha256::new());
    }
    let state = SerializedState::<Sha256>::try_from(state).ok();
    let digest = state.and_then(|state| Sha256::deserialize(&state).ok());
    digest.ok_or_else(|| Failure::unreadable("digest of an upload"))
}

/// Adds data, and returns the new state.
pub(super) fn update(state: &[u8], data: &[u8]) -> Outcome<Vec<u8>> {
    let mut digest = restore(state)?;
    digest.update(data);
    Ok(digest.serialize().to_vec())
}

/// The SHA-256 of all data.
pub(super) fn finish(state: &[u8]) -> Outcome<Bytes> {
    Ok(Bytes::copy_from_slice(&restore(state)?.finalize()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn stored_state_continues_the_digest(
            parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..8)
        ) {
            let mut state = Vec::new();
            for part in &parts {
                state = update(&state, part).unwrap();
            }
            prop_assert_eq!(&*finish(&state).unwrap(), &*Sha256::digest(parts.concat()));
        }
    }

    /// The state is persisted: this test changes only together with a new format.
    #[test]
    fn layout_of_the_state_is_stable() {
        let state = update(&[], b"abc").unwrap();
        let (words, rest) = state.split_at(32);
        assert_eq!(words.get(..4).unwrap(), 0x6a09_e667_u32.to_le_bytes());
        assert_eq!(rest.get(..8).unwrap(), [0; 8], "number of complete blocks");
        assert_eq!(rest.get(8..12).unwrap(), b"\x03abc");
        assert!(rest.iter().skip(12).all(|byte| *byte == 0));
        assert!(update(b"damaged", b"").is_err());
    }
}
