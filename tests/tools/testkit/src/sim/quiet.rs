//! Checks of a partition without faults and without writes: replicas serve sequential reads, and everything expires that
//! no client renews.

use std::time::Duration;

use bytes::Bytes;
use synod_proto::primitive::v1::Query;
use synod_proto::{election, lock, map, value};
use synod_storage::state::{KeyRange, Table};
use synod_types::PrimitiveKind;

use super::invariants::{Check, Violation, eviction};
use super::operations::reads_of_all;
use super::workload::{EXPIRES, primitives};
use super::world::World;

/// How long clients only read. It is longer than any TTL, so they see entries expire.
const READING: Duration = Duration::from_secs(5);

/// Maximum time until a sequential read is answered.
const REPLY_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Maximum time until everything has expired. The longest session timeout is 4 seconds.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(6);

/// Maximum number of keys when everything has expired.
const KEYS_MAX: u64 = 100;

/// The types whose data and timers end soon after the last request. The others can have timers of minutes or hours, for example to
/// forget message IDs or remove unfinished uploads.
const SHORT_LIVED: [PrimitiveKind; 6] = [
    PrimitiveKind::Counter,
    PrimitiveKind::Value,
    PrimitiveKind::Map,
    PrimitiveKind::Set,
    PrimitiveKind::Lock,
    PrimitiveKind::Election,
];

