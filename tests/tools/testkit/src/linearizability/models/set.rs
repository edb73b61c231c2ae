//! Model of the set.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_types::Monotonic;

use super::{Answer, ClockBound, ItemKey, Shard};
use crate::linearizability::model::{Call, Model, Scope};

/// An action on a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds an element. Replaces the TTL of an existing element.
    Add {
        /// The element.
        element: String,
        /// The TTL, if any.
        ttl: Option<Duration>,
    },
    /// Removes an element, if it exists.
    Remove(String),
    /// Returns whether an element exists.
    Contains(String),
    /// Counts the elements.
    Len,
    /// Removes all elements.
    Clear,
    /// Lists the elements with this prefix.
    List(String),
}

/// An action on the part of a set that belongs to one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The shard.
    pub shard: Shard,
    /// The action.
    pub action: Action,
}

/// The response of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Whether the element was added, was removed, or exists.
    Is(bool),
    /// Number of elements, or of removed elements.
    Count(u64),
    /// The elements, in order.
    Listed(Vec<String>),
}

/// The elements, each with the earliest time at which its TTL can expire.
pub type Elements = BTreeMap<String, Option<Monotonic>>;

/// The model.
#[derive(Clone, Copy, Debug, Default)]
pub struct SetModel {
    /// The accuracy of the clock that measures TTLs.
    pub clock: ClockBound,
}

impl Model for SetModel {
    type Input = Input;
    type Output = Answer<Output>;
    type State = Elements;
    type Key = ItemKey;

    fn scope(&self, input: &Input) -> Scope<ItemKey> {
        match &input.action {
            Action::Add { element, .. } | Action::Remove(element) | Action::Contains(element) => {
                Scope::One(input.shard.item(element))
            }
            Action::Len | Action::Clear | Action::List(_) => input.shard.all_keys(),
        }
    }

    fn initial(&self, _: &[ItemKey]) -> Elements {
        Elements::new()
    }

    fn step(&self, state: &Elements, call: Call<'_, Input, Answer<Output>>, next: &mut Vec<Elements>) {
        match &call.input.action {
            Action::Add { element, .. } | Action::Remove(element) | Action::Contains(element) => {
                let mut after = |state: &Elements| next.extend(self.one(state, element, call));
                after(state);
                if can_have_expired(state, element, call.latest) {
                    after(&without(state, element));
                }
            }
            Action::Len => next.extend(counted(state, call).then(|| state.clone())),
            Action::Clear => next.extend(counted(state, call).then(Elements::new)),
            Action::List(prefix) => next.extend(listed(state, prefix, call)),
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Answer<Output>>) -> bool {
        let reads = matches!(input.action, Action::Contains(_) | Action::Len | Action::List(_));
        let keeps = matches!(input.action, Action::Remove(_)) && output == Some(&Ok(Output::Is(false)));
        reads || keeps || matches!(output, Some(Err(_)))
    }

    fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
        one.action == other.action && !matches!(one.action, Action::Add { ttl: Some(_), .. })
    }
}

impl SetModel {
    /// The elements after an action on one element; `None` if the response is impossible.
    fn one(
        &self,
        state: &Elements,
        element: &str,
        call: Call<'_, Input, Answer<Output>>,
    ) -> Option<Elements> {
        let present = state.contains_key(element);
        let (after, is) = match &call.input.action {
            Action::Add { ttl, .. } => {
                let ends = ttl.map(|ttl| self.clock.earliest_end(call.invoked_at, ttl));
                let mut after = state.clone();
                after.insert(element.to_owned(), ends);
                (after, !present)
            }
            Action::Remove(_) if present => (without(state, element), true),
            Action::Remove(_) => (state.clone(), false),
            _ => (state.clone(), present),
        };
        call.output.is_none_or(|output| *output == Ok(Output::Is(is))).then_some(after)
    }
}

fn without(state: &Elements, element: &str) -> Elements {
    let mut after = state.clone();
    after.remove(element);
    after
}

fn can_have_expired(state: &Elements, element: &str, latest: Monotonic) -> bool {
    state.get(element).copied().flatten().is_some_and(|ends| ends <= latest)
}

/// Whether the set can have this many elements.
fn counted(state: &Elements, call: Call<'_, Input, Answer<Output>>) -> bool {
    let most = state.len() as u64;
    let ended = state.keys().filter(|element| can_have_expired(state, element, call.latest)).count() as u64;
    match call.output {
        None => true,
        Some(Ok(Output::Count(count))) => (most - ended..=most).contains(count),
        Some(_) => false,
    }
}

fn listed(state: &Elements, prefix: &str, call: Call<'_, Input, Answer<Output>>) -> Option<Elements> {
    let Some(Ok(Output::Listed(elements))) = call.output else { return None };
    let shown: BTreeSet<_> = elements.iter().collect();
    let in_order = shown.iter().copied().eq(elements);
    let known = shown.iter().all(|element| element.starts_with(prefix) && state.contains_key(*element));
    let mut missing = state.keys().filter(|element| element.starts_with(prefix) && !shown.contains(element));
    if !in_order || !known || !missing.all(|element| can_have_expired(state, element, call.latest)) {
        return None;
    }
    let stays = |element: &String| !element.starts_with(prefix) || shown.contains(element);
    Some(
        state
            .iter()
            .filter(|(element, _)| stays(element))
            .map(|(element, ends)| (element.clone(), *ends))
            .collect(),
    )
}
