//! One application asks for several times what a partition can serve, and the [bystander](super::bystander) does not suffer. The
//! flooder is pushed back and named, gets nearly the whole capacity, and finds an idle partition as soon as it stops.

use std::time::Duration;

use prost::Message as _;
use synod_proto::log::v1::proposal::Body;
use synod_proto::session::v1::{Open, reply, request};
use synod_proto::types::v1 as wire;
use synod_protocol::ProtocolKind;
use synod_replica::{Admin, Input};
use synod_types::Reason;

use super::bystander::RECOVERY;
use super::flooder::{Flooder, Load, Manner, NAME, Tally, Temper};
use super::{Cluster, PATIENCE, TICK, scripted_plan};
use crate::sim::invariants::{Check, Violation};
use crate::sim::plan::Plan;
use crate::sim::random::SeededRandom;

const INVARIANT: &str = "flood";

/// The writes that a disk stores in a second, and the reads that a thread serves. They are few, so that a run is short.
const WRITES_PER_SECOND: u64 = 80;
const READS_PER_SECOND: u64 = 200;

const WATCHES_MAX: usize = 256;

/// The limit that a flooder fills.
const LIMIT_BYTES: u64 = 64 << 10;

/// The time in which the admission adapts to a flood, and the time in which its throughput is then measured.
const ONSET: Duration = Duration::from_secs(4);
const MEASURED: Duration = Duration::from_secs(5);

/// The time for the entries that are in the log at the end of a flood, for the writes that are too young to be dropped, and for one more.
const PROMPT: Duration = Duration::from_millis(750);

pub(super) fn plan(load: Load, random: &mut SeededRandom) -> Plan {
    let mut plan = scripted_plan(random);
    if random.one_in(4) {
        plan.protocol = ProtocolKind::Log;
    }
    plan.limits.request_bytes = 16 << 10;
    // A watch ends if one turn applies more changes than the history has.
    plan.limits.history_changes = 200;
    plan.segment_bytes = 512 << 10;
    plan.replica.snapshot_log_bytes = 1 << 20;
    plan.replica.log_tail_bytes = 1 << 20;
    // The window of the log follows this size, so it shrinks with the disk. The largest entry takes 50 to 150 ms.
    plan.replica.batch_bytes_max = random.between(4, 12) as usize * write_bytes(load);
    plan.replica.watches_max = WATCHES_MAX;
    if load.is_write() && random.one_in(3) {
        plan.replica.writes_in_flight_max = random.between(100, 400) as usize;
    }
    if load == Load::Reads {
        // A turn serves one read.
        plan.replica.step_work_max = 1;
        plan.replica.reads_in_flight_max = 300;
    }
    plan
}

/// The size of a put in the log, with its session and its length.
fn write_bytes(load: Load) -> usize {
    load.put(0).encoded_len() + 12
}

/// The calls that a partition can serve in a second. Watches have no such limit, but get the rate of the writes.
const fn capacity(load: Load) -> u64 {
    if matches!(load, Load::Reads) { READS_PER_SECOND } else { WRITES_PER_SECOND }
}

impl Cluster {
    pub(super) fn check_flood(&mut self, load: Load) -> Check {
        self.start_bystander()?;
        self.execute(INVARIANT, 0, &load.put(0))?;
        self.limit_capacity(load)?;
        let manner = self.choose_manner(load)?;
        self.flooder = Some(Flooder::new(manner));
        self.check_flood_of(manner).map_err(|violation| {
            let protocol = self.worlds[0].plan.protocol;
            Violation::new(violation.invariant, format!("{} ({protocol:?}, {manner:?})", violation.what))
        })
    }

    fn limit_capacity(&mut self, load: Load) -> Check {
        for node in &mut self.worlds[0].nodes {
            match load {
                Load::Reads => node.pace.turn_length = Duration::from_micros(1_000_000 / READS_PER_SECOND),
                Load::Watches => {}
                _ => node.pace.bandwidth = Some(WRITES_PER_SECOND * write_bytes(load) as u64),
            }
        }
        let limits = &mut self.worlds[0].plan.limits;
        let limits = match load {
            Load::FillsApplication => wire::Limits { application_bytes: LIMIT_BYTES, ..(&*limits).into() },
            Load::FillsPartition => {
                limits.state_bytes = LIMIT_BYTES;
                (&*limits).into()
            }
            _ => return Ok(()),
        };
        self.administer(0, |request| Input::Propose(request, Body::SetLimits(limits)))
    }

