//! Ends transactions whose client has not done it.

use futures::future::try_join_all;
use synod_proto::map::v1::{
    ForgetRequest, ForgetResponse, Outcome, OutcomeRequest, OutcomeResponse, ResolveRequest, ResolveResponse,
    Transaction,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::Error;

use crate::Partitions;

/// Ends a transaction on a partition that still stores something about it. For the leader of that partition: changes nothing on
/// other partitions, but asks them.
///
/// - A partition that waits for the decision applies it.
/// - The deciding partition forgets its decision after the transaction has ended on all others.
///
/// Does nothing if it is too early for that. Can run several times, and at the same time as the client.
///
/// # Errors
/// Those of [`Partitions::write`] and [`Partitions::read`]. Try again later.
pub async fn finish(
    partitions: &impl Partitions,
    partition: u32,
    transaction: Transaction,
) -> Result<(), Error> {
    let decided = outcome(partitions, transaction.decided_by, transaction).await?;
    match decided.outcome() {
        // It is aborted after its timeout.
        Outcome::Undecided => Ok(()),
        outcome if partition != transaction.decided_by => {
            resolve(partitions, partition, transaction, outcome).await
        }
        Outcome::Aborted => Ok(()),
        Outcome::Committed => {
            let participants = decided.participants.into_iter();
            let asked = participants.map(|participant| outcome(partitions, participant, transaction));
            let has_ended = |response: &OutcomeResponse| response.outcome() != Outcome::Undecided;
            if !try_join_all(asked).await?.iter().all(has_ended) {
                return Ok(());
            }
            let forget = Write::MapForget(ForgetRequest { begun_at: transaction.begun_at });
            let forgotten: Result<ForgetResponse, _> = partitions.write(partition, forget, false).await;
            forgotten.map(drop)
        }
    }
}

/// Asks a partition for the outcome of a transaction. A partition that does not decide only knows whether it has ended there.
pub(crate) async fn outcome(
    partitions: &impl Partitions,
    partition: u32,
    Transaction { decided_by, begun_at }: Transaction,
) -> Result<OutcomeResponse, Error> {
    let query = Read::MapOutcome(OutcomeRequest { begun_at, decided_by: Some(decided_by) });
    Ok(partitions.read(partition, query).await?.unwrap_or_default())
}

/// Asks the deciding partition about a transaction that has locked a key. Nothing else can unlock the key, and the error says so.
pub(crate) async fn decision(
    partitions: &impl Partitions,
    transaction: Transaction,
) -> Result<Outcome, Error> {
    let Transaction { decided_by, begun_at } = transaction;
    let decided = outcome(partitions, decided_by, transaction).await.map_err(|error| {
        error.context(format_args!(
            "transaction {begun_at} has locked a key until partition {decided_by} reports whether it has committed"
        ))
    })?;
    Ok(decided.outcome())
}

/// Ends a transaction with this outcome on a partition that did not decide it.
pub(crate) async fn resolve(
    partitions: &impl Partitions,
    partition: u32,
    transaction: Transaction,
    outcome: Outcome,
) -> Result<(), Error> {
    let resolved: Result<ResolveResponse, _> =
        partitions.write(partition, resolution(transaction, outcome), false).await;
    resolved.map(drop)
}

/// The command of [`resolve`].
pub(crate) fn resolution(transaction: Transaction, outcome: Outcome) -> Write {
    let commit = outcome == Outcome::Committed;
    Write::MapResolve(ResolveRequest { transaction: Some(transaction), commit })
}
