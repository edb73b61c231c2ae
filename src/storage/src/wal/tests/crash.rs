//! Tests with crashes and disk errors at every point of random workloads.

use proptest::prelude::*;
use synod_effort::by_effort;

use super::*;
use crate::disk::{DiskErrorKind, FaultRule, Operation, Trigger};

/// A step of a workload. Its numbers are limited to valid values when it runs.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Entries { back: u64, sizes: Vec<usize>, new_term: bool },
    HardState { vote: u64 },
    Mark { back: u64, ahead: u64, other_term: bool },
    Write,
    Sync,
    Seal,
    Truncate,
    Prepare,
    SpaceShort(bool),
}

pub(super) fn step() -> impl Strategy<Value = Step> {
    let size = prop_oneof![8 => 0usize..300, 3 => 300usize..5000, 1 => Just(16_000)];
    let entries = (0u64..6, prop::collection::vec(size, 1..6), any::<bool>());
    prop_oneof![
        8 => entries.prop_map(|(back, sizes, new_term)| Step::Entries {
            // Usually nothing is overwritten.
            back: back.saturating_sub(3),
            sizes,
            new_term,
        }),
        2 => (0u64..4).prop_map(|vote| Step::HardState { vote }),
        2 => (0u64..8, 0u64..8, any::<bool>())
            .prop_map(|(back, ahead, other_term)| Step::Mark { back, ahead: ahead.saturating_sub(6), other_term }),
        1 => Just(Step::Write),
        6 => Just(Step::Sync),
        1 => Just(Step::Seal),
        2 => Just(Step::Truncate),
        2 => Just(Step::Prepare),
        1 => any::<bool>().prop_map(Step::SpaceShort),
    ]
}

/// A log and its model.
pub(super) struct Run {
    pub(super) wal: Wal,
    pub(super) model: Model,
    pub(super) term: u64,
}

impl Run {
    pub(super) fn step(&mut self, step: &Step) -> Result<()> {
        let state = self.model.last();
        match step {
            Step::Entries { back, sizes, new_term } => {
                self.term += u64::from(*new_term);
                let from = (state.last() + 1).saturating_sub(*back).max(state.first());
                let entries = (from..).zip(sizes).map(|(index, size)| entry(index, self.term, *size));
                let entries: Vec<Entry> = entries.collect();
                self.append(&Batch { entries: &entries, ..Batch::default() })
            }
            Step::HardState { vote } => {
                let hard_state = Some(hard_state(self.term, *vote, state.last()));
                self.append(&Batch { hard_state, ..Batch::default() })
            }
            Step::Mark { back, ahead, other_term } => {
                let index = (state.last() + ahead).saturating_sub(*back);
                let term = match state.term_at(index) {
                    Some(term) if !other_term => term.get(),
                    _ => self.term + 1,
                };
                if index < state.first() {
                    return Ok(());
                }
                self.term = self.term.max(term);
                let snapshot_mark = Some(mark(index, term));
                self.append(&Batch { snapshot_mark, ..Batch::default() })
            }
            Step::Write => self.wal.write(),
            Step::Sync => self.wal.sync().map(|_| self.model.sync()),
            Step::Seal => self.wal.seal().map(|_| self.model.sync()),
            Step::Truncate => {
                let synced = self.model.states[self.model.synced].mark.index;
                self.wal.truncate_up_to(synced)
            }
            Step::Prepare => self.wal.prepare_spare(6_000).and_then(|_| self.wal.shrink()),
            Step::SpaceShort(is_short) => self.wal.set_space_short(*is_short),
        }
    }

    fn append(&mut self, batch: &Batch<'_>) -> Result<()> {
        self.wal.append(batch)?;
        self.model.append(batch);
        Ok(())
    }

    /// Runs the steps until the end or the first error.
    fn steps(&mut self, steps: &[Step]) {
        for step in steps {
            if let Err(error) = self.step(step) {
                let expected = matches!(error, WalError::Disk(_) | WalError::Poisoned { .. });
                assert!(expected, "{error}");
                return;
            }
        }
    }

    /// Opens the log after the process or the host has stopped. The disk can fail during this.
    fn reopen(disk: &SimDisk, mut model: Model, term: u64) -> Self {
        let (wal, recovered) = match try_open(disk) {
            Ok(opened) => opened,
            Err(WalError::Disk(_)) => {
                disk.crash();
                open(disk)
            }
            Err(error) => panic!("{error}\nafter {model:?}"),
        };
        model.check(&recovered);
        Self { wal, model, term }
    }
}

/// How a round of a workload ends.
#[derive(Clone, Debug)]
pub(super) enum End {
    /// The power fails after the first number of disk changes, and again after the second number while the log is
    /// opened.
    PowerLoss(u64, u64),
    /// The n-th sync fails, then the process ends, then the power fails.
    FailedSync(u64),
    /// Every operation can fail, with this probability in millionths. Then the process ends.
    FlakyDisk(u32),
    /// The process ends.
    Kill,
}

