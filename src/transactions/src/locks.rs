//! Waits for transactions that have locked keys.

use synod_proto::map::v1::transact_request::Operation;
use synod_proto::map::v1::{LocksRequest, LocksResponse, Outcome, Transaction};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as List;
use synod_types::{Error, ErrorCode};

use crate::Partitions;
use crate::commit::key_of;
use crate::finish::{decision, resolve};

/// Waits until the transactions have ended that a rejected request has found on a partition. Ends those itself whose client has
/// not done it. Then the request can be sent again.
///
/// # Errors
/// [`ErrorCode::Locked`] if the caller has no time left. Those of [`Partitions::read`].
pub async fn unblock(partitions: &impl Partitions, partition: u32, locks: LocksRequest) -> Result<(), Error> {
    for transaction in find(partitions, partition, &locks).await? {
        end(partitions, partition, transaction, &locks, Until::Ended).await?;
    }
    Ok(())
}

/// As [`unblock`], but does not wait for undecided transactions. Afterward, a request that ignores transactions returns at least
/// what any earlier read has returned.
///
/// # Errors
/// Those of [`unblock`].
pub async fn settle(partitions: &impl Partitions, partition: u32, locks: LocksRequest) -> Result<(), Error> {
    for transaction in find(partitions, partition, &locks).await? {
        end(partitions, partition, transaction, &locks, Until::EndedOrUndecided).await?;
    }
    Ok(())
}

/// How long to wait for a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Until {
    Ended,
    EndedOrUndecided,
}

/// The transactions that have locked keys on a partition.
async fn find(
    partitions: &impl Partitions,
    partition: u32,
    locks: &LocksRequest,
) -> Result<Vec<Transaction>, Error> {
    let found: Option<LocksResponse> = partitions.read(partition, Read::MapLocks(locks.clone())).await?;
    Ok(found.unwrap_or_default().transactions)
}

/// Ends a transaction on a partition as soon as it is decided.
async fn end(
    partitions: &impl Partitions,
    partition: u32,
    transaction: Transaction,
    locks: &LocksRequest,
    until: Until,
) -> Result<(), Error> {
    let mut attempt = 0;
    loop {
        match decision(partitions, transaction).await? {
            Outcome::Undecided if until == Until::EndedOrUndecided => return Ok(()),
            Outcome::Undecided => {}
            // The decision has ended it on this partition.
            _ if partition == transaction.decided_by => return Ok(()),
            // Does nothing if it has committed, ended everywhere and was forgotten since the lock was found.
            decided => {
                let resolved = resolve(partitions, partition, transaction, decided).await;
                // A client that can only read waits for another client or the leader.
                if resolved.is_ok() || !find(partitions, partition, locks).await?.contains(&transaction) {
                    return Ok(());
                }
            }
        }
        if !partitions.pause(attempt).await {
            return Err(still_locked(transaction));
        }
        attempt = attempt.saturating_add(1);
    }
}

fn still_locked(Transaction { decided_by, begun_at }: Transaction) -> Error {
    let message = format!(
        "transaction {begun_at} of partition {decided_by} has locked a key and is still in progress: retry later"
    );
    Error::new(ErrorCode::Locked, message)
}

/// The locks that can cause the rejection of a command.
pub fn locks_of_command(command: &Write) -> LocksRequest {
    let keys = |operations: &[Operation]| operations.iter().map(|it| key_of(it).to_owned()).collect();
    let keys = match command {
        Write::MapPut(request) | Write::MapPutKeepTtl(request) => vec![request.key.clone()],
        Write::MapInsert(request) => vec![request.key.clone()],
        Write::MapUpdate(request) | Write::MapUpdateKeepTtl(request) => vec![request.key.clone()],
        Write::MapExpire(request) => vec![request.key.clone()],
        Write::MapRemove(request) => vec![request.key.clone()],
        Write::MapIncrement(request) => vec![request.key.clone()],
        Write::MapTransact(request) => keys(&request.operations),
        Write::MapPrepare(request) => keys(&request.operations),
        _ => Vec::new(),
    };
    LocksRequest { keys, prefix: String::new() }
}

/// The locks that can cause the rejection of a query.
pub fn locks_of_query(query: &Read) -> LocksRequest {
    match query {
        Read::MapGet(request) => LocksRequest { keys: vec![request.key.clone()], prefix: String::new() },
        _ => LocksRequest::default(),
    }
}

/// The locks that can cause the rejection of a listing.
pub fn locks_of_scan(scan: &List) -> LocksRequest {
    let prefix = if let List::MapList(request) = scan { request.prefix.clone() } else { String::new() };
    LocksRequest { keys: Vec::new(), prefix }
}

/// Lets a query ignore transactions. Call [`settle`] before.
pub const fn ignore_undecided(query: &mut Read) {
    match query {
        Read::MapGet(request) => request.ignore_transactions = true,
        Read::MapLen(request) => request.ignore_transactions = true,
        _ => {}
    }
}

/// Lets a listing ignore transactions. Call [`settle`] before.
pub const fn ignore_undecided_in_scan(scan: &mut List) {
    if let List::MapList(request) = scan {
        request.ignore_transactions = true;
    }
}
