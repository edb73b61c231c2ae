//! Executes a transaction.

use std::collections::BTreeMap;

use futures::future::join_all;
use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::transact_response::Result as OperationResult;
use synod_proto::map::v1::{
    DecideRequest, ForgetRequest, Outcome, OutcomeResponse, PrepareRequest, PrepareResponse, Transaction,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_types::{Error, ErrorCode};

use crate::Partitions;
use crate::finish::{resolution, resolve};

/// How long others wait for a transaction whose client has crashed.
const TIMEOUT_MS: u64 = 5_000;

/// Executes all operations of a transaction or none, and returns their results in the same order. `partition_of` returns the
/// partition of a key.
///
/// If the future is dropped, the transaction is aborted after its timeout, unless it has already committed.
///
/// # Errors
/// The error of an operation that cannot be executed. [`ErrorCode::Timeout`] if the transaction took too long and was aborted.
/// Those of [`Partitions::write`].
pub async fn commit(
    partitions: &impl Partitions,
    operations: Vec<Operation>,
    partition_of: impl Fn(&str) -> u32,
) -> Result<Vec<OperationResult>, Error> {
    let mut parts = BTreeMap::<u32, (Vec<usize>, Vec<Operation>)>::new();
    for (position, mut operation) in operations.into_iter().enumerate() {
        operation.number = u32::try_from(position).unwrap_or(u32::MAX).saturating_add(1);
        let (positions, part) = parts.entry(partition_of(key_of(&operation))).or_default();
        positions.push(position);
        part.push(operation);
    }
    let mut prepared = Vec::new();
    let mut results = BTreeMap::new();
    let mut transaction = None;
    // Waits for locks only in ascending order of the partitions, so there are no deadlocks.
    for (partition, (positions, operations)) in parts {
        let request = PrepareRequest { transaction, operations, timeout_ms: TIMEOUT_MS };
        prepared.push(partition);
        match partitions.write::<PrepareResponse>(partition, Write::MapPrepare(request), true).await {
            Ok(response) => {
                transaction = response.transaction;
                results.extend(positions.into_iter().zip(response.results));
            }
            Err(error) => {
                abort(partitions, transaction, &prepared).await;
                // The operations that were prepared have no effect, even if this one was.
                return Err(error.with_ambiguity(false));
            }
        }
    }
    if let Some(transaction) = transaction {
        decide(partitions, transaction, &prepared).await?;
    }
    Ok(results.into_values().collect())
}

/// Commits a transaction that is prepared on all partitions, and applies its changes.
async fn decide(
    partitions: &impl Partitions,
    transaction: Transaction,
    prepared: &[u32],
) -> Result<(), Error> {
    let Transaction { decided_by, begun_at } = transaction;
    let participants: Vec<_> =
        prepared.iter().copied().filter(|partition| *partition != decided_by).collect();
    let request = DecideRequest { begun_at, commit: true, participants: participants.clone() };
    let decided: Result<OutcomeResponse, _> =
        partitions.write(decided_by, Write::MapDecide(request), true).await;
    match decided {
        Ok(decided) if decided.outcome() == Outcome::Committed => {
            apply(partitions, transaction, &participants).await;
            Ok(())
        }
        Ok(_) => {
            abort(partitions, Some(transaction), prepared).await;
            let message =
                format!("the transaction took longer than {TIMEOUT_MS} ms and was aborted: retry it");
            Err(Error::new(ErrorCode::Timeout, message))
        }
        Err(error) => {
            if !error.may_have_happened() {
                abort(partitions, Some(transaction), prepared).await;
            }
            Err(error)
        }
    }
}

/// Applies the changes of a committed transaction on all other partitions, then forgets it. If this fails, it continues in the
/// background, and the leaders of the partitions do the rest.
async fn apply(partitions: &impl Partitions, transaction: Transaction, participants: &[u32]) {
    let commit = Outcome::Committed;
    let resolved = participants.iter().map(|partition| resolve(partitions, *partition, transaction, commit));
    let mut is_applied = true;
    for (partition, resolved) in participants.iter().zip(join_all(resolved).await) {
        if resolved.is_err() {
            partitions.write_later(*partition, resolution(transaction, commit));
            is_applied = false;
        }
    }
    if is_applied {
        let forget = ForgetRequest { begun_at: transaction.begun_at };
        partitions.write_later(transaction.decided_by, Write::MapForget(forget));
    }
}

/// Removes the locks of a transaction that did not commit. If this fails, its timeout does it.
async fn abort(partitions: &impl Partitions, transaction: Option<Transaction>, prepared: &[u32]) {
    let Some(transaction) = transaction else { return };
    let Transaction { decided_by, begun_at } = transaction;
    let request = DecideRequest { begun_at, commit: false, participants: Vec::new() };
    let decided: Result<OutcomeResponse, _> =
        partitions.write(decided_by, Write::MapDecide(request), false).await;
    if decided.is_ok_and(|decided| decided.outcome() == Outcome::Aborted) {
        let others = prepared.iter().filter(|partition| **partition != decided_by);
        join_all(others.map(|partition| resolve(partitions, *partition, transaction, Outcome::Aborted)))
            .await;
    }
}

/// The key of an operation. Empty if the operation is unknown.
pub(crate) fn key_of(operation: &Operation) -> &str {
    use synod_proto::map::v1::transact_request::operation::Operation as What;
    match &operation.operation {
        Some(What::Put(request)) => &request.key,
        Some(What::Insert(request)) => &request.key,
        Some(What::Update(request)) => &request.key,
        Some(What::Remove(request)) => &request.key,
        Some(What::Check(request)) => &request.key,
        Some(What::Read(request)) => &request.key,
        None => "",
    }
}
