//! Model of one item with a version and an optional TTL: the state of a value or a map entry.
//!
//! Versions are not known in advance. The response of a write contains its version, which must be greater than that of
//! every earlier write of the item. Without a response, the version is only known to be greater, until a client reads
//! it.

use std::time::Duration;

use bytes::Bytes;
use synod_types::{ErrorCode, Monotonic};

use super::{Answer, ClockBound};

/// A value and its version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Versioned {
    /// The value.
    pub value: Bytes,
    /// The version.
    pub version: u64,
}

/// An action on an item. An expected version of 0 matches anything, except in a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryAction {
    /// Reads the item.
    Get,
    /// Writes the item unconditionally: `set` of a value.
    Set {
        /// The new value.
        value: Bytes,
        /// The TTL, if any.
        ttl: Option<Duration>,
    },
    /// Writes the item if it has the expected version: `put` of a map. At the first feature level, writing an
    /// identical value without a TTL changes nothing if the item has no TTL either.
    Put {
        /// The new value.
        value: Bytes,
        /// The TTL, if any.
        ttl: Option<Duration>,
        /// The expected version.
        expected: u64,
    },
    /// Writes the item if it does not exist.
    Insert {
        /// The new value.
        value: Bytes,
        /// The TTL, if any.
        ttl: Option<Duration>,
    },
    /// Writes the item if it exists.
    Update {
        /// The new value.
        value: Bytes,
        /// The TTL, if any.
        ttl: Option<Duration>,
        /// The expected version.
        expected: u64,
    },
    /// Adds to the number in the item. Keeps its TTL.
    Increment(i64),
    /// Removes the item.
    Remove {
        /// The expected version.
        expected: u64,
    },
    /// Requires that the item has this version, or does not exist if the version is 0. Only in transactions.
    Check {
        /// The expected version.
        expected: u64,
    },
}

/// The result of a successful action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryAnswer {
    /// The item that was read.
    Found(Versioned),
    /// The item was written, or already had this value.
    Written {
        /// The current version.
        version: u64,
        /// The previous item.
        previous: Option<Versioned>,
    },
    /// The sum of an increment, and the new version.
    Counted {
        /// The sum.
        value: i64,
        /// The new version.
        version: u64,
    },
    /// The removed item.
    Removed(Versioned),
    /// The item that was checked, or read in a transaction.
    Checked(Option<Versioned>),
}

impl EntryAction {
    /// Whether this action with this response changes nothing, in any position.
    pub(super) fn is_read_only(&self, answer: Option<&Answer<EntryAnswer>>) -> bool {
        match (self, answer) {
            (Self::Get | Self::Check { .. }, _) | (_, Some(Err(_))) => true,
            (Self::Put { .. }, Some(Ok(EntryAnswer::Written { version, previous }))) => {
                previous.as_ref().is_some_and(|previous| previous.version == *version)
            }
            _ => false,
        }
    }

    const fn ttl(&self) -> Option<Duration> {
        match self {
            Self::Set { ttl, .. }
            | Self::Put { ttl, .. }
            | Self::Insert { ttl, .. }
            | Self::Update { ttl, .. } => *ttl,
            Self::Get | Self::Increment(_) | Self::Remove { .. } | Self::Check { .. } => None,
        }
    }

    /// Whether two actions without a response are interchangeable. With a TTL, the effect also depends on when the
    /// action was sent.
    pub(super) fn is_interchangeable_with(&self, other: &Self) -> bool {
        self == other && self.ttl().is_none()
    }
}

/// What is known about a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Known {
    Exactly(u64),
    AtLeast(u64),
}

impl Known {
    pub(super) const fn can_be(self, version: u64) -> bool {
        match self {
            Self::Exactly(known) => known == version,
            Self::AtLeast(least) => least <= version,
        }
    }

    const fn can_differ_from(self, version: u64) -> bool {
        !matches!(self, Self::Exactly(known) if known == version)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Item {
    value: Bytes,
    version: Known,
    /// The earliest time at which the TTL can expire, if there is one.
    ends: Option<Monotonic>,
}

/// The state of an item, which might not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    item: Option<Item>,
    /// The smallest possible version of the last write. Later versions are greater.
    floor: u64,
}

/// When an action takes effect, as far as the model needs it.
#[derive(Clone, Copy)]
pub(super) struct When {
    pub(super) clock: ClockBound,
    pub(super) invoked_at: Monotonic,
    /// Whether the partition can still have the first feature level.
    pub(super) can_be_first_level: bool,
}

impl Entry {
    /// The entry unchanged, and the entry without its item if its TTL can have expired by `latest`.
    pub(super) fn possible_by(&self, latest: Monotonic) -> impl Iterator<Item = Self> + use<> {
        let expired = self.can_have_expired(latest).then(|| Self { item: None, floor: self.floor });
        std::iter::once(self.clone()).chain(expired)
    }

