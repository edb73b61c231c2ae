//! A combined model for histories with all primitive types that have a model.

use synod_types::PrimitiveId;

use super::{Answer, ClockBound, ItemKey, counter, election, lock, map, set, sketch, stream, value};
use crate::linearizability::model::{Call, FingerprintChange, Model, Scope};

/// Declares the model and the enums for all primitive types and the dispatch between them.
macro_rules! primitive_types {
    ($($(#[$doc:meta])* $kind:ident: $module:ident, $model:ident, $output:ty, $key:ty;)*) => {
        /// An action on a primitive.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Input {
            $($(#[$doc])* $kind($module::Input),)*
        }

        /// The response of a primitive.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Output {
            $($(#[$doc])* $kind($output),)*
        }

        /// The key by which operations are partitioned.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Key {
            $($(#[$doc])* $kind($key),)*
        }

        /// The state of one partition of a history, which contains one primitive type.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum State {
            /// No operation has taken effect yet.
            Initial,
            $($(#[$doc])* $kind(<$module::$model as Model>::State),)*
        }

        /// The models of these types.
        #[derive(Clone, Copy, Debug, Default)]
        pub struct PrimitivesModel {
            $($module: $module::$model,)*
        }

        impl Model for PrimitivesModel {
            type Input = Input;
            type Output = Output;
            type State = State;
            type Key = Key;

            fn scope(&self, input: &Input) -> Scope<Key> {
                match input {
                    $(Input::$kind(input) => of(self.$module.scope(input), Key::$kind),)*
                }
            }

            fn initial(&self, _: &[Key]) -> State {
                State::Initial
            }

            fn step(&self, state: &State, call: Call<'_, Input, Output>, next: &mut Vec<State>) {
                match call.input {
                    $(Input::$kind(input) => {
                        let output = match call.output {
                            None => None,
                            Some(Output::$kind(output)) => Some(output),
                            Some(_) => return,
                        };
                        let mut after = Vec::new();
                        match state {
                            State::$kind(state) => self.$module.step(state, call.of(input, output), &mut after),
                            State::Initial => {
                                let state = self.$module.initial(&[]);
                                self.$module.step(&state, call.of(input, output), &mut after);
                            }
                            _ => {}
                        }
                        next.extend(after.into_iter().map(State::$kind));
                    })*
                }
            }

            fn is_read_only(&self, input: &Input, output: Option<&Output>) -> bool {
                match (input, output) {
                    $((Input::$kind(input), Some(Output::$kind(output))) => {
                        self.$module.is_read_only(input, Some(output))
                    })*
                    $((Input::$kind(input), None) => self.$module.is_read_only(input, None),)*
                    _ => false,
                }
            }

            fn are_interchangeable(&self, one: &Input, other: &Input) -> bool {
                match (one, other) {
                    $((Input::$kind(one), Input::$kind(other)) => self.$module.are_interchangeable(one, other),)*
                    _ => false,
                }
            }

            fn fingerprint(&self, state: &State) -> Option<u64> {
                match state {
                    State::Initial => None,
                    $(State::$kind(state) => self.$module.fingerprint(state),)*
                }
            }

            fn required_fingerprint(&self, input: &Input, output: &Output) -> Option<u64> {
                match (input, output) {
                    $((Input::$kind(input), Output::$kind(output)) => {
                        self.$module.required_fingerprint(input, output)
                    })*
                    _ => None,
                }
            }

            fn resulting_fingerprint(&self, input: &Input, output: Option<&Output>) -> FingerprintChange {
                match (input, output) {
                    $((Input::$kind(input), Some(Output::$kind(output))) => {
                        self.$module.resulting_fingerprint(input, Some(output))
                    })*
                    $((Input::$kind(input), None) => self.$module.resulting_fingerprint(input, None),)*
                    _ => FingerprintChange::Any,
                }
            }
        }
    };
}

primitive_types! {
    /// A counter.
    Counter: counter, CounterModel, Answer<counter::Number>, PrimitiveId;
    /// A value.
    Value: value, ValueModel, Answer<super::EntryAnswer>, PrimitiveId;
    /// A map.
    Map: map, MapModel, Answer<map::Output>, ItemKey;
    /// A set.
    Set: set, SetModel, Answer<set::Output>, ItemKey;
    /// A lock.
    Lock: lock, LockModel, Answer<lock::Output>, PrimitiveId;
    /// An election.
    Election: election, ElectionModel, Answer<election::Output>, PrimitiveId;
    /// A stream.
    Stream: stream, StreamModel, Answer<stream::Output>, PrimitiveId;
    /// A Bloom filter, count-min sketch or t-digest.
    Sketch: sketch, SketchModel, Answer<sketch::Output>, PrimitiveId;
}

impl Output {
    /// The version of a write, or the fencing token of a grant.
    pub const fn version(&self) -> Option<u64> {
        use super::EntryAnswer::Written;
        match self {
            Self::Value(Ok(Written { version, .. }))
            | Self::Map(Ok(map::Output::One(Written { version, .. })))
            | Self::Lock(Ok(lock::Output::Granted(version))) => Some(*version),
            _ => None,
        }
    }
}

impl PrimitivesModel {
    /// Creates the models for a system with this clock accuracy.
    pub fn new(clock: ClockBound) -> Self {
        Self {
            value: value::ValueModel { clock },
            map: map::MapModel { clock, can_be_first_level: false },
            set: set::SetModel { clock },
            lock: lock::LockModel { clock, ..lock::LockModel::default() },
            stream: stream::StreamModel { clock },
            sketch: sketch::SketchModel { clock },
            ..Self::default()
        }
    }

    /// The models for a system whose partitions can have the first feature level during the history.
    #[must_use]
    pub const fn with_first_level(mut self, can_be_first_level: bool) -> Self {
        self.map.can_be_first_level = can_be_first_level;
        self
    }

    /// The models for a system with this limit of waiting requests and candidates.
    #[must_use]
    pub(crate) const fn with_waiters_max(mut self, waiters_max: usize) -> Self {
        self.lock.waiters_max = waiters_max;
        self.election.waiters_max = waiters_max;
        self
    }
}

fn of<K, L>(scope: Scope<K>, name: impl Fn(K) -> L) -> Scope<L> {
    match scope {
        Scope::One(key) => Scope::One(name(key)),
        Scope::Several(keys) => Scope::Several(keys.into_iter().map(name).collect()),
        Scope::Range { from, to } => Scope::Range { from: name(from), to: to.map(name) },
    }
}
