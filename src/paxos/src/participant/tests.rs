//! A seeded search over copies of one log that trim, lag, crash at any write and lose their data.

use std::io;
use std::ops::Range;
use std::time::Instant;

use prost::Message as _;
use synod_effort::by_effort;

use super::config::Members;
use super::entry::{Entry, Submission, Trim};
use super::learned::Learned;
use crate::tests::dice;
use crate::{Error, Log, MemoryLog};

/// Fails after this number of changes.
struct Crashing(MemoryLog, usize);

impl Crashing {
    fn change(&mut self) -> io::Result<&mut MemoryLog> {
        self.1 = self.1.checked_sub(1).ok_or(io::ErrorKind::Interrupted)?;
        Ok(&mut self.0)
    }
}

impl Log for Crashing {
    fn record(&mut self, number: u64, data: &[u8]) -> io::Result<()> {
        self.change()?.record(number, data)
    }

    fn range(&self, numbers: Range<u64>) -> io::Result<Vec<(u64, Vec<u8>)>> {
        self.0.range(numbers)
    }

    fn last(&self) -> io::Result<Option<u64>> {
        self.0.last()
    }

    fn remove(&mut self, numbers: Range<u64>) -> io::Result<()> {
        self.change()?.remove(numbers)
    }
}

fn open(log: &MemoryLog, changes: usize) -> io::Result<Learned> {
    Learned::open(Crashing(log.clone(), changes), Members::default())
}

fn slots(learned: &Learned) -> Range<u64> {
    let state = learned.state();
    state.history.first..state.history.end
}

fn observed(learned: &Learned, from: u64) -> Vec<u64> {
    match learned.values(from, Instant::now()) {
        Err(Error::Timeout) => Vec::new(),
        values => values.unwrap().0.iter().map(|record| record.slot).collect(),
    }
}

fn epoch(learned: &Learned) -> (u64, u64) {
    let epoch = learned.state().history.epoch.clone();
    (epoch.start.first_slot, epoch.members.version)
}

fn copy(source: &Learned, target: &Learned) -> Result<(), Error> {
    let source = source.state();
    target.install(source.history.checkpoint())?;
    source.entries(slots(target).end)?.iter().try_for_each(|record| target.record(record.slot, &record.data))
}

#[test]
fn copies_agree_on_values_and_members_despite_trims_crashes_and_wipes() {
    let submissions = [(); 8].map(|()| Submission::new("value").unwrap().0);
    let (mut crashes, mut skips) = (0, 0);
    for seed in 0..by_effort(100, 10_000) {
        let mut roll = dice(seed);
        let original = open(&MemoryLog::default(), usize::MAX).unwrap();
        let mut logs = [(); 3].map(|()| MemoryLog::default());
        let (mut values, mut epochs) = (Vec::<u64>::new(), vec![epoch(&original)]);
        for slot in 0..80_u64 {
            let trim = Trim { first: slot.saturating_sub(roll(12) as u64), ids_kept: seed % 4 };
            let entry = match roll(10) {
                0 => Entry { members: Some(Members { version: slot, list: Vec::new() }), ..Entry::default() },
                1 | 2 => Entry { trim: Some(trim), ..submissions[0].clone() },
                _ => submissions[roll(8)].clone(),
            };
            original.record(slot, &entry.encode_to_vec()).unwrap();
            values.extend(observed(&original, slot));
            epochs.push(epoch(&original));

            let number = roll(3);
            if roll(15) == 0 {
                logs[number] = MemoryLog::default();
            }
            let (log, other) = (&logs[number], open(&logs[(number + 1) % 3], usize::MAX).unwrap());
            let source = if roll(3) == 0 { &other } else { &original };
            let before = slots(&open(log, usize::MAX).unwrap());
            match open(log, roll(14)).map_err(Error::Io).and_then(|target| copy(source, &target)) {
                Ok(()) => skips += usize::from(slots(source).start > before.end),
                Err(Error::Io(error)) if error.kind() == io::ErrorKind::Interrupted => crashes += 1,
                Err(error) => panic!("seed {seed}: {error}"),
            }
            // The recovery can crash, too.
            drop(open(log, roll(3)));

            let target = open(log, usize::MAX).unwrap();
            let left = slots(&target);
            let expected: Vec<u64> = values.iter().copied().filter(|slot| left.contains(slot)).collect();
            assert!(left.start >= before.start && left.end >= before.end, "seed {seed}");
            assert_eq!(observed(&target, left.start), expected, "seed {seed}");
            assert_eq!(epoch(&target), epochs[left.end as usize], "seed {seed}");
            assert!(log.range(0..left.start).unwrap().is_empty(), "seed {seed}");
        }
    }
    assert!(crashes > 0 && skips > 0, "{crashes} crashes, {skips} checkpoints installed");
}

#[test]
fn trim_keeps_only_the_latest_ids_and_a_gap_after_it_is_reported() {
    let mut log = MemoryLog::default();
    let learned = open(&log, usize::MAX).unwrap();
    let values = [(); 4].map(|()| Submission::new("value").unwrap().0);
    let trim = Entry { trim: Some(Trim { first: 3, ids_kept: 2 }), ..Entry::default() };
    for (slot, entry) in (0..).zip(values.iter().chain([&trim])) {
        learned.record(slot, &entry.encode_to_vec()).unwrap();
    }
    let learned = open(&log, usize::MAX).unwrap();
    let known = values.map(|entry| learned.state().history.slot_of(entry.id));
    assert_eq!(known, [None, Some(1), Some(2), Some(3)]);
    log.remove(3..4).unwrap();
    assert_eq!(open(&log, usize::MAX).err().unwrap().to_string(), "the log has lost slot 3");
}
