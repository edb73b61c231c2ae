//! The results that sessions have not acknowledged, and their size.
//!
//! The size per session is derived from the table `Results`, so it is equal on all replicas. A session at its limit can
//! always make progress: its next request after the acknowledged ones is accepted, and acknowledging that result frees
//! space for others.

use std::collections::BTreeMap;

use synod_primitives::Completed;
use synod_proto::log::v1::result_record::Outcome as StoredOutcome;
use synod_proto::log::v1::{ResultRecord, SessionRecord};
use synod_storage::state::{Fault, KeyRange, StateRead, StateStore, Table, pair_bytes};
use synod_types::{Error, ErrorCode, Limits, Reason, Sequence, SessionId};

use super::meta::{decode, encode};
use super::{Outcome, Wait};

/// The size of the stored results of each session that has any. It includes the payloads that they refer to.
#[derive(Debug, Default)]
pub(super) struct Results {
    bytes: BTreeMap<SessionId, u64>,
    /// The size of the payloads of each result that has any, and the sum.
    referenced: BTreeMap<(SessionId, Sequence), u64>,
    pub(super) referenced_bytes: u64,
    /// The results with payloads that were deleted.
    pub(super) unreferenced: Vec<(SessionId, Sequence)>,
}

/// Where to store the result of an admitted request.
pub(super) struct ResultSlot {
    pub(super) session: SessionId,
    pub(super) sequence: Sequence,
    pub(super) command_hash: u64,
}

impl Results {
    /// Reads the sizes of all stored results.
    pub(super) fn load(store: &dyn StateRead) -> Result<Self, Fault> {
        let mut results = Self::default();
        for pair in store.scan(Table::Results, KeyRange::all()) {
            let (key, value) = pair?;
            let request = request_of(&key).ok_or_else(|| Fault::new("a stored result has a corrupt key"))?;
            // Until the migration, those of release `cd5f0c6` have another format.
            let record: ResultRecord = decode(&value, "result").unwrap_or_default();
            results.count(request, pair_bytes(Table::Results, &key, &value), record.referenced_bytes);
        }
        Ok(results)
    }

    fn count(&mut self, request: (SessionId, Sequence), bytes: u64, referenced_bytes: u64) {
        *self.bytes.entry(request.0).or_default() += bytes + referenced_bytes;
        if referenced_bytes > 0 {
            self.referenced.insert(request, referenced_bytes);
            self.referenced_bytes += referenced_bytes;
        }
    }

    /// Rejects a request if its session has no space for another result. Returns the reason.
    pub(super) fn check_space(
        &self,
        store: &dyn StateRead,
        session: SessionId,
        sequence: Sequence,
        record: &SessionRecord,
        limits: &Limits,
    ) -> Result<(), Error> {
        let bytes = self.bytes.get(&session).copied().unwrap_or_default();
        // Results can use the reserve: a full partition still executes deletions, whose results contain the deleted data.
        // Beyond it, each session can have only one result.
        let state_bytes_max = synod_primitives::state_bytes_with_reserve(limits);
        let max = if store.bytes() + self.referenced_bytes < state_bytes_max {
            limits.session_result_bytes
        } else {
            0
        };
        // A write of a chosen session can have two commands.
        let next = record.floor + if record.uuid.is_empty() { 1 } else { 2 };
        if bytes < max || sequence.get() <= next {
            return Ok(());
        }
        let message = format!(
            "the unacknowledged results of the session have {bytes} bytes, and the limit is {max} \
             (spec.limits.sessionResultBytes): acknowledge results after {}, then send request {sequence} again",
            record.floor
        );
        Err(Error::new(ErrorCode::ResourceExhausted, message))
    }

    /// Stores the result of a request.
    pub(super) fn save(
        &mut self,
        store: &mut dyn StateStore,
        slot: &ResultSlot,
        outcome: &Outcome,
        wait: Option<&Wait>,
    ) -> Result<(), Fault> {
        let referenced_bytes =
            if let Some(Wait::Payloads(references)) = wait { references.bytes() } else { 0 };
        let stored = match &outcome.result {
            _ if matches!(wait, Some(Wait::End)) => StoredOutcome::InProgress(true),
            Ok(result) => StoredOutcome::Result(result.clone()),
            // Only its code, and the reasons on which clients act: the rest can differ between versions of Synod, but all
            // replicas must have the same state.
            Err(error) => {
                let reason = error.reason().filter(|reason| {
                    matches!(
                        reason,
                        Reason::UnconfirmedFence | Reason::KeyspaceCatchingUp | Reason::KeyspaceFrozen
                    )
                });
                StoredOutcome::Error(Error::new(error.code(), "").with_reason(reason).into())
            }
        };
        let record = ResultRecord {
            command_hash: slot.command_hash,
            index: outcome.index.get(),
            outcome: Some(stored),
            referenced_bytes,
        };
        let (key, value) = (key(slot.session, slot.sequence), encode(&record));
        self.count((slot.session, slot.sequence), pair_bytes(Table::Results, &key, &value), referenced_bytes);
        store.put(Table::Results, &key, &value).map(|_| ())
    }

