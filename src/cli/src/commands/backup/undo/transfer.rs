//! Sends the shares of primitives to their partitions, and commits them when all have arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use prost::Message as _;
use synod_backup::{Part, Share, token_record};
use synod_client::internal::undo_step;
use synod_client::{Group, PrimitiveKind};
use synod_proto::primitive::v1::undo::{Add, Begin, Commit, Finish, Raise, Step, Survey};
use synod_proto::primitive::v1::undo_response::Clock;
use synod_proto::primitive::v1::{Create, FenceGuard, Undo, UndoResponse};
use synod_types::{ErrorCode, PartitionId};

use super::report::{Action, Primitive};
use super::tokens::{self, Ceilings};
use crate::exit::Failure;
use crate::progress;

/// The size of the records in one command. Other requests of the partition wait for at most one.
const PART_BYTES: u64 = 256 << 10;

/// The longest time between two questions about the progress of a partition.
const POLL_MAX: Duration = Duration::from_millis(100);

/// The hidden copy of a share.
struct Copy {
    partition: PartitionId,
    kind: PrimitiveKind,
    create: Create,
    /// 0 if the partition takes no records.
    id: u64,
    /// They are sent last.
    tokens: Vec<FenceGuard>,
}

/// An undo in progress. The partitions discard what is not committed when the session of the client ends.
pub(super) struct Transfer {
    group: Group,
    replace: bool,
    is_dry: bool,
    request_bytes: u64,
    clocks: Vec<Clock>,
    copies: Vec<Copy>,
    /// By name and type.
    primitives: BTreeMap<(String, PrimitiveKind), Primitive>,
    /// The space that the earlier shares take. After a dry run of one, its partition does not count it.
    planned: BTreeMap<PartitionId, Begin>,
    sent_bytes: Total,
}

/// A number that a display can read while it grows.
#[derive(Clone, Default)]
pub(super) struct Total(Arc<AtomicU64>);

impl Total {
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Copy {
    fn key(&self) -> (String, PrimitiveKind) {
        (self.create.name.clone(), self.kind)
    }

    async fn step(&self, group: &Group, step: Step) -> synod_client::Result<UndoResponse> {
        undo_step(group, self.partition, Some(&self.create), Undo { id: self.id, step: Some(step) }).await
    }
}

pub(super) fn partitions(group: &Group) -> impl Iterator<Item = PartitionId> + use<> {
    (0..group.topology().slots.partitions()).map(PartitionId)
}

/// Executes a step that needs no primitive. Returns the responses in the order of the partitions.
async fn on_all_partitions(group: &Group, step: Step) -> Result<Vec<UndoResponse>, Failure> {
    let undo = Undo { id: 0, step: Some(step) };
    Ok(try_join_all(partitions(group).map(|at| undo_step(group, at, None, undo.clone()))).await?)
}

impl Transfer {
    /// Checks the permission and the feature level, before the backup is read.
    pub(super) async fn start(group: Group, replace: bool, is_dry: bool) -> Result<Self, Failure> {
        let responses = on_all_partitions(&group, Step::Survey(Survey::default())).await?;
        let request_bytes = responses.iter().map(|response| response.request_bytes).min().unwrap_or_default();
        let clocks = responses.into_iter().filter_map(|response| response.clock).collect();
        let (copies, primitives, planned, sent_bytes) = Default::default();
        Ok(Self { group, replace, is_dry, request_bytes, clocks, copies, primitives, planned, sent_bytes })
    }

    pub(super) fn clocks(&self) -> Vec<Clock> {
        self.clocks.clone()
    }

    pub(super) fn part_bytes(&self) -> Option<usize> {
        usize::try_from(PART_BYTES.min(self.request_bytes / 2)).ok().filter(|_| !self.is_dry)
    }