    pub(super) fn can_have_expired(&self, latest: Monotonic) -> bool {
        self.item.as_ref().and_then(|item| item.ends).is_some_and(|ends| ends <= latest)
    }

    pub(super) const fn is_present(&self) -> bool {
        self.item.is_some()
    }

    /// The entry after its item was removed.
    pub(super) const fn cleared(&self) -> Self {
        Self { item: None, floor: self.floor }
    }

    /// The entry if its item can be this one.
    pub(super) fn showing(&self, shown: &Versioned) -> Option<Self> {
        let item = self.item.as_ref()?;
        if item.value != shown.value || !item.version.can_be(shown.version) {
            return None;
        }
        let item = Item { version: Known::Exactly(shown.version), ..item.clone() };
        Some(Self { item: Some(item), floor: self.floor.max(shown.version) })
    }

    /// The entry if its item can be this one, or if both are absent.
    fn showing_all(&self, shown: Option<&Versioned>) -> Option<Self> {
        match shown {
            Some(shown) => self.showing(shown),
            None => self.item.is_none().then(|| self.clone()),
        }
    }

    /// The entry if its item can have the expected version. 0 matches anything, including no item.
    fn having(&self, expected: u64) -> Option<Self> {
        if expected == 0 {
            return Some(self.clone());
        }
        let item = self.item.as_ref()?;
        let value = item.value.clone();
        self.showing(&Versioned { value, version: expected })
    }

    /// Whether the item can have a different version than expected, or be absent.
    fn can_conflict_with(&self, expected: u64) -> bool {
        expected != 0 && self.item.as_ref().is_none_or(|item| item.version.can_differ_from(expected))
    }

    fn write(&self, action: &EntryAction, value: &Bytes, version: Known, when: When) -> Option<Self> {
        let floor = match version {
            Known::Exactly(version) if version <= self.floor => return None,
            Known::Exactly(version) | Known::AtLeast(version) => version,
        };
        let ends = action.ttl().map(|ttl| when.clock.earliest_end(when.invoked_at, ttl));
        Some(Self { item: Some(Item { value: value.clone(), version, ends }), floor })
    }

    fn write_unknown(&self, action: &EntryAction, value: &Bytes, when: When) -> Option<Self> {
        self.write(action, value, Known::AtLeast(self.floor.saturating_add(1)), when)
    }

    /// The item after an increment; `None` if it is not a number.
    fn incremented(&self, delta: i64, version: Known) -> Option<Self> {
        let number = match &self.item {
            Some(item) => std::str::from_utf8(&item.value).ok()?.parse().ok()?,
            None => 0_i64,
        };
        let floor = match version {
            Known::Exactly(version) if version <= self.floor => return None,
            Known::Exactly(version) | Known::AtLeast(version) => version,
        };
        let value = number.wrapping_add(delta).to_string().into();
        let ends = self.item.as_ref().and_then(|item| item.ends);
        Some(Self { item: Some(Item { value, version, ends }), floor })
    }

    fn has_text(&self, text: &str) -> bool {
        self.item.as_ref().is_some_and(|item| item.value == text.as_bytes())
    }

    /// Whether the item has this value and never expires.
    fn keeps(&self, value: &Bytes) -> bool {
        self.item.as_ref().is_some_and(|item| item.value == *value && item.ends.is_none())
    }

    /// The entry after an action with this response; `None` if the response is impossible.
    pub(super) fn answered(
        &self,
        action: &EntryAction,
        answer: &Answer<EntryAnswer>,
        when: When,
    ) -> Option<Self> {
        match answer {
            Ok(answer) => self.accepted(action, answer, when),
            Err(code) => self.can_reject(action, *code).then(|| self.clone()),
        }
    }

    fn can_reject(&self, action: &EntryAction, code: ErrorCode) -> bool {
        match (action, code) {
            (EntryAction::Put { expected, .. }, ErrorCode::Conflict) => self.can_conflict_with(*expected),
            (EntryAction::Insert { .. }, ErrorCode::AlreadyExists) => self.is_present(),
            (EntryAction::Increment(_), ErrorCode::Invalid) => !self.allows(action),
            (
                EntryAction::Get | EntryAction::Update { .. } | EntryAction::Remove { .. },
                ErrorCode::NotFound,
            ) => !self.is_present(),
            (
                EntryAction::Update { expected, .. } | EntryAction::Remove { expected },
                ErrorCode::Conflict,
            ) => self.is_present() && self.can_conflict_with(*expected),
            (EntryAction::Check { expected: 0 }, ErrorCode::Conflict) => self.is_present(),
            (EntryAction::Check { expected }, ErrorCode::Conflict) => self.can_conflict_with(*expected),
            _ => false,
        }
    }