pub(super) fn make_flaky(disk: &SimDisk, per_million: u32) {
    use Operation::{Create, List, Open, Read, Remove, Rename, SyncData, SyncDir, Write};
    for operation in [Create, List, Open, Read, Remove, Rename, SyncData, SyncDir, Write] {
        let (kind, trigger) = (DiskErrorKind::Io, Trigger::Chance { per_million });
        disk.inject(FaultRule { operation, below: None, kind, trigger });
    }
}

pub(super) fn end() -> impl Strategy<Value = End> {
    prop_oneof![
        4 => (0u64..80, 0u64..12).prop_map(|(after, again)| End::PowerLoss(after, again)),
        2 => (1u64..12).prop_map(End::FailedSync),
        2 => (1_000u32..200_000).prop_map(End::FlakyDisk),
        1 => Just(End::Kill),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(18, 300)))]

    /// All rounds use the same disk, so leftover bytes of one round exist in the next one.
    #[test]
    fn open_after_any_crash_returns_a_state_at_or_after_the_last_sync(
        seed: u64,
        rounds in prop::collection::vec((prop::collection::vec(step(), 1..40), end()), 1..7),
    ) {
        let disk = SimDisk::new(seed);
        let mut run = Run { wal: create(&disk), model: Model::new(State::default()), term: 1 };
        for (steps, end) in rounds {
            match end {
                End::PowerLoss(after, again) => {
                    disk.power_off_after(after);
                    run.steps(&steps);
                    disk.crash();
                    disk.power_off_after(again);
                }
                End::FailedSync(nth) => {
                    disk.fail_nth(Operation::SyncData, nth, DiskErrorKind::Io);
                    run.steps(&steps);
                    disk.clear_faults();
                    disk.kill();
                    run = Run::reopen(&disk, run.model, run.term);
                    // The returned records are durable, although a failed sync had dropped them.
                    run.model.sync();
                    disk.crash();
                }
                End::FlakyDisk(per_million) => {
                    make_flaky(&disk, per_million);
                    run.steps(&steps);
                    disk.kill();
                    // Opening the log fails or returns the expected content.
                    if let Ok((_, recovered)) = try_open(&disk) {
                        run.model.check(&recovered);
                        run.model.sync();
                    }
                    disk.clear_faults();
                    disk.kill();
                }
                End::Kill => {
                    run.steps(&steps);
                    disk.kill();
                }
            }
            run = Run::reopen(&disk, run.model, run.term);
            let found = run.model.clone();
            disk.crash();
            disk.crash();
            run = Run::reopen(&disk, found.clone(), run.term);
            prop_assert_eq!(run.model.last(), found.last());
        }
    }
}

fn batches() -> Vec<Vec<Entry>> {
    (0..12).map(|group| (0..4).map(|n| entry(group * 4 + n + 1, 1 + group / 3, 900)).collect()).collect()
}

/// Groups across several segments, with a snapshot and the removal of the entries that it covers.
fn workload(wal: &mut Wal, model: &mut Model) -> Result<()> {
    for (number, entries) in batches().iter().enumerate() {
        let last = entries.last().unwrap();
        let batch = Batch {
            entries,
            hard_state: Some(hard_state(last.term.get(), number as u64, last.index.get() - 1)),
            snapshot_mark: (number == 8).then_some(mark(30, 3)),
        };
        wal.append(&batch)?;
        model.append(&batch);
        wal.sync()?;
        model.sync();
        if number == 9 {
            wal.truncate_up_to(LogIndex(30))?;
        }
        wal.prepare_spare(9_000)?;
    }
    Ok(())
}

#[test]
fn crash_at_any_disk_change_keeps_synced_records() {
    crash_at_each_disk_change(options().segment_bytes);
}

#[test]
fn crash_at_any_disk_change_keeps_synced_records_of_a_log_that_starts_small() {
    crash_at_each_disk_change(2 * options().segment_bytes);
}

/// The first segment always has the size of [`options`].
fn crash_at_each_disk_change(segment_bytes: u64) {
    let later = || WalOptions { segment_bytes, ..options() };
    let create = |disk: &SimDisk| {
        Wal::create_small(arc(disk), Path::new(DIR), SALT, options().segment_bytes, later()).unwrap()
    };
    let open = |disk: &SimDisk| Wal::open(arc(disk), Path::new(DIR), later()).unwrap();
    let total = {
        let disk = SimDisk::new(0);
        let mut wal = create(&disk);
        let before = disk.changes();
        workload(&mut wal, &mut Model::new(State::default())).unwrap();
        disk.changes() - before
    };
    assert!(total > 40, "{total}");
    for boundary in 0..=total {
        for seed in 0..12 {
            let disk = SimDisk::new(seed * 1000 + boundary);
            let mut wal = create(&disk);
            let mut model = Model::new(State::default());
            disk.power_off_after(boundary);
            let ended = workload(&mut wal, &mut model);
            assert_eq!(ended.is_ok(), boundary == total);
            disk.crash();
            let (wal, recovered) = open(&disk);
            model.check(&recovered);
            drop(wal);
            assert_eq!(State::of(&open(&disk).1), *model.last());
        }
    }
}