    pub(super) fn sent_bytes(&self) -> Total {
        self.sent_bytes.clone()
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    pub(super) async fn send(&mut self, part: Part) -> Result<(), Failure> {
        match (part, self.copies.last().filter(|copy| copy.id != 0)) {
            (Part::Share(share), _) => {
                let Share { partition, kind, description, begin, length, tokens } = *share;
                let application = self.group.application().to_owned();
                let name = description.name;
                let options = description.options;
                let create = Create { application, kind: kind.number(), name, options };
                self.begin(Copy { partition, kind, create, id: 0, tokens }, begin, length).await
            }
            (Part::Records(records), Some(copy)) => {
                let add = Add { records };
                self.sent_bytes.0.fetch_add(add.encoded_len() as u64, Ordering::Relaxed);
                Ok(copy.step(&self.group, Step::Add(add)).await.map(drop)?)
            }
            (Part::Records(_), None) => Ok(()),
        }
    }

    async fn begin(&mut self, mut copy: Copy, begin: Begin, length: Option<u64>) -> Result<(), Failure> {
        let planned = self.planned.entry(copy.partition).or_default();
        let begin = Begin { replace: self.replace, earlier_bytes: planned.earlier_bytes, ..begin };
        let with_earlier = Begin {
            state_bytes: planned.state_bytes + begin.state_bytes,
            object_bytes: planned.object_bytes + begin.object_bytes,
            message_bytes: planned.message_bytes + begin.message_bytes,
            ..begin
        };
        let step = if self.is_dry { Step::Check(with_earlier) } else { Step::Begin(begin) };
        let response = copy.step(&self.group, step).await?;
        if !response.is_kept {
            *planned = Begin { earlier_bytes: begin.earlier_bytes + response.added_bytes, ..with_earlier };
        }
        let primitive =
            self.primitives.entry(copy.key()).or_insert_with(|| Primitive::new(copy.kind, &copy.create));
        primitive.bytes += begin.state_bytes + begin.object_bytes + begin.message_bytes;
        primitive.length = length.map(|length| length + primitive.length.unwrap_or(0)).or(primitive.length);
        primitive.action = primitive.action.max(match response {
            UndoResponse { is_kept: true, .. } => Action::Keep,
            UndoResponse { exists: false, .. } => Action::Create,
            _ if self.replace => Action::Replace,
            _ => Action::Add,
        });
        primitive.left_out.options |= response.keeps_options;
        if self.is_dry && !response.is_kept {
            primitive.estimate(copy.kind, begin.expired, response.removed);
        }
        copy.id = response.id;
        self.copies.push(copy);
        Ok(())
    }

    /// A keyed primitive needs a copy on every partition, also where the backup has nothing: for its options, and to replace.
    async fn fill_up(&mut self) -> Result<(), Failure> {
        let mut missing = BTreeMap::new();
        for copy in self.copies.iter().filter(|copy| copy.kind.is_keyed()) {
            let all = || (copy.create.clone(), BTreeSet::from_iter(partitions(&self.group)));
            missing.entry(copy.key()).or_insert_with(all).1.remove(&copy.partition);
        }
        for ((_, kind), (create, partitions)) in missing {
            for partition in partitions {
                let copy = Copy { partition, kind, create: create.clone(), id: 0, tokens: Vec::new() };
                self.begin(copy, Begin { is_adapted: true, ..Begin::default() }, None).await?;
            }
        }
        Ok(())
    }

    /// Lets the partitions continue above an index, and completes the copies with their fencing tokens.
    async fn send_tokens(&self, index: u64) -> Result<(), Failure> {
        on_all_partitions(&self.group, Step::RaiseIndex(Raise { index })).await?;
        let locks = self.copies.iter().flat_map(|copy| &copy.tokens).map(|token| token.lock);
        let ceilings = Ceilings::find(&self.group, index, locks.collect()).await?;
        for copy in &self.copies {
            for tokens in copy.tokens.chunks(tokens::AT_ONCE) {
                let records = tokens.iter().map(|token| token_record(ceilings.limit(*token))).collect();
                copy.step(&self.group, Step::Add(Add { records })).await?;
            }
        }
        Ok(())
    }

    /// Makes all copies visible. `index` is above the numbers in their records.
    pub(super) async fn commit(mut self, index: u64) -> Result<Vec<Primitive>, Failure> {
        self.fill_up().await?;
        self.copies.retain(|copy| copy.id != 0);
        if !self.copies.is_empty() {
            self.send_tokens(index).await?;
        }
        let again = |error: synod_client::Error| {
            Failure::from(error).hint("a part might be back: run the command again")
        };
        let mut responses = Vec::new();
        for copy in &self.copies {
            let keeps_options = self.primitives.get(&copy.key()).is_some_and(|it| it.left_out.options);
            responses.push(match copy.step(&self.group, Step::Commit(Commit { keeps_options })).await {
                // Only this primitive is affected, and it is unchanged.
                Err(error)
                    if matches!(
                        error.code(),
                        ErrorCode::Invalid | ErrorCode::Forbidden | ErrorCode::Conflict
                    ) =>
                {
                    UndoResponse {
                        has_ended: true,
                        problem: error.message().to_owned(),
                        ..Default::default()
                    }
                }
                response => response.map_err(again)?,
            });
        }
        let display =
            progress::phase("writing", self.primitives.values().map(|it| it.length.unwrap_or(1)).sum());
        let finish = async {
            for (copy, mut response) in self.copies.iter().zip(responses) {
                let before = display.position();
                let mut pause = Duration::from_millis(1);
                while !response.has_ended {
                    tokio::time::sleep(pause).await;
                    pause = POLL_MAX.min(pause * 2);
                    response = copy.step(&self.group, Step::Finish(Finish {})).await.map_err(again)?;
                    display.set_position(
                        before + response.restored + response.kept + response.expired + response.no_room,
                    );
                }
                self.primitives
                    .entry(copy.key())
                    .and_modify(|primitive| primitive.count(copy.kind, response));
            }
            Ok::<_, Failure>(())
        };
        progress::with_phase(&display, finish).await?;
        Ok(self.primitives.into_values().collect())
    }
}
