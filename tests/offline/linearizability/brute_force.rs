//! The reference checker: tries every order of a tiny history, without any optimizations.

use synod_testkit::linearizability::{Call, Model, Operation};
use synod_types::Monotonic;

use crate::assertions::Op;

/// Whether the model allows some order of the operations. Takes factorial time, so only for tiny histories.
pub(crate) fn is_linearizable<M: Model>(model: &M, history: &[Op<M>]) -> bool {
    let mut step = |state: &M::State, operation: &Op<M>, latest: Monotonic| {
        let mut next = Vec::new();
        let call = Call {
            input: &operation.input,
            output: operation.output(),
            invoked_at: operation.invoked_at,
            latest,
        };
        model.step(state, call, &mut next);
        next
    };
    exists_order(&model.initial(&[]), history, &mut vec![false; history.len()], &mut step)
}

/// Returns the states after an operation that takes effect no later than the given time.
pub(crate) type Step<'a, I, O, S> = dyn FnMut(&S, &Operation<I, O>, Monotonic) -> Vec<S> + 'a;

/// Whether all operations can be executed in some order, starting from a state.
pub(crate) fn exists_order<I, O, S>(
    state: &S,
    history: &[Operation<I, O>],
    linearized: &mut [bool],
    step: &mut Step<'_, I, O, S>,
) -> bool {
    let left = history.iter().zip(linearized.iter()).filter(|(_, linearized)| !**linearized);
    let returns = left.filter_map(|(operation, _)| operation.returned.as_ref().map(|(at, _)| *at));
    // Operations without a response do not need to take effect. The order is complete when only such operations remain.
    let Some(latest) = returns.min() else { return true };
    for (index, operation) in history.iter().enumerate() {
        if linearized[index] || operation.invoked_at > latest {
            continue;
        }
        linearized[index] = true;
        let found =
            step(state, operation, latest).iter().any(|next| exists_order(next, history, linearized, step));
        linearized[index] = false;
        if found {
            return true;
        }
    }
    false
}
