//! A reader cannot write, an administrator cannot discard intact data, and an epoch raises the numbers once.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_primitives::GAP;
use synod_proto::log::v1::{BeginEpoch, proposal};
use synod_proto::primitive::v1::command::Operation;
use synod_proto::value::v1::SetRequest;
use synod_replica::{Caller, Input, number_by_clock};
use synod_types::{AccessLevel, ErrorCode, EtcdPermission, LogTime, PrimitiveKind};

use super::Cluster;
use crate::sim::direct::{Purpose, Target};
use crate::sim::invariants::Check;
use crate::sim::operations::creation;

const INVARIANT: &str = "requests";

const VALUE: Target = Target { kind: PrimitiveKind::Value, purpose: Purpose::Work };

impl Cluster {
    pub(super) fn check_requests(&mut self) -> Check {
        let create = VALUE.command(Operation::Create(creation(VALUE.kind, VALUE.name())));
        self.execute(INVARIANT, 0, &create)?;
        let result =
            self.call_as(0, &create, |client| Some(Input::EtcdPermission(client, EtcdPermission::Missing)))?;
        self.require(
            INVARIANT,
            result.err().map(|error| format!("a value needs the etcd permission: {error}")),
        )?;
        let set = VALUE.command(Operation::ValueSet(SetRequest { value: "v".into(), ..Default::default() }));
        let empty = self.records();

        let level = Some(AccessLevel::Read);
        let reader =
            Arc::new(Caller { id: 1, name: "reader".to_owned(), level, applications: BTreeMap::new() });
        let result = self.call_as(0, &set, |client| Some(Input::Caller(client, reader.clone())))?;
        let is_denied =
            result.as_ref().is_err_and(|it| it.code() == ErrorCode::Forbidden) && self.records() == empty;
        self.require(INVARIANT, (!is_denied).then(|| format!("the write of a reader returns {result:?}")))?;

        self.execute(INVARIANT, 0, &set)?;
        let written = self.records();
        self.require(INVARIANT, (written == empty).then(|| "a permitted write stores nothing".to_owned()))?;

        self.administer(0, Input::DiscardLost)?;
        self.require(INVARIANT, (self.records() != written).then(|| "intact data was discarded".to_owned()))?;
        self.check_epoch()
    }

    fn check_epoch(&mut self) -> Check {
        let applied = |it: &Self| it.worlds[0].checker.committed_log.machine().applied();
        let before = applied(self);
        let records = self.records();
        // The original is ahead of the clock, so each further epoch would add a gap.
        let wall = LogTime(self.worlds[0].checker.committed_log.machine().query_environment().wall_ms());
        let issued = 2 * number_by_clock(wall).max(before.index.get());
        let begin = proposal::Body::BeginEpoch(BeginEpoch { epoch: 7, highest_number: issued });
        for _ in 0..2 {
            self.administer(0, |request| Input::Propose(request, begin.clone()))?;
            let index = applied(self).index.get();
            let position = applied(self).position.get();
            let is_raised = [index, position].iter().all(|it| (issued + GAP..issued + 2 * GAP).contains(it));
            let problem = || format!("after an epoch above {issued}, the numbers are {index} and {position}");
            self.require(INVARIANT, (!is_raised || self.records() < records).then(problem))?;
        }
        Ok(())
    }
}
