//! A multimap is a map of sets that are not empty.

use std::collections::{BTreeMap, BTreeSet};

use synod_proto::multimap::v1::{
    AddResponse, ClearResponse, GetRequest, GetResponse, RemoveResponse, ReplaceResponse, event,
};
use synod_proto::primitive::v1::LenResponse;

use super::{Done, Event, Model, OfType, Read, State, Verdict, Write, check_due, checked_by, same};
use crate::sim::kinds::{Profile, collection};

pub(in crate::sim) fn profile() -> Profile {
    checked_by::<MultiMap>().with_versions().with_options(OfType::Multimap(collection(3)))
}

#[derive(Default)]
struct MultiMap(BTreeMap<String, Key>);

#[derive(Default)]
struct Key {
    values: BTreeSet<String>,
    version: u64,
    deadline_ms: Option<u64>,
}

impl Key {
    /// Sets the values, and returns how many there were before.
    fn replace(&mut self, values: BTreeSet<String>, done: &Done) -> Verdict<u64> {
        let before = self.values.len() as u64;
        done.check_growth(before, values.len() as u64)?;
        let deadline_ms = if before == 0 { done.default_deadline() } else { self.deadline_ms };
        *self = Self { version: if values.is_empty() { 0 } else { done.index }, values, deadline_ms };
        Ok(before)
    }

    /// Sets a superset or subset of the values, and returns the size of the difference.
    fn change(&mut self, values: BTreeSet<String>, done: &Done) -> Verdict<u64> {
        let difference = values.len().abs_diff(self.values.len()) as u64;
        if difference > 0 {
            self.replace(values, done)?;
        }
        Ok(difference)
    }
}

impl MultiMap {
    fn keys(&self) -> u64 {
        self.0.values().filter(|key| !key.values.is_empty()).count() as u64
    }
}

impl Model for MultiMap {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::MultimapAdd(add) => {
                let key = self.0.entry(add.key).or_default();
                let added = key.change(&key.values | &BTreeSet::from_iter(add.values), done)?;
                done.returns(AddResponse { added })
            }
            Write::MultimapRemove(remove) => {
                let key = self.0.entry(remove.key).or_default();
                let removed = key.change(&key.values - &BTreeSet::from_iter(remove.values), done)?;
                done.returns(RemoveResponse { removed })
            }
            Write::MultimapReplace(replace) => {
                let key = self.0.entry(replace.key).or_default();
                done.returns(ReplaceResponse {
                    replaced: key.replace(BTreeSet::from_iter(replace.values), done)?,
                })
            }
            Write::MultimapExpire(expire) => {
                self.0.entry(expire.key).or_default().deadline_ms = done.deadline(expire.ttl_ms);
                Ok(())
            }
            Write::MultimapClear(_) => done.returns(ClearResponse { removed: std::mem::take(self).keys() }),
            _ => Ok(()),
        }
    }

    fn version_of(&self, key: &str) -> Option<u64> {
        Some(self.0.get(key).map_or(0, |key| key.version))
    }

    fn renew_version(&mut self, key: &str, version: u64) {
        self.0.entry(key.to_owned()).or_default().version = version;
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        if let Event::Multimap(change) = event
            && matches!(&change.event, Some(event::Event::Replaced(new)) if new.values.is_empty())
            && let Some(key) = self.0.get_mut(&change.key).filter(|key| !key.values.is_empty())
        {
            check_due(std::mem::take(key).deadline_ms, now_ms)?;
        }
        Ok(())
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        for (key, Key { values, version, .. }) in &self.0 {
            same("version", state.version(Read::MultimapVersion, key)?, *version)?;
            let get = Read::MultimapGet(GetRequest { key: key.clone(), ..Default::default() });
            same(key, state.read::<GetResponse>(get)?.values, values.iter().cloned().collect())?;
        }
        same("keys", state.read::<LenResponse>(Read::MultimapLen(Default::default()))?.keys, self.keys())
    }
}
