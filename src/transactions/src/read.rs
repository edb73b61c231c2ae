//! Reads a key that a transaction might change, without waiting for its decision.

use synod_proto::map::v1::{GetRequest, GetResponse, Outcome, PreparedChange, Versioned};
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::Error;

use crate::Partitions;
use crate::finish::{decision, resolve};

/// Returns the entry of a key, or `None` if it does not exist. Linearizable.
///
/// # Errors
/// Those of [`Partitions::read`].
pub async fn get(
    partitions: &impl Partitions,
    partition: u32,
    key: &str,
) -> Result<Option<Versioned>, Error> {
    let mut aborted = None;
    loop {
        let request = GetRequest { key: key.to_owned(), ignore_transactions: true, ..Default::default() };
        let found: Option<GetResponse> = partitions.read(partition, Read::MapGet(request)).await?;
        let Some(GetResponse { value, version, change }) = found else { return Ok(None) };
        let current = (version != 0).then_some(Versioned { value, version });
        let Some(PreparedChange { transaction: Some(transaction), value: changed }) = change else {
            return Ok(current);
        };
        if aborted == Some(transaction) {
            return Ok(current);
        }
        let decided = decision(partitions, transaction).await?;
        if decided == Outcome::Undecided {
            // It was undecided after the entry was read, so nothing can have seen its changes before that.
            return Ok(current);
        }
        if partition != transaction.decided_by {
            // After this, reads that do not look for locks return the same entry, watches have its event, and an entry whose TTL
            // has ended is gone. If the client can only read, this fails, and the leader does it later.
            let _ = resolve(partitions, partition, transaction, decided).await;
        }
        if decided == Outcome::Committed {
            return Ok(changed);
        }
        // Or it has committed and ended since. Then the lock has gone.
        aborted = Some(transaction);
    }
}
