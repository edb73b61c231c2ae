//! Converts the state of `cd5f0c6` into that of feature level 1.
//!
//! - Every primitive gets its current ID. Counters and items keep their bytes, so also their versions and deadlines.
//! - The index continues, so versions, fencing tokens and election terms continue to rise.
//! - Every session ends, because its results are gone. Its client might still use a lock or a leadership until the session
//!   timeout has passed. So these go to a *successor*: a new session with the same timeout, which no client keeps alive.
//! - Waiting lock requests and candidates are removed.
//! - The history restarts beyond all earlier positions, so a watch that resumes must read the state again.

use std::collections::BTreeMap;

use prost::Message as _;
use synod_proto::log::v1::SessionRecord;
use synod_storage::state::{Blob, Fault, KeyRange, Table};
use synod_types::{FeatureLevel, Position, PrimitiveId, PrimitiveKind};

use super::messages::{Description, ElectionHeader, Holder, LockHeader, NewHolder, Request, Share, State};
use super::records::{
    FORMAT, HEADER, HOLDER, REQUEST, decode_description, name_key, split_number, split_timer, tagged,
    unreadable,
};
use super::replay::kind_of;
use crate::machine::meta::{decode, encode};
use crate::machine::results::Results;
use crate::machine::sessions::OpenSessions;
use crate::machine::{History, Machine};

// The limits that `cd5f0c6` lacks. The operator sets those of the spec afterwards.
const SESSION_RESULT_BYTES: u64 = 16 << 20;
const STATE_BYTES: u64 = 2_048 << 20;
const OBJECT_BYTES: u64 = 1_280 << 20;

/// The rate of changes that `cd5f0c6` assumes as the maximum, per millisecond.
const CHANGES_PER_MS: u64 = 1 << 10;

/// The new ID and the type of each primitive, by its old ID.
type Primitives = BTreeMap<u64, (u64, PrimitiveKind)>;

/// The old sessions, and the successors that were opened so far.
struct Sessions {
    old: BTreeMap<u64, SessionRecord>,
    successors: BTreeMap<u64, u64>,
}

impl Machine {
    /// Converts the whole state. Each table is emptied before it is written, so old and new IDs never meet.
    pub(super) fn convert(&mut self) -> Result<(), Fault> {
        // A timer can have granted a lock with the next index as its fencing token.
        self.context.applied.index = self.context.applied.index.next();
        self.delete_range(Table::Results, KeyRange::all())?;
        self.delete_range(Table::Ownership, KeyRange::all())?;
        let mut sessions = Sessions { old: BTreeMap::new(), successors: BTreeMap::new() };
        for (key, value) in self.take(Table::Sessions)? {
            sessions.old.insert(split_number(&key)?.0, decode(&value, "session")?);
        }
        let primitives = self.convert_registry()?;
        self.convert_timers(&primitives)?;
        self.convert_data(&primitives, &mut sessions)?;

        let (configuration, applied) = (&mut self.context.configuration, &mut self.context.applied);
        configuration.feature_level = FeatureLevel(1);
        configuration.limits.session_result_bytes = SESSION_RESULT_BYTES;
        configuration.limits.state_bytes = STATE_BYTES;
        configuration.limits.object_bytes = OBJECT_BYTES;
        configuration.save(&mut *self.store)?;
        // Index and position started from the same number, and skipped the same gaps.
        let age_ms =
            applied.time.get().saturating_sub(configuration.bootstrapped_at.get()).saturating_add(1_000);
        applied.position =
            Position(applied.index.get().saturating_add(age_ms.saturating_mul(CHANGES_PER_MS)));
        self.history = History::after(applied.position);
        self.open_sessions = OpenSessions::of(&*self.store)?;
        self.results = Results::default();
        Ok(())
    }

    /// Empties a table, and returns its pairs.
    fn take(&mut self, table: Table) -> Result<Vec<(Blob, Blob)>, Fault> {
        let pairs: Vec<_> = self.store.scan(table, KeyRange::all()).collect::<Result<_, _>>()?;
        pairs.iter().try_for_each(|(key, _)| self.store.delete(table, key).map(drop))?;
        Ok(pairs)
    }

