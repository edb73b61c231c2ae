//! The usual workload, invariants and histories, while nodes crash and their disks fail, hang, slow down or fill.

use std::time::Duration;

use synod_protocol::ProtocolKind;

use super::host::Ailment;
use super::{Cluster, NODES, PATIENCE};
use crate::sim::invariants::Check;
use crate::sim::plan::{Fault, Plan};
use crate::sim::random::SeededRandom;
use crate::sim::world::World;

/// The log between two snapshots. A volume is exhausted this far below its reserve.
const LOG_BYTES: i64 = 16 << 10;
const SHORT: Ailment = Ailment::Crowded(LOG_BYTES);
const FULL: Ailment = Ailment::Crowded(-LOG_BYTES / 2);
const EXHAUSTED: Ailment = Ailment::Crowded(-2 * LOG_BYTES);

/// Longer than writes wait for space.
const FULL_DURATION: Duration = Duration::from_secs(9);

/// A plan without the faults that would take a volume or a clock from one replica alone.
pub(super) fn plan(random: &mut SeededRandom) -> Plan {
    use Fault::{
        Abandon, FileError, Kill, LateDuplicate, Partition, PowerCut, SyncError, TornWrite, Transfer,
        WriteError,
    };
    use ProtocolKind::{Log, Paxos, Raft};
    let mut plan = Plan {
        protocol: random.pick(&[Raft, Raft, Log, Paxos]).unwrap_or(Raft),
        replicas: NODES,
        spares: 0,
        clients: 2,
        think_ms: random.between(60, 200),
        fault_duration: random.ms(8_000, 15_000),
        fault_interval_ms: (500, 4_000),
        ..Plan::of(random)
    };
    plan.faults.retain(|fault| {
        matches!(
            fault,
            Abandon
                | FileError
                | Kill
                | LateDuplicate
                | Partition
                | PowerCut
                | SyncError
                | Transfer
                | WriteError
        )
    });
    plan.faults.insert(TornWrite);
    plan.replica.snapshot_log_bytes = LOG_BYTES.unsigned_abs();
    plan
}

impl Cluster {
    pub(super) fn check_faults(&mut self, seed: u64) -> Check {
        self.wait("liveness", PATIENCE, |it| {
            it.worlds.iter().any(|world| !world.is_set_up).then(|| "a partition is not available".to_owned())
        })?;
        if seed % 3 == 1 {
            let ailment = self.random.pick(&[FULL, FULL, EXHAUSTED]);
            (0..NODES).for_each(|node| self.set_ailment(node, ailment));
            self.run(FULL_DURATION)?;
        }
        self.is_calm = false;
        let end = self.now + self.worlds[0].plan.fault_duration;
        while self.now < end {
            let (node, time) = (self.any_node(), self.random.ms(200, 3_000));
            let ailment = self.random.pick(&[Ailment::Hanging, Ailment::Slow, SHORT, FULL, EXHAUSTED]);
            let ailment = ailment.filter(|_| self.random.one_in(2));
            self.set_ailment(node, ailment);
            self.run(time)?;
        }
        self.separate()?;
        for world in &mut self.worlds {
            world.recover()?;
            self.undecided += world.check_history()? as u64;
        }
        Ok(())
    }

    /// Ends all faults, and then the use of the journal. Each world can continue alone.
    fn separate(&mut self) -> Check {
        self.is_calm = true;
        self.worlds.iter_mut().for_each(World::end_faults);
        (0..NODES).for_each(|node| self.set_ailment(node, None));
        // Each replica has a turn in this time, and learns that space is ample.
        self.run(Duration::from_secs(1))?;
        self.wait_until_running()?;
        for number in 0..self.worlds.len() {
            for node in 0..NODES {
                self.change_log(number, node, |log| log.wal_mut().leave_journal())?;
            }
        }
        Ok(())
    }
}