    /// Stores the result of a command that has continued over several entries, unless its session no longer waits for it.
    pub(super) fn complete(
        &mut self,
        store: &mut dyn StateStore,
        completed: &Completed,
    ) -> Result<(), Fault> {
        let Completed { index, session, sequence, result } = completed.clone();
        let Some(kept) = Self::get(store, session, sequence)?.filter(|kept| kept.index == index.get()) else {
            return Ok(());
        };
        self.delete(store, session, Sequence(sequence.get().saturating_sub(1)), sequence)?;
        let slot = ResultSlot { session, sequence, command_hash: kept.command_hash };
        self.save(store, &slot, &Outcome { index, result: Ok(result), is_final: true }, None)
    }

    /// The stored result of a request.
    pub(super) fn get(
        store: &dyn StateRead,
        session: SessionId,
        sequence: Sequence,
    ) -> Result<Option<ResultRecord>, Fault> {
        let stored = store.get(Table::Results, &key(session, sequence))?;
        stored.map(|stored| decode(&stored, "result")).transpose()
    }

    /// The greatest number for which a session has a result.
    pub(super) fn last(store: &dyn StateRead, session: SessionId) -> Option<Sequence> {
        let key = store.last_key(Table::Results, KeyRange::prefix(session.get().to_be_bytes()))?;
        Some(request_of(&key)?.1)
    }

    /// Deletes the results of a session for the requests after `after` and up to `until`.
    pub(super) fn delete(
        &mut self,
        store: &mut dyn StateStore,
        session: SessionId,
        after: Sequence,
        until: Sequence,
    ) -> Result<(), Fault> {
        let next = |sequence: Sequence| key(session, Sequence(sequence.get().saturating_add(1)));
        self.delete_range(store, session, KeyRange::between(next(after), next(until)))
    }

    /// Deletes all results of a session.
    pub(super) fn delete_all(&mut self, store: &mut dyn StateStore, session: SessionId) -> Result<(), Fault> {
        self.delete_range(store, session, KeyRange::prefix(session.get().to_be_bytes()))
    }

    fn delete_range(
        &mut self,
        store: &mut dyn StateStore,
        session: SessionId,
        range: KeyRange,
    ) -> Result<(), Fault> {
        let Some(bytes) = self.bytes.get_mut(&session) else { return Ok(()) };
        store.delete_pairs(Table::Results, range, &mut |key, value| {
            let referenced = request_of(key).and_then(|request| self.referenced.remove_entry(&request));
            let referenced_bytes = referenced.map_or(0, |(_, bytes)| bytes);
            self.unreferenced.extend(referenced.map(|(request, _)| request));
            self.referenced_bytes -= referenced_bytes;
            *bytes = bytes.saturating_sub(pair_bytes(Table::Results, key, value) + referenced_bytes);
        })?;
        if *bytes == 0 {
            self.bytes.remove(&session);
        }
        Ok(())
    }
}

fn request_of(key: &[u8]) -> Option<(SessionId, Sequence)> {
    let ([session, sequence], []) = key.as_chunks::<8>() else { return None };
    Some((SessionId(u64::from_be_bytes(*session)), Sequence(u64::from_be_bytes(*sequence))))
}

fn key(session: SessionId, sequence: Sequence) -> [u8; 16] {
    (u128::from(session.get()) << 64 | u128::from(sequence.get())).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use synod_storage::state::MemoryStore;
    use synod_types::Index;

    use super::*;

    #[test]
    fn stored_error_has_only_its_code() {
        let mut store = MemoryStore::default();
        let slot = ResultSlot { session: SessionId(1), sequence: Sequence(1), command_hash: 0 };
        let result = Err(Reason::EmptyKey.error("why").with_field("key", None));
        Results::default()
            .save(&mut store, &slot, &Outcome { index: Index(0), result, is_final: true }, None)
            .unwrap();
        let record = Results::get(&store, slot.session, slot.sequence).unwrap().unwrap();
        // Field 4 with 2 bytes: field 1 with the number of `Invalid`.
        assert_eq!(record.encode_to_vec(), [0x22, 2, 0x08, 1]);
    }
}