    fn accepted(&self, action: &EntryAction, answer: &EntryAnswer, when: When) -> Option<Self> {
        match (action, answer) {
            (EntryAction::Get, EntryAnswer::Found(found)) => self.showing(found),
            // In a transaction.
            (EntryAction::Get, EntryAnswer::Checked(found)) => self.showing_all(found.as_ref()),
            (EntryAction::Remove { expected }, EntryAnswer::Removed(removed)) => {
                Some(self.showing(removed)?.having(*expected)?.cleared())
            }
            (EntryAction::Increment(delta), EntryAnswer::Counted { value, version }) => {
                let after = self.incremented(*delta, Known::Exactly(*version))?;
                after.has_text(&value.to_string()).then_some(after)
            }
            (EntryAction::Check { expected: 0 }, EntryAnswer::Checked(None)) => self.showing_all(None),
            (EntryAction::Check { expected }, EntryAnswer::Checked(Some(found))) if *expected != 0 => {
                self.showing(found)?.having(*expected)
            }
            (
                EntryAction::Set { value, .. }
                | EntryAction::Put { value, .. }
                | EntryAction::Insert { value, .. }
                | EntryAction::Update { value, .. },
                EntryAnswer::Written { version, previous },
            ) => self.written(action, value, *version, previous.as_ref(), when),
            _ => None,
        }
    }

    fn written(
        &self,
        action: &EntryAction,
        value: &Bytes,
        version: u64,
        previous: Option<&Versioned>,
        when: When,
    ) -> Option<Self> {
        let before = match action {
            EntryAction::Insert { .. } if self.is_present() || previous.is_some() => return None,
            // An insert does not return a previous item, because there was none.
            EntryAction::Insert { .. } => self.clone(),
            EntryAction::Update { expected, .. } => self.showing(previous?)?.having(*expected)?,
            EntryAction::Put { expected, .. } => self.showing_all(previous)?.having(*expected)?,
            _ => self.showing_all(previous)?,
        };
        let keeps = matches!(action, EntryAction::Put { ttl: None, .. }) && before.keeps(value);
        if keeps && when.can_be_first_level && previous?.version == version {
            return Some(before);
        }
        before.write(action, value, Known::Exactly(version), when)
    }

    /// The entry after a successful action with an unknown response; `None` if the action must have failed.
    pub(super) fn unanswered(&self, action: &EntryAction, when: When) -> Option<Self> {
        if !self.allows(action) {
            return None;
        }
        match action {
            EntryAction::Get | EntryAction::Check { expected: 0 } => Some(self.clone()),
            EntryAction::Check { expected } => self.having(*expected),
            EntryAction::Increment(delta) => {
                self.incremented(*delta, Known::AtLeast(self.floor.saturating_add(1)))
            }
            EntryAction::Remove { expected } => Some(self.having(*expected)?.cleared()),
            EntryAction::Set { value, .. } | EntryAction::Insert { value, .. } => {
                self.write_unknown(action, value, when)
            }
            EntryAction::Update { value, expected, .. } => {
                self.having(*expected)?.write_unknown(action, value, when)
            }
            EntryAction::Put { value, ttl, expected } => {
                let before = self.having(*expected)?;
                if when.can_be_first_level && ttl.is_none() && before.keeps(value) {
                    // The version stays, or grows.
                    return before.write(action, value, Known::AtLeast(before.floor), when);
                }
                before.write_unknown(action, value, when)
            }
        }
    }

    /// Whether an action can succeed.
    pub(super) fn allows(&self, action: &EntryAction) -> bool {
        match action {
            EntryAction::Get | EntryAction::Set { .. } => true,
            EntryAction::Increment(delta) => self.incremented(*delta, Known::AtLeast(0)).is_some(),
            EntryAction::Put { expected, .. } => self.having(*expected).is_some(),
            EntryAction::Insert { .. } | EntryAction::Check { expected: 0 } => !self.is_present(),
            EntryAction::Update { expected, .. } | EntryAction::Remove { expected } => {
                self.is_present() && self.having(*expected).is_some()
            }
            EntryAction::Check { expected } => self.having(*expected).is_some(),
        }
    }
}
