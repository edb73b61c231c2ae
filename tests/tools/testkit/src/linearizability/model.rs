//! The sequential specification of an object.

use std::fmt::Debug;
use std::hash::Hash;

use synod_types::Monotonic;

/// A sequential object: the only knowledge that the search has about the object it checks.
///
/// A model is a pure function: the same arguments give the same result. It can be lenient where the answer is unknown,
/// but must never reject behavior that the real object can show.
pub trait Model {
    /// The request of an operation.
    type Input: Debug;
    /// The response of an operation, including errors returned by the object.
    type Output: Debug;
    /// The state of one partition of the object.
    type State: Clone + Eq + Hash + Debug;
    /// The key by which operations are partitioned. Ranges of keys use its order.
    type Key: Ord + Clone + Debug;

    /// The keys that an operation reads or writes. Operations that share a key, directly or indirectly, are checked
    /// together; all others are checked separately.
    fn scope(&self, input: &Self::Input) -> Scope<Self::Key>;

    /// The state of the partition with these keys at the beginning of the history.
    fn initial(&self, keys: &[Self::Key]) -> Self::State;

    /// Adds every possible state after the operation took effect in `state` with the response of the call, the most
    /// likely state first. Adds none if the response is impossible. If the outcome is unknown, any response is allowed.
    fn step(
        &self,
        state: &Self::State,
        call: Call<'_, Self::Input, Self::Output>,
        next: &mut Vec<Self::State>,
    );

    /// Whether an operation with this response (`None` for any response) never has an effect that other operations can
    /// see, in any state. The search then linearizes the operation in the first state that allows it and remains
    /// unchanged, without trying later ones.
    ///
    /// Formally: if a step of the operation leads from state A to state B, everything that is possible from B must also
    /// be possible from A.
    fn is_read_only(&self, _input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        false
    }

    /// Whether two operations with unknown outcomes are interchangeable: in the same position both lead to the same
    /// states. Without this check, `n` of them on one key cost up to 2ⁿ configurations instead of `n`.
    fn are_interchangeable(&self, _one: &Self::Input, _other: &Self::Input) -> bool {
        false
    }

    /// The fingerprint of a state, if the model has fingerprints. They speed up the search if responses reveal much of
    /// the state: the search can then detect operations that need a state which can no longer be reached.
    fn fingerprint(&self, _state: &Self::State) -> Option<u64> {
        None
    }

    /// The fingerprint that an operation with this response requires. States with other fingerprints reject the
    /// operation.
    fn required_fingerprint(&self, _input: &Self::Input, _output: &Self::Output) -> Option<u64> {
        None
    }

    /// How an operation changes the fingerprint of the state. [`FingerprintChange::Any`] is always correct.
    fn resulting_fingerprint(
        &self,
        _input: &Self::Input,
        _output: Option<&Self::Output>,
    ) -> FingerprintChange {
        FingerprintChange::Any
    }
}

/// How an operation changes the fingerprint of the state in which it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FingerprintChange {
    /// The fingerprint does not change.
    Unchanged,
    /// The fingerprint becomes this one, or does not change.
    To(u64),
    /// The fingerprint can become any value.
    Any,
}

/// The keys that an operation accesses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope<K> {
    /// One key.
    One(K),
    /// All of these keys, possibly none.
    Several(Vec<K>),
    /// All keys in a half-open range.
    Range {
        /// The first key.
        from: K,
        /// The first key after the range; `None` if the range has no end.
        to: Option<K>,
    },
}

/// An operation that is about to take effect, as passed to a model.
#[derive(Debug)]
pub struct Call<'a, I, O> {
    /// The request.
    pub input: &'a I,
    /// The response; `None` if it is unknown.
    pub output: Option<&'a O>,
    /// The operation takes effect no earlier than this.
    pub invoked_at: Monotonic,
    /// The operation takes effect no later than this: at this time it, or an operation that follows it, returned. The
    /// value never decreases along one order of operations.
    pub latest: Monotonic,
}

impl<I, O> Clone for Call<'_, I, O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, O> Copy for Call<'_, I, O> {}

impl<'a, I, O> Call<'a, I, O> {
    /// The same call for another model, with that model's request and response.
    pub const fn of<J, P>(self, input: &'a J, output: Option<&'a P>) -> Call<'a, J, P> {
        Call { input, output, invoked_at: self.invoked_at, latest: self.latest }
    }
}
