//! How options of primitives replace others, and how users see them in JSON.

use serde::Serializer;

use crate::primitive::v1::eviction::Policy;
use crate::primitive::v1::options::OfType;
use crate::stream::v1::{self as stream, Retention};

impl OfType {
    /// Turns new options into those to store. They replace the `stored` ones, except for the rate and the maximum age of dead letters
    /// of a queue: a client or a manifest that omits these must not reset them, so only an explicit 0 removes them.
    pub fn complete(&mut self, stored: Option<&Self>) {
        let Self::Queue(new) = self else { return };
        let old = if let Some(Self::Queue(old)) = stored { *old } else { Default::default() };
        let old_period_ms = if new.max_rate == Some(0) { None } else { old.rate_period_ms };
        new.max_rate = new.max_rate.or(old.max_rate).filter(|rate| *rate > 0);
        new.rate_period_ms = new.rate_period_ms.or(old_period_ms).filter(|ms| *ms > 0);
        new.dead_max_age_ms = new.dead_max_age_ms.or(old.dead_max_age_ms).filter(|ms| *ms > 0);
    }

    /// Lets a stream whose messages wait for consumers reject new ones at its limit, unless the options choose otherwise. A stream
    /// that was `stored` with a limit and without a choice keeps discarding, because programs and manifests repeat their options.
    pub fn protect_unread(&mut self, stored: Option<&Self>) {
        let Self::Stream(new) = self else { return };
        let already_discards = matches!(stored, Some(Self::Stream(stored)) if discards_unasked(stored));
        new.reject_new |= discards_unasked(new) && !already_discards;
    }
}

/// Whether a limit would remove messages that wait for consumers, although the options do not ask for that.
fn discards_unasked(options: &stream::Options) -> bool {
    let has_limit = options.max_messages > 0 || options.max_bytes > 0 || options.max_messages_per_subject > 0;
    has_limit && options.retention() != Retention::Limits && !options.reject_new && !options.discard_old
}

impl Policy {
    /// The name that users know.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LeastRecentlyUsed => "least-recently-used",
            Self::LeastFrequentlyUsed => "least-frequently-used",
            Self::Oldest => "oldest",
        }
    }
}

pub(crate) fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Writes the name of an eviction policy instead of its number.
pub(crate) fn policy<S: Serializer>(number: &i32, serializer: S) -> Result<S::Ok, S::Error> {
    match Policy::try_from(*number) {
        Ok(policy) => serializer.serialize_str(policy.name()),
        Err(_) => serializer.serialize_i32(*number),
    }
}
