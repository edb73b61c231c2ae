//! Model of the map: one item for each key, and operations on several keys.
//!
//! A transaction joins the keys that it names, also those of other partitions. A clear, a listing or a length joins all
//! keys of its shard, which is far more expensive to check.

use std::collections::{BTreeMap, BTreeSet};

use synod_types::{ErrorCode, Monotonic, PartitionId};

use super::entry::{Entry, When};
use super::{Answer, ClockBound, EntryAction, EntryAnswer, ItemKey, Shard, Versioned};
use crate::linearizability::model::{Call, Model, Scope};

/// An action on a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// An action on one key: get, put, insert, update or remove.
    One(String, EntryAction),
    /// A transaction of get, put, insert, update, remove and check.
    Transact(Vec<(String, EntryAction)>),
    /// A transaction over several partitions, with the partition of each part.
    TransactOver(Vec<PartitionId>, Vec<(String, EntryAction)>),
    /// Counts the entries.
    Len,
    /// Removes all entries.
    Clear,
    /// Lists the entries whose keys have this prefix.
    List(String),
}

/// An action on the part of a map that belongs to one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The shard.
    pub shard: Shard,
    /// The action.
    pub action: Action,
}

/// The result of a successful action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The result for one key.
    One(EntryAnswer),
    /// The results of a transaction, in the order of the request.
    Transacted(Vec<EntryAnswer>),
    /// Number of entries, or of removed entries.
    Count(u64),
    /// The entries, ordered by key.
    Listed(Vec<(String, Versioned)>),
}

/// The state of the keys in one partition of the history. Keys that were never written are absent.
pub type Entries = BTreeMap<String, Entry>;

/// The model.
#[derive(Clone, Copy, Debug, Default)]
pub struct MapModel {
    /// The accuracy of the clock that measures TTLs.
    pub clock: ClockBound,
    /// Whether a partition can have the first feature level, at which a put of an identical value changes nothing.
    pub can_be_first_level: bool,
}

impl Model for MapModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = Entries;
    type Key = ItemKey;

    fn scope(&self, input: &Input) -> Scope<ItemKey> {
        match &input.action {
            Action::One(key, _) => Scope::One(input.shard.item(key)),
            Action::Transact(parts) => {
                Scope::Several(parts.iter().map(|(key, _)| input.shard.item(key)).collect())
            }
            Action::TransactOver(partitions, parts) => {
                let of = |partition| Shard { partition, ..input.shard };
                let keys = partitions.iter().zip(parts);
                Scope::Several(keys.map(|(partition, (key, _))| of(*partition).item(key)).collect())
            }
            Action::Len | Action::Clear | Action::List(_) => input.shard.all_keys(),
        }
    }

    fn initial(&self, _: &[ItemKey]) -> Entries {
        Entries::new()
    }

    fn step(&self, state: &Entries, call: Call<'_, Input, Answer<Output>>, next: &mut Vec<Entries>) {
        let when = When {
            clock: self.clock,
            invoked_at: call.invoked_at,
            can_be_first_level: self.can_be_first_level,
        };
        match &call.input.action {
            Action::One(key, action) => next.extend(one(state, key, action, call, when)),
            Action::Transact(parts) | Action::TransactOver(_, parts) => {
                let partitions = match &call.input.action {
                    Action::TransactOver(partitions, _) => partitions.as_slice(),
                    _ => &[],
                };
                let keys: BTreeSet<_> = parts.iter().map(|(key, _)| key.as_str()).collect();
                for before in possible_by(state, keys, call.latest) {
                    next.extend(transact(&before, parts, partitions, call.output, when));
                }
            }
            Action::Len => next.extend(counted(state, call.output, call.latest).then(|| state.clone())),
            Action::Clear if counted(state, call.output, call.latest) => {
                next.push(state.iter().map(|(key, entry)| (key.clone(), entry.cleared())).collect());
            }
            Action::Clear => {}
            Action::List(prefix) => next.extend(listed(state, prefix, call)),
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        match (&input.action, output) {
            (Action::Len | Action::List(_), _) | (_, Some(Err(_))) => true,
            (Action::One(_, action), Some(Ok(Output::One(answer)))) => {
                action.is_read_only(Some(&Ok(answer.clone())))
            }
            (Action::One(_, action), None) => action.is_read_only(None),
            (Action::Transact(parts) | Action::TransactOver(_, parts), None) => {
                parts.iter().all(|(_, action)| action.is_read_only(None))
            }
            _ => false,
        }
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        match (&one.action, &other.action) {
            (Action::One(key, action), Action::One(other_key, other)) => {
                key == other_key && action.is_interchangeable_with(other)
            }
            (Action::Clear, Action::Clear) => true,
            (Action::Transact(parts), Action::Transact(others))
            | (Action::TransactOver(_, parts), Action::TransactOver(_, others)) => {
                parts.len() == others.len()
                    && parts
                        .iter()
                        .zip(others)
                        .all(|(one, other)| one.0 == other.0 && one.1.is_interchangeable_with(&other.1))
            }
            _ => false,
        }
    }
}

fn entry(state: &Entries, key: &str) -> Entry {
    state.get(key).cloned().unwrap_or_default()
}

