//! A hash is a map of maps that are not empty. Keys and fields expire only after their TTL.

use std::collections::BTreeMap;

use synod_proto::hash::v1::event::Event as HashEvent;
use synod_proto::hash::v1::{self as wire, Field};
use synod_proto::primitive::v1::{Eviction, LenResponse};

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, require, same};
use crate::sim::kinds::Profile;

/// Hashes are caches with fewer entries than keys.
pub(in crate::sim) fn profile() -> Profile {
    let eviction = Some(Eviction { max_entries: 2, ..Eviction::default() });
    checked_by::<Hash>().with_options(OfType::Hash(wire::Options { eviction }))
}

#[derive(Default)]
struct Hash(BTreeMap<String, Key>);

#[derive(Default)]
struct Key {
    /// The fields and their deadlines.
    fields: BTreeMap<String, (Field, Option<u64>)>,
    deadline_ms: Option<u64>,
}

impl Key {
    fn set(&mut self, set: wire::SetRequest, done: &Done) -> Verdict {
        for field in &set.fields {
            let version = self.fields.get(&field.name).map_or(0, |(found, _)| found.version);
            require(!set.if_absent || version == 0, "existing field replaced")?;
            require([0, version].contains(&set.expected_version), "outdated version accepted")?;
        }
        self.deadline_ms = done.deadline(set.key_ttl_ms).or(self.deadline_ms);
        let (before, version) = (self.fields.len(), done.index);
        for field in set.fields {
            self.fields.insert(field.name.clone(), (Field { version, ..field }, done.deadline(set.ttl_ms)));
        }
        done.returns(wire::SetResponse { added: (self.fields.len() - before) as u64, version })
    }

    fn increment(&mut self, name: String, delta: i64, done: &Done) -> Verdict {
        let zero = Field { name: name.clone(), value: "0".into(), version: 0 };
        let (field, _) = self.fields.entry(name).or_insert((zero, None));
        let number: i64 = String::from_utf8_lossy(&field.value).parse().map_err(|_| "not a number")?;
        let value = number.checked_add(delta).ok_or("overflow accepted")?;
        (field.value, field.version) = (value.to_string().into(), done.index);
        done.returns(wire::IncrementResponse { value, version: done.index })
    }
}

impl Hash {
    fn change(&mut self, key: String, change: impl FnOnce(&mut Key) -> Verdict) -> Verdict {
        change(self.0.entry(key).or_default())?;
        self.0.retain(|_, key| !key.fields.is_empty());
        Ok(())
    }
}

impl Model for Hash {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::HashSet(set) => self.change(set.key.clone(), |key| key.set(set, done)),
            Write::HashIncrement(add) => self.change(add.key, |key| key.increment(add.name, add.delta, done)),
            Write::HashRemove(remove) => self.change(remove.key, |key| {
                for name in &remove.names {
                    let version = key.fields.get(name).map_or(0, |(found, _)| found.version);
                    require([0, version].contains(&remove.expected_version), "outdated version accepted")?;
                }
                let removed = remove.names.iter().filter_map(|name| key.fields.remove(name)).count() as u64;
                done.returns(wire::RemoveResponse { removed })
            }),
            Write::HashExpire(expire) => self.change(expire.key, |key| {
                key.deadline_ms = done.deadline(expire.ttl_ms);
                require(!key.fields.is_empty(), "missing key accepted")
            }),
            Write::HashDelete(delete) => {
                let removed = self.0.remove(&delete.key).unwrap_or_default().fields.len() as u64;
                done.returns(wire::DeleteResponse { removed })
            }
            Write::HashClear(_) => {
                done.returns(wire::ClearResponse { removed: std::mem::take(&mut self.0).len() as u64 })
            }
            _ => Ok(()),
        }
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        let Event::Hash(wire::Event { key, event: Some(event) }) = event else { return Ok(()) };
        match event {
            HashEvent::Deleted(deleted) if deleted.evicted => {
                require(self.0.remove(key).is_some(), "missing key evicted")
            }
            HashEvent::Deleted(deleted) if deleted.expired => {
                check_due(self.0.remove(key).and_then(|key| key.deadline_ms), now_ms)
            }
            HashEvent::Removed(removed) if removed.expired => self.change(key.clone(), |key| {
                let mut fields = removed.names.iter().map(|name| key.fields.remove(name));
                fields.try_for_each(|field| check_due(field.and_then(|(_, deadline)| deadline), now_ms))
            }),
            _ => Ok(()),
        }
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        for (key, Key { fields, .. }) in &self.0 {
            let query = Read::HashFields(wire::FieldsRequest { key: key.clone(), ..Default::default() });
            let expected = fields.values().map(|(field, _)| field.clone()).collect();
            same(key, state.read::<wire::FieldsResponse>(query)?.fields, expected)?;
        }
        same("keys", state.read::<LenResponse>(Read::HashLen(Default::default()))?.keys, self.0.len() as u64)
    }
}