    fn convert_registry(&mut self) -> Result<Primitives, Fault> {
        let mut primitives = Primitives::new();
        for (_, value) in self.take(Table::Registry)?.into_iter().filter(|(key, _)| key.starts_with(b"i")) {
            let old = decode_description(&value)?;
            let kind = kind_of(old.kind).ok_or_else(|| unreadable("primitive type"))?;
            let id = PrimitiveId::of(&old.application, kind, &old.name).get();
            primitives.insert(old.primitive, (id, kind));
            let by_name = name_key(&old.application, &old.name);
            self.store.put(Table::Registry, &by_name, &tagged(FORMAT, &id.to_be_bytes()))?;
            // The third byte says that the primitive is no cache.
            let new = Description { primitive: id, ..old };
            let stored = [&[FORMAT, kind as u8, 0][..], &new.encode_to_vec()].concat();
            if self.store.put(Table::Registry, &tagged(b'i', &id.to_be_bytes()), &stored)? {
                return Err(Fault::new(format!(
                    "cannot migrate {kind} \"{}\": another {kind} has the same ID",
                    new.name
                )));
            }
        }
        Ok(primitives)
    }

    /// Keeps the timers of TTLs and lock delays. Leases get new timers together with their holders.
    fn convert_timers(&mut self, primitives: &Primitives) -> Result<(), Fault> {
        for (key, _) in self.take(Table::Timers)? {
            let (timer, old_id, subkey) = split_timer(&key)?;
            if let Some(&(id, kind)) = primitives.get(&old_id)
                && (kind != PrimitiveKind::Lock || subkey == b"d")
            {
                self.records(id, 0).set_timer(timer, subkey)?;
            }
        }
        Ok(())
    }

    fn convert_data(&mut self, primitives: &Primitives, sessions: &mut Sessions) -> Result<(), Fault> {
        // The header of a lock precedes its holders.
        let mut reading = false;
        for (key, value) in self.take(Table::Data)? {
            let (old_id, rest) = split_number(&key)?;
            let (&record, subkey) = rest.split_first().ok_or_else(|| unreadable("key"))?;
            // Only the term of a deleted election has no primitive. New terms are indexes, which are greater.
            let Some(&(id, kind)) = primitives.get(&old_id) else { continue };
            match (kind, record) {
                (PrimitiveKind::Lock, HEADER) => {
                    let header = LockHeader { waiters: 0, ..decode(&value, "lock")? };
                    reading = header.reading;
                    if header.holders > 0 || header.delay.is_some() {
                        self.records(id, 0).write(HEADER, b"", &header)?;
                    }
                }
                (PrimitiveKind::Lock, HOLDER) => {
                    let mut holder: Holder = decode(&value, "lock holder")?;
                    holder.session = self.successor(sessions, holder.session)?;
                    self.convert_holder(id, split_number(subkey)?.0, holder, reading)?;
                }
                (PrimitiveKind::Election, HEADER) => {
                    let mut header: ElectionHeader = decode(&value, "election")?;
                    let Some(leader) = &mut header.leader else { continue };
                    leader.session = self.successor(sessions, leader.session)?;
                    self.records(id, 0).own(leader.session, &leader.id)?;
                    self.records(id, 0).write(HEADER, b"", &header)?;
                }
                (PrimitiveKind::Lock | PrimitiveKind::Election, _) => {}
                _ => self.records(id, 0).put(record, subkey, &value)?,
            }
        }
        Ok(())
    }

    fn convert_holder(&mut self, lock: u64, fence: u64, holder: Holder, reading: bool) -> Result<(), Fault> {
        let Holder { request_ids, session, lease, metadata, delay_ms } = holder;
        let (mut records, mut shares) = (self.records(lock, 0), Vec::new());
        for request_id in request_ids {
            records.own(session, &request_id)?;
            records.write(REQUEST, request_id.as_bytes(), &Request { state: Some(State::Held(fence)) })?;
            if let Some(lease) = lease {
                records.set_timer(lease.timer(), &tagged(b'l', request_id.as_bytes()))?;
            }
            shares.push(Share { request_id, reading, lease, metadata: metadata.clone(), delay_ms });
        }
        records.write(HOLDER, &fence.to_be_bytes(), &NewHolder { shares, session })
    }

    /// The successor of an old session, which the first call opens. 0 stands for no session.
    fn successor(&mut self, sessions: &mut Sessions, old: u64) -> Result<u64, Fault> {
        if let Some(record) = sessions.old.remove(&old) {
            self.context.applied.index = self.context.applied.index.next();
            let successor = self.context.applied.index.get();
            let stored = encode(&SessionRecord { floor: 0, ..record });
            self.store.put(Table::Sessions, &successor.to_be_bytes(), &stored)?;
            sessions.successors.insert(old, successor);
        }
        match sessions.successors.get(&old) {
            Some(successor) => Ok(*successor),
            None if old == 0 => Ok(0),
            None => Err(unreadable("session of a lock holder or leader")),
        }
    }
}