#[test]
fn entry_that_is_larger_than_a_small_first_segment_is_stored() {
    let (disk, later) = (SimDisk::new(1), || WalOptions { segment_bytes: 65_536, ..options() });
    let mut wal = Wal::create_small(arc(&disk), Path::new(DIR), SALT, 16_384, later()).unwrap();
    let entries = [entry(1, 1, 40_000)];
    append(&mut wal, &entries).unwrap();
    wal.sync().unwrap();
    disk.crash();
    assert_eq!(Wal::open(arc(&disk), Path::new(DIR), later()).unwrap().1.entries, entries);
}

#[test]
fn crash_during_create_leaves_an_empty_log_or_none() {
    let mut both = [0, 0];
    for boundary in 0..12 {
        for seed in 0..8 {
            let disk = SimDisk::new(seed);
            disk.power_off_after(boundary);
            let created = Wal::create(arc(&disk), Path::new(DIR), SALT, options()).is_ok();
            disk.crash();
            match try_open(&disk) {
                Ok((_, recovered)) => {
                    assert_eq!(recovered, Recovered::default());
                    both[0] += 1;
                }
                Err(WalError::NoLog { .. }) => {
                    assert!(!created);
                    create(&disk);
                    both[1] += 1;
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert!(both[0] > 0 && both[1] > 0, "{both:?}");
}

#[test]
fn failed_sync_stops_the_log_permanently() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    append_groups(&mut wal, 1, 3, 100);
    append(&mut wal, &[entry(4, 1, 100)]).unwrap();
    disk.fail_nth(Operation::SyncData, 1, DiskErrorKind::Io);
    let WalError::Disk(cause) = wal.sync().unwrap_err() else {
        panic!("the first error must be the disk error");
    };
    let syncs = disk.count(Operation::SyncData);
    let poisoned = WalError::Poisoned { cause: cause.clone() };
    assert_eq!(wal.sync().unwrap_err(), poisoned);
    assert_eq!(wal.write().unwrap_err(), poisoned);
    assert_eq!(wal.seal().unwrap_err(), poisoned);
    assert_eq!(append(&mut wal, &[entry(5, 1, 1)]).unwrap_err(), poisoned);
    assert_eq!(wal.truncate_up_to(LogIndex(0)).unwrap_err(), poisoned);
    assert_eq!(wal.prepare_spare(1).unwrap_err(), poisoned);
    assert_eq!(wal.poison(), Some(&cause));
    assert_eq!(disk.count(Operation::SyncData), syncs, "no sync is retried");
}

#[test]
fn failed_write_stops_the_log() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, 100)]).unwrap();
    disk.fail_nth(Operation::Write, 1, DiskErrorKind::Io);
    assert!(matches!(wal.write(), Err(WalError::Disk(_))));
    assert!(matches!(wal.sync(), Err(WalError::Poisoned { .. })));
}

#[test]
fn open_makes_records_dropped_by_a_failed_sync_durable() {
    for seed in 0..40 {
        let disk = SimDisk::new(seed);
        let mut wal = create(&disk);
        append_groups(&mut wal, 1, 3, 100);
        append(&mut wal, &[entry(4, 1, 4500), entry(5, 1, 4500)]).unwrap();
        disk.fail_nth(Operation::SyncData, 1, DiskErrorKind::Io);
        wal.sync().unwrap_err();
        disk.kill();
        let (_, shown) = open(&disk);
        assert_eq!(shown.entries.len(), 5, "the kernel still shows them");
        disk.crash();
        assert_eq!(open(&disk).1.entries, shown.entries);
    }
}

#[test]
fn open_syncs_the_name_of_a_spare_segment_before_using_it() {
    for seed in 0..20 {
        let disk = SimDisk::new(seed);
        let mut wal = create(&disk);
        append_groups(&mut wal, 1, 10, 1000);
        disk.fail_nth(Operation::SyncDir, 1, DiskErrorKind::Io);
        while wal.prepare_spare(16_384).is_ok() {}
        assert!(wal.poison().is_some());
        disk.kill();
        let (mut wal, _) = open(&disk);
        append_groups(&mut wal, 11, 20, 1000);
        assert_eq!(wal.place().0, 2);
        disk.crash();
        assert_eq!(open(&disk).1.entries.len(), 20);
    }
}
