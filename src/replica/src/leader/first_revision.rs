//! Starts the revisions of the keyspace for etcd clients at the clock, before any client can write to it.

use prost::Message as _;
use synod_proto::keyspace::v1::import_request::{SkipRevisions, Step};
use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{ImportRequest, StateRequest, StateResponse};
use synod_proto::log::v1::Proposal;
use synod_proto::log::v1::proposal::Body;
use synod_proto::primitive::v1::{Command, Create, Query, command, query};
use synod_storage::state::Fault;
use synod_types::{DEFAULT_APPLICATION, Feature, PrimitiveId, PrimitiveKind};

use crate::event::ClockKeyspace;
use crate::machine::Machine;
use crate::writes::proposals::{Proposals, Waiter};

/// A leader checks the keyspace once. If it is deleted later, the gateway starts it again.
#[derive(Debug, Default)]
pub(crate) struct FirstRevision {
    is_checked: bool,
}

impl FirstRevision {
    /// Queues the step ahead of the writes of clients, if the keyspace is on this partition and still at revision 1.
    pub(crate) fn start(
        &mut self,
        ClockKeyspace { name, is_provisional }: &ClockKeyspace,
        machine: &Machine,
        proposals: &mut Proposals,
    ) -> Result<(), Fault> {
        let configuration = machine.configuration();
        let lacks_feature =
            *is_provisional && !configuration.feature_level.has(Feature::ProvisionalRevisions);
        if self.is_checked || lacks_feature {
            return Ok(());
        }
        self.is_checked = true;
        let placement = &configuration.placement;
        let primitive = PrimitiveId::of(DEFAULT_APPLICATION, PrimitiveKind::Keyspace, name).get();
        if placement.slots.partition_of(name.as_bytes()) != placement.partition
            || !is_new(machine, primitive)?
        {
            return Ok(());
        }
        let step = Some(Step::SkipRevisions(SkipRevisions { provisional: *is_provisional }));
        let operation =
            Some(command::Operation::KeyspaceImport(ImportRequest { step, ..Default::default() }));
        let first_use = Some(Create {
            application: DEFAULT_APPLICATION.into(),
            kind: PrimitiveKind::Keyspace.number(),
            name: name.as_str().into(),
            ..Default::default()
        });
        let command = Command { primitive, first_use, operation, ..Command::default() };
        let body = Some(Body::Command(command.encode_to_vec().into()));
        proposals.push_own(Proposal { body, ..Proposal::default() }, Waiter::FirstRevision);
        Ok(())
    }
}

fn is_new(machine: &Machine, primitive: u64) -> Result<bool, Fault> {
    let operation = Some(query::Operation::KeyspaceState(StateRequest {}));
    let query = Query { primitive, must_exist: false, operation };
    let response = synod_primitives::query(machine.store(), machine.query_environment(), &query)?;
    let state = response.ok().and_then(|response| StateResponse::decode(response).ok());
    Ok(state.is_some_and(|it| it.state() == State::Unused && it.revision <= 1))
}