fn with(state: &Entries, key: &str, entry: Entry) -> Entries {
    let mut state = state.clone();
    // Keys that were never written stay absent, so that equal states compare equal.
    if entry != Entry::default() || state.contains_key(key) {
        state.insert(key.to_owned(), entry);
    }
    state
}

fn one(
    state: &Entries,
    key: &str,
    action: &EntryAction,
    call: Call<'_, Input, Answer<Output>>,
    when: When,
) -> Vec<Entries> {
    let answer = match call.output {
        None => None,
        Some(Ok(Output::One(answer))) => Some(Ok(answer.clone())),
        Some(Err(code)) => Some(Err(*code)),
        Some(Ok(_)) => return Vec::new(),
    };
    let after = entry(state, key).possible_by(call.latest).filter_map(|entry| match &answer {
        Some(answer) => entry.answered(action, answer, when),
        None => entry.unanswered(action, when),
    });
    after.map(|entry| with(state, key, entry)).collect()
}

/// The state unchanged, and all variants in which some of these keys have expired by `latest`.
fn possible_by(state: &Entries, keys: BTreeSet<&str>, latest: Monotonic) -> Vec<Entries> {
    let ended =
        keys.into_iter().filter(|key| state.get(*key).is_some_and(|entry| entry.can_have_expired(latest)));
    let mut states = vec![state.clone()];
    for key in ended {
        let expired: Vec<_> =
            states.iter().map(|state| with(state, key, entry(state, key).cleared())).collect();
        states.extend(expired);
    }
    states
}

/// Evaluates every operation against the state before the transaction, as the map does.
fn transact(
    before: &Entries,
    parts: &[(String, EntryAction)],
    partitions: &[PartitionId],
    output: Option<&Answer<Output>>,
    when: When,
) -> Option<Entries> {
    match output {
        Some(Ok(Output::Transacted(answers))) => transacted(before, parts, partitions, answers, when),
        Some(Err(code)) => can_reject(before, parts, *code, when).then(|| before.clone()),
        Some(Ok(_)) => None,
        None => {
            let mut after = before.clone();
            let mut used = BTreeSet::new();
            for (key, action) in parts {
                let written = entry(before, key).unanswered(action, when)?;
                if !used.insert(key) {
                    return None;
                }
                after = with(&after, key, written);
            }
            Some(after)
        }
    }
}

fn transacted(
    before: &Entries,
    parts: &[(String, EntryAction)],
    partitions: &[PartitionId],
    answers: &[EntryAnswer],
    when: When,
) -> Option<Entries> {
    if parts.len() != answers.len() {
        return None;
    }
    let mut after = before.clone();
    let (mut used, mut written) = (BTreeSet::new(), BTreeMap::new());
    for (position, ((key, action), answer)) in parts.iter().zip(answers).enumerate() {
        let answer = Ok(answer.clone());
        let entry = entry(before, key).answered(action, &answer, when)?;
        if !used.insert(key) {
            return None;
        }
        // All writes on one partition have the same version.
        if let Ok(EntryAnswer::Written { version, .. }) = &answer
            && !action.is_read_only(Some(&answer))
            && *written.entry(partitions.get(position)).or_insert(*version) != *version
        {
            return None;
        }
        after = with(&after, key, entry);
    }
    Some(after)
}

/// The first rejected operation determines the error. An operation on a key that was already used is rejected with
/// `Conflict`.
fn can_reject(before: &Entries, parts: &[(String, EntryAction)], code: ErrorCode, when: When) -> bool {
    let mut used = BTreeSet::new();
    for (key, action) in parts {
        let found = entry(before, key);
        if found.answered(action, &Err(code), when).is_some() {
            return true;
        }
        if !found.allows(action) {
            return false;
        }
        if !used.insert(key) {
            return code == ErrorCode::Conflict;
        }
    }
    false
}

/// Whether the map can have this many entries.
fn counted(state: &Entries, output: Option<&Answer<Output>>, latest: Monotonic) -> bool {
    let most = state.values().filter(|entry| entry.is_present()).count() as u64;
    let ended = state.values().filter(|entry| entry.can_have_expired(latest)).count() as u64;
    match output {
        None => true,
        Some(Ok(Output::Count(count))) => (most - ended..=most).contains(count),
        Some(_) => false,
    }
}

fn listed(state: &Entries, prefix: &str, call: Call<'_, Input, Answer<Output>>) -> Option<Entries> {
    let Some(Ok(Output::Listed(entries))) = call.output else { return None };
    let shown: BTreeMap<_, _> = entries.iter().map(|(key, shown)| (key.as_str(), shown)).collect();
    let in_order = shown.keys().copied().eq(entries.iter().map(|(key, _)| key.as_str()));
    let known = shown.keys().all(|key| key.starts_with(prefix) && state.contains_key(*key));
    if !in_order || !known {
        return None;
    }
    let mut after = state.clone();
    for (key, entry) in state.iter().filter(|(key, _)| key.starts_with(prefix)) {
        let entry = match shown.get(key.as_str()) {
            Some(shown) => entry.showing(shown)?,
            None if entry.is_present() && !entry.can_have_expired(call.latest) => return None,
            None => entry.cleared(),
        };
        after.insert(key.clone(), entry);
    }
    Some(after)
}