/// Interval of the checks.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl World {
    /// Runs all checks. No client sends anything afterwards.
    pub(super) fn check_quiet_partition(&mut self) -> Check {
        for client in &mut self.clients {
            client.start_reading();
        }
        let end = self.now + READING;
        while self.now < end {
            self.run_until(self.now + POLL_INTERVAL)?;
            if let Some(late) =
                self.clients.iter().find_map(|client| client.late_request(self.now - REPLY_TIMEOUT))
            {
                return Err(Violation::new("liveness", format!("no reply within {REPLY_TIMEOUT:?}: {late}")));
            }
        }
        // A late duplicate of a request can write again.
        if self.last_duplicate_at < end - READING
            && let Some(what) = self.outlived()?
        {
            return Err(Violation::new("everything expires", format!("after {READING:?}, {what}")));
        }
        self.pause_clients();
        let deadline = self.now.max(self.last_duplicate_at) + EXPIRY_TIMEOUT;
        while let Some(what) = self.not_expired()? {
            if self.now > deadline {
                let what = format!("{EXPIRY_TIMEOUT:?} after the last request, {what}");
                return Err(Violation::new("everything expires", what));
            }
            self.run_until(self.now + POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Pauses all clients for the rest of the run.
    pub(super) fn pause_clients(&mut self) {
        let end = self.now + Duration::from_secs(3_600);
        self.clients.iter_mut().for_each(|client| client.paused_until = end);
        self.library_clients.iter_mut().for_each(|client| client.paused_until = end);
    }

    /// Reads the committed state; `None` if the value does not exist.
    fn read_state(&self, query: &Query) -> Result<Option<Bytes>, Violation> {
        let machine = self.checker.committed_log.machine();
        Ok(synod_primitives::query(machine.store(), machine.query_environment(), query)?.ok())
    }

    /// A value, lease or wait that has lasted longer than permitted. No client has written for a while.
    fn outlived(&self) -> Result<Option<String>, Violation> {
        for (kind, id, name) in primitives() {
            for query in reads_of_all(kind, id) {
                let Some(result) = self.read_state(&query)? else { continue };
                let is_left = match kind {
                    PrimitiveKind::Value => {
                        decode::<value::v1::GetResponse>(result)?.value.ends_with(EXPIRES.as_bytes())
                    }
                    PrimitiveKind::Map => {
                        decode::<map::v1::GetResponse>(result)?.value.ends_with(EXPIRES.as_bytes())
                    }
                    PrimitiveKind::Lock => {
                        let lock = decode::<lock::v1::GetResponse>(result)?;
                        lock.holders.iter().any(|holder| holder.lease_left_ms == Some(0))
                            || lock.queue.iter().any(|waiter| waiter.metadata == EXPIRES)
                    }
                    _ => false,
                };
                if is_left {
                    return Ok(Some(format!("{name} has not expired: {query:?}")));
                }
            }
        }
        Ok(None)
    }

    /// Something that has not expired yet, although no client is active.
    fn not_expired(&self) -> Result<Option<String>, Violation> {
        let machine = self.checker.committed_log.machine();
        if machine.sessions_open() > 0 {
            return Ok(Some(format!("{} sessions are open", machine.sessions_open())));
        }
        if let Some(what) = self.waiting_timer()?.or(eviction::crowded(machine)?) {
            return Ok(Some(what));
        }
        for (kind, id, name) in primitives() {
            for query in reads_of_all(kind, id) {
                let Some(result) = self.read_state(&query)? else { continue };
                let is_free = match kind {
                    PrimitiveKind::Lock => {
                        let lock = decode::<lock::v1::GetResponse>(result)?;
                        lock.holders.is_empty() && lock.queue.is_empty()
                    }
                    PrimitiveKind::Election => decode::<election::v1::GetResponse>(result)?
                        .term
                        .is_none_or(|term| term.leader.is_empty()),
                    _ => true,
                };
                if !is_free {
                    return Ok(Some(format!("{name} has a holder")));
                }
            }
        }
        if let Some(what) = self.owned_by_sessions()? {
            return Ok(Some(what));
        }
        // Every primitive is registered until it is deleted.
        let registered = machine.store().keys(Table::Registry, KeyRange::all()).count() as u64;
        // Fencing tokens stay as long.
        let tokens = self.checker.fences.guarded().filter(|id| is_short_lived(*id)).count() as u64;
        let keys = (machine.store().len() - registered - self.keys_of_others()?).saturating_sub(tokens);
        Ok((keys > KEYS_MAX).then(|| format!("the state has {keys} keys")))
    }

    /// A timer of a short-lived type.
    fn waiting_timer(&self) -> Result<Option<String>, Violation> {
        let machine = self.checker.committed_log.machine();
        for key in machine.store().keys(Table::Timers, KeyRange::all()) {
            let number = |at: usize| key.get(at..at + 8)?.try_into().ok().map(u64::from_be_bytes);
            if number(16).is_some_and(is_short_lived) {
                let (deadline, time) = (number(0), machine.applied().time);
                return Ok(Some(format!("a timer of {deadline:?} has not fired at {time:?}")));
            }
        }
        Ok(None)
    }

    /// A record of any primitive type that belongs to a session. No session is open.
    fn owned_by_sessions(&self) -> Result<Option<String>, Violation> {
        for table in [Table::Sessions, Table::Results, Table::Ownership] {
            for pair in self.checker.committed_log.machine().store().scan(table, KeyRange::all()) {
                let (key, _) = pair?;
                // Requests without a session are remembered for a number of commands, not for a time.
                if table != Table::Ownership || !key.starts_with(&[0; 8]) {
                    return Ok(Some(format!("{table:?} still has the key {key:?}")));
                }
            }
        }
        Ok(None)
    }

    /// The number of keys that primitives of other types store. Most of their data never expires.
    fn keys_of_others(&self) -> Result<u64, Violation> {
        let (store, mut keys) = (self.checker.committed_log.machine().store(), 0);
        for key in [Table::Data, Table::Archive, Table::Payloads]
            .into_iter()
            .flat_map(|table| store.keys(table, KeyRange::all()))
        {
            let primitive = key.first_chunk().copied().map(u64::from_be_bytes);
            keys += u64::from(!primitive.is_some_and(is_short_lived));
        }
        Ok(keys)
    }
}

fn is_short_lived(id: u64) -> bool {
    primitives().iter().any(|(kind, known, _)| SHORT_LIVED.contains(kind) && known.get() == id)
}

fn decode<M: prost::Message + Default>(result: Bytes) -> Result<M, Violation> {
    M::decode(result).map_err(|error| Violation::new("replies", error.to_string()))
}