    fn choose_manner(&mut self, load: Load) -> Result<Manner, Violation> {
        let tempers = [Temper::Waits, Temper::Cancels, Temper::Disconnects, Temper::Retries];
        // Retries need a session, and in a full partition that can have only one write in flight.
        let tempers = &tempers[..if load == Load::FillsPartition { 3 } else { 4 }];
        let temper = self.random.pick(tempers).unwrap_or(Temper::Waits);
        let has_session = load.is_write()
            && load != Load::FillsPartition
            && (temper == Temper::Retries || self.random.one_in(2));
        Ok(Manner {
            load,
            temper,
            timeout: self.random.ms(1_000, 4_000),
            calls_per_tick: capacity(load) * self.random.between(3, 10) * TICK.as_millis() as u64 / 1_000,
            session_id: if has_session { self.open_session()? } else { 0 },
        })
    }

    fn open_session(&mut self) -> Result<u64, Violation> {
        let leader = self.leader(0)?;
        let open = request::Body::Open(Open { timeout_ms: 3_600_000, client: NAME.into() });
        let client = self.worlds[0].send_direct(leader, open);
        self.wait(INVARIANT, PATIENCE, |it| {
            it.worlds[0].direct_replies[&client].is_none().then(|| "no session opens".to_owned())
        })?;
        match self.worlds[0].take_reply(client) {
            Some(reply::Body::Opened(opened)) => Ok(opened.session_id),
            other => Err(Violation::new(INVARIANT, format!("no session opens: {other:?}"))),
        }
    }

    fn check_flood_of(&mut self, manner: Manner) -> Check {
        self.check_overload(manner.load)?;
        if self.random.one_in(3) {
            let leader = self.leader(0)?;
            self.expect_leader_change(RECOVERY);
            if self.random.one_in(2) {
                self.administer(0, |request| Input::Admin(request, Admin::Transfer(None)))?;
            } else {
                self.cut_power([leader]);
            }
            self.run(RECOVERY)?;
            self.check_bystander()?;
        }
        self.stop_flood(manner)?;
        self.check_prompt_write(manner.load)?;
        self.check_bystander()?;
        self.wait(INVARIANT, RECOVERY, |it| {
            it.overload().map(|name| format!("{name} still counts as overload"))
        })
    }

    /// Checks that the flood exceeds the capacity, and gets most of it.
    fn check_overload(&mut self, load: Load) -> Check {
        self.run(ONSET)?;
        let onset = self.take_tally()?;
        self.run(MEASURED)?;
        let tally = self.take_tally()?;
        let served = tally.succeeded + tally.over_limit;
        let possible = capacity(load) * MEASURED.as_secs();
        let is_served = match load {
            Load::Watches => onset.succeeded + served >= WATCHES_MAX as u64,
            _ => (possible * 8 / 10..=possible * 11 / 10).contains(&served),
        };
        let is_exceeded =
            tally.pushed_back > possible / 2 && (load.limit().is_none() || tally.over_limit > 0);
        let problem = || format!("with a capacity of {possible} calls, the flooder has {tally:?}");
        self.require(INVARIANT, (!is_served || !is_exceeded).then(problem))?;
        let named = self.overload();
        let is_named = named == load.is_write().then_some(NAME);
        self.require(INVARIANT, (!is_named).then(|| format!("the leader blames {named:?} for an overload")))
    }

    /// A flooder that waits for its calls gets their results. Any other one leaves at once.
    fn stop_flood(&mut self, manner: Manner) -> Check {
        if let Some(flooder) = &mut self.flooder {
            flooder.manner.calls_per_tick = 0;
        }
        if manner.temper == Temper::Waits {
            self.wait(INVARIANT, Duration::from_secs(10), |it| {
                it.flooder.as_ref()?.has_calls().then(|| "an admitted call still waits".to_owned())
            })?;
        }
        self.take_tally()?;
        if let Some(mut flooder) = self.flooder.take() {
            flooder.disconnect(&mut self.worlds[0]);
        }
        Ok(())
    }

    /// The queue notices that callers have gone when it fills its next entry. Until then, it can push a write back.
    fn check_prompt_write(&mut self, load: Load) -> Check {
        let began = self.now;
        loop {
            let result = self.call(0, &load.put(0))?;
            let took = self.now.since(began);
            let is_pushed_back =
                result.as_ref().is_err_and(|it| it.reason() == Some(Reason::TooManyRequests));
            if took > PROMPT || !is_pushed_back {
                let problem = || format!("{took:?} after the flood, a write returns {result:?}");
                return self.require(INVARIANT, (took > PROMPT || result.is_err()).then(problem));
            }
        }
    }

    fn take_tally(&mut self) -> Result<Tally, Violation> {
        let tally = self.flooder.as_mut().map(|it| std::mem::take(&mut it.tally)).unwrap_or_default();
        self.require(
            INVARIANT,
            tally.unexpected.as_ref().map(|it| format!("a call of the flooder fails: {it}")),
        )?;
        Ok(tally)
    }

    fn overload(&self) -> Option<&str> {
        self.worlds[0].nodes.iter().find_map(|node| node.working()?.replica.overload())
    }
}
