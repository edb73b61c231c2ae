//! Decides a transaction that began on this partition, and reads or forgets its decision.

use synod_proto::map::v1::{
    DecideRequest, ForgetRequest, ForgetResponse, Outcome as Decided, OutcomeRequest, OutcomeResponse,
    Transaction,
};

use super::{Decision, Prepared, Purpose, begun_here, end, timer};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute;
use crate::records::keys::Record;

/// Maximum number of other partitions in a transaction.
const PARTICIPANTS_MAX: u64 = 1_000;

/// The decision about a transaction, or whether it has ended here if another partition decides it.
fn outcome(view: &View<'_>, transaction: Transaction) -> Outcome<OutcomeResponse> {
    let mut decision = None;
    if transaction == begun_here(view, transaction.begun_at) {
        let subkey = transaction.begun_at.to_be_bytes();
        decision = view.read::<Decision>(Record::Decision, &subkey, "decision")?;
    }
    let outcome = match &decision {
        Some(_) => Decided::Committed,
        None if Prepared::read(view, transaction)?.is_some() => Decided::Undecided,
        None => Decided::Aborted,
    };
    let participants = decision.unwrap_or_default().participants;
    Ok(OutcomeResponse { outcome: outcome.into(), participants })
}

impl Apply for DecideRequest {
    type Response = OutcomeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<OutcomeResponse> {
        let Self { begun_at, commit, participants } = self;
        bounds::count("participants", participants.len(), PARTICIPANTS_MAX)?;
        let transaction = begun_here(&context.view(), begun_at);
        if Prepared::read(&context.view(), transaction)?.is_some() {
            context.environment.meter.waive_budget();
            end(context, transaction, commit)?;
            if commit {
                let timer = Some(timer::set_after_decision(context, transaction)?.into());
                context.write(
                    Record::Decision,
                    &begun_at.to_be_bytes(),
                    &Decision { participants, timer },
                )?;
            }
        }
        outcome(&context.view(), transaction)
    }
}

impl Apply for ForgetRequest {
    type Response = ForgetResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<ForgetResponse> {
        let (subkey, transaction) = (self.begun_at.to_be_bytes(), begun_here(&context.view(), self.begun_at));
        let decision = context.view().read::<Decision>(Record::Decision, &subkey, "decision")?;
        if let Some(timer) = decision.and_then(|decision| decision.timer) {
            context.cancel_timer(timer.timer(), &Purpose::of(transaction).subkey())?;
        }
        context.delete(Record::Decision, &subkey)?;
        Ok(ForgetResponse {})
    }
}

impl Execute for OutcomeRequest {
    type Response = OutcomeResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<OutcomeResponse> {
        let begun_here = begun_here(view, self.begun_at);
        let decided_by = self.decided_by.unwrap_or(begun_here.decided_by);
        outcome(view, Transaction { decided_by, ..begun_here })
    }
}
