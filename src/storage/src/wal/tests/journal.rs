//! Tests of logs that share a journal.

use proptest::prelude::*;
use synod_effort::by_effort;

use super::crash::{End, Run, Step, end, make_flaky, step};
use super::*;
use crate::disk::{DiskErrorKind, Operation};
use crate::{Journal, JournalSizes};

const JOURNAL: &str = "/journal";
const LOGS: usize = 3;

fn dirs() -> Vec<PathBuf> {
    (0..LOGS).map(|number| format!("/log{number}").into()).collect()
}

fn journal(disk: &SimDisk) -> Journal {
    let sizes = JournalSizes { segment_bytes: 16_384, first_bytes: 16_384, buffer_bytes: 12_000 };
    Journal::new(arc(disk), JOURNAL.into(), sizes)
}

/// The logs of a process, and their journal.
struct Node {
    disk: SimDisk,
    journal: Journal,
    logs: Vec<Run>,
}

#[derive(Clone, Debug)]
enum Action {
    Step(usize, Step),
    Round,
    Join(usize),
    Leave(usize),
    /// The log stops without leaving, and is opened again in the same process.
    Reopen(usize),
}

fn action() -> impl Strategy<Value = Action> {
    let small = (0..LOGS, 0usize..1_500).prop_map(|(log, size)| {
        Action::Step(log, Step::Entries { back: 0, sizes: vec![size], new_term: false })
    });
    prop_oneof![
        20 => small,
        8 => (0..LOGS, step()).prop_map(|(log, step)| Action::Step(log, step)),
        16 => Just(Action::Round),
        2 => (0..LOGS).prop_map(Action::Join),
        1 => (0..LOGS).prop_map(Action::Leave),
        1 => (0..LOGS).prop_map(Action::Reopen),
    ]
}

impl Node {
    fn create(disk: &SimDisk) -> Self {
        let create = |(salt, dir): (u64, PathBuf)| {
            let wal = Wal::create(arc(disk), &dir, salt, options()).unwrap();
            Run { wal, model: Model::new(State::default()), term: 1 }
        };
        let mut node = Self {
            disk: disk.clone(),
            journal: journal(disk),
            logs: (1..).zip(dirs()).map(create).collect(),
        };
        (0..LOGS).for_each(|log| node.act(&Action::Join(log)).unwrap());
        node
    }

    /// Starts the next process. Panics unless each log has all that was durable.
    fn start(disk: &SimDisk, models: &[(Model, u64)]) -> Result<Self> {
        let mut journal = journal(disk);
        journal.recover(&dirs())?;
        let open = |(dir, (model, term)): (PathBuf, (Model, u64))| open_run(disk, &dir, model, term);
        let logs = dirs().into_iter().zip(models.to_vec()).map(open).collect::<Result<_>>()?;
        Ok(Self { disk: disk.clone(), journal, logs })
    }

    fn models(&self) -> Vec<(Model, u64)> {
        self.logs.iter().map(|run| (run.model.clone(), run.term)).collect()
    }

    fn act(&mut self, action: &Action) -> Result<()> {
        match action {
            Action::Step(log, step @ Step::Truncate) => {
                self.logs[*log].step(&Step::Sync).and_then(|()| self.logs[*log].step(step))
            }
            Action::Step(log, step) => self.logs[*log].step(step),
            Action::Round => {
                let copied: Vec<_> =
                    self.logs.iter_mut().map(|run| self.journal.copy(&mut run.wal)).collect();
                let is_synced = self.journal.sync().is_ok();
                let outcomes = self.logs.iter_mut().zip(copied).map(|(run, is_copied)| {
                    if !(is_copied && is_synced) {
                        run.wal.sync()?;
                    }
                    run.model.sync();
                    Ok(())
                });
                outcomes.collect::<Vec<_>>().into_iter().chain([self.journal.tidy(6_000)]).collect()
            }
            Action::Join(log) => self.logs[*log].wal.join_journal(self.journal.invite(self.disk.changes())?),
            Action::Leave(log) => self.logs[*log].wal.leave_journal(),
            Action::Reopen(log) => {
                let (dir, run) = (&dirs()[*log], &mut self.logs[*log]);
                // Until it is open again, a log that rejects all writes takes its place.
                let elsewhere = SimDisk::new(0);
                run.wal = create(&elsewhere);
                elsewhere.kill();
                run.wal.seal().unwrap_err();
                self.journal.replay(std::slice::from_ref(dir))?;
                *run = open_run(&self.disk, dir, run.model.clone(), run.term)?;
                Ok(())
            }
        }
    }

    /// The other logs continue after an error.
    fn act_all(&mut self, actions: &[Action]) {
        let mut is_uncertain = false;
        for action in (0..LOGS).map(Action::Join).chain(actions.iter().cloned()) {
            // No process opens a log again after a failed sync.
            if !(is_uncertain && matches!(action, Action::Reopen(_))) {
                let outcome = self.act(&action);
                let is_expected = |error: &WalError| {
                    matches!(
                        error,
                        WalError::Disk(_) | WalError::Poisoned { .. } | WalError::LogExists { .. }
                    )
                };
                assert!(outcome.as_ref().err().is_none_or(is_expected), "{outcome:?}");
                is_uncertain |= outcome.is_err();
            }
        }
    }

    fn round_with(&mut self, payload_bytes: usize) {
        for log in 0..LOGS {
            let step = Step::Entries { back: 0, sizes: vec![payload_bytes], new_term: false };
            self.act(&Action::Step(log, step)).unwrap();
        }
        self.act(&Action::Round).unwrap();
    }
}

fn open_run(disk: &SimDisk, dir: &Path, mut model: Model, term: u64) -> Result<Run> {
    let (wal, recovered) = Wal::open(arc(disk), dir, options())?;
    model.check(&recovered);
    Ok(Run { wal, model, term })
}

fn segments(disk: &SimDisk) -> Vec<PathBuf> {
    let names = disk.list(Path::new(JOURNAL)).unwrap().into_iter();
    names
        .filter(|name| segment::sequence_of(name).is_some())
        .map(|name| Path::new(JOURNAL).join(name))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(18, 300)))]

    /// The second fault hits the replay.
    #[test]
    fn no_log_loses_what_a_round_has_made_durable(
        seed: u64,
        lives in prop::collection::vec((prop::collection::vec(action(), 1..150), end(), 0u64..30), 1..5),
    ) {
        let disk = SimDisk::new(seed);
        let mut node = Node::create(&disk);
        for (actions, end, again) in lives {
            match end {
                End::PowerLoss(after, _) => disk.power_off_after(3 * after),
                End::FailedSync(nth) => disk.fail_nth(Operation::SyncData, 5 * nth, DiskErrorKind::Io),
                End::FlakyDisk(per_million) => make_flaky(&disk, per_million / 10),
                End::Kill => {}
            }
            node.act_all(&actions);
            if matches!(end, End::PowerLoss(..)) { disk.crash() } else { disk.kill() }
            disk.clear_faults();
            disk.power_off_after(again);
            let models = match Node::start(&disk, &node.models()) {
                Ok(started) => started.models(),
                Err(WalError::Disk(_)) => node.models(),
                Err(error) => panic!("{error}"),
            };
            disk.crash();
            node = Node::start(&disk, &models).unwrap();
        }
    }
}

#[test]
fn round_takes_one_write_and_one_sync_for_all_logs() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    node.journal.tidy(u64::MAX).unwrap();
    let counts = || [Operation::Write, Operation::SyncData].map(|it| disk.count(it));
    let [writes, syncs] = counts();
    (0..10).for_each(|_| node.round_with(100));
    assert_eq!(counts(), [writes + 10, syncs + 10]);
}

#[test]
fn journal_stays_small_even_if_a_log_has_failed() {
    for has_failed in [false, true] {
        let disk = SimDisk::new(1);
        let mut node = Node::create(&disk);
        node.round_with(100);
        let (models, _failed) = (node.models(), has_failed.then(|| node.logs.pop()));
        for _ in 0..300 {
            node.act(&Action::Step(0, Step::Entries { back: 0, sizes: vec![500], new_term: false })).unwrap();
            node.act(&Action::Round).unwrap();
            assert!(segments(&disk).len() <= 5, "{:?}", segments(&disk));
        }
        node.act(&Action::Step(0, Step::Sync)).unwrap();
        assert_eq!(node.journal.copy(&mut node.logs[0].wal), !has_failed);
        disk.crash();
        Node::start(&disk, &[node.models()[0].clone(), models[1].clone(), models[2].clone()]).unwrap();
    }
}

#[test]
fn failed_log_stops_blocking_the_journal_when_it_is_removed() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    node.round_with(100);
    node.logs.pop();
    let removed = &dirs()[2];
    disk.list(removed).unwrap().iter().for_each(|name| disk.remove(&removed.join(name)).unwrap());
    node.act(&Action::Leave(1)).unwrap();
    for _ in 0..300 {
        node.act(&Action::Step(0, Step::Entries { back: 0, sizes: vec![500], new_term: false })).unwrap();
        node.act(&Action::Round).unwrap();
    }
    node.act(&Action::Step(0, Step::Sync)).unwrap();
    assert!(node.journal.copy(&mut node.logs[0].wal));
}

#[test]
fn member_of_a_lost_journal_never_opens_and_other_logs_do() {
    // The bit is in the first copy of log 1.
    let damages: [fn(&SimDisk, &Path); 2] =
        [|disk, path| disk.flip_bit(path, 640, 0).unwrap(), |disk, path| disk.remove(path).unwrap()];
    for damage in damages {
        let disk = SimDisk::new(1);
        let mut node = Node::create(&disk);
        (0..3).for_each(|_| node.round_with(100));
        node.act(&Action::Leave(0)).unwrap();
        disk.kill();
        damage(&disk, &segments(&disk)[0]);
        // The second time, there can be a new journal.
        for _ in 0..2 {
            let mut next = journal(&disk);
            let _ = next.recover(&dirs()).and_then(|()| next.invite(99));
            let (model, term) = node.models().swap_remove(0);
            open_run(&disk, &dirs()[0], model, term).unwrap();
            let lost = Wal::open(arc(&disk), &dirs()[1], options()).err();
            assert_eq!(lost, Some(WalError::NotReplayed { dir: dirs().swap_remove(1) }));
            disk.kill();
        }
    }
}

#[test]
fn journal_is_removed_after_the_last_log_has_left() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    node.round_with(100);
    for log in 0..LOGS {
        node.journal.close().unwrap();
        assert!(!segments(&disk).is_empty());
        node.act(&Action::Leave(log)).unwrap();
    }
    node.journal.close().unwrap();
    disk.crash();
    assert!(segments(&disk).is_empty());
    for (dir, (model, term)) in dirs().iter().zip(node.models()) {
        open_run(&disk, dir, model, term).unwrap();
    }
}

/// Starts the next process, and returns which logs open. Panics if one of these lacks a durable record.
fn opening(disk: &SimDisk, node: &Node) -> Vec<bool> {
    let recovered = journal(disk).recover(&dirs());
    let opens = |(dir, (model, term)): (PathBuf, (Model, u64))| match open_run(disk, &dir, model, term) {
        Ok(_) => true,
        Err(WalError::NotReplayed { .. }) => false,
        Err(error) => panic!("{error} after {recovered:?}"),
    };
    dirs().into_iter().zip(node.models()).map(opens).collect()
}

fn remove_marker(disk: &SimDisk, dir: &Path) {
    let marker = disk.list(dir).unwrap().into_iter().find(|name| name.starts_with("journal-"));
    disk.remove(&dir.join(marker.unwrap())).unwrap();
    disk.sync_dir(dir).unwrap();
}

/// The journal has copies of two epochs of the log, and the second fault hits each step of the replay.
#[test]
fn log_that_has_lost_its_marker_keeps_its_last_writes() {
    for changes in 0.. {
        let disk = SimDisk::new(changes);
        let mut node = Node::create(&disk);
        node.round_with(100);
        node.act(&Action::Reopen(0)).unwrap();
        node.act(&Action::Join(0)).unwrap();
        (0..3).for_each(|_| node.round_with(100));
        disk.crash();
        remove_marker(&disk, &dirs()[0]);
        disk.power_off_after(changes);
        let recovered = journal(&disk).recover(&dirs());
        disk.crash();
        assert_eq!(opening(&disk, &node), [true; LOGS], "{changes}");
        if !matches!(recovered, Err(WalError::Disk(_))) {
            return recovered.unwrap();
        }
    }
}

#[test]
fn crash_at_any_step_of_leaving_and_joining_loses_no_write() {
    for changes in 0.. {
        let disk = SimDisk::new(changes);
        let mut node = Node::create(&disk);
        node.round_with(100);
        disk.power_off_after(changes);
        let write = Action::Step(0, Step::Entries { back: 0, sizes: vec![70], new_term: false });
        let actions = [Action::Leave(0), write.clone(), Action::Round, Action::Join(0), write, Action::Round];
        let is_done = actions.iter().all(|action| node.act(action).is_ok());
        disk.crash();
        assert_eq!(opening(&disk, &node), [true; LOGS], "{changes}");
        if is_done {
            return;
        }
    }
}

#[test]
fn journal_that_returns_changes_no_log_that_has_continued_without_it() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    (0..3).for_each(|_| node.round_with(100));
    disk.kill();
    let dir = dirs().swap_remove(0);
    remove_marker(&disk, &dir);
    node.logs[0] = open_run(&disk, &dir, Model::new(State::default()), 2).unwrap();
    node.act(&Action::Step(0, Step::Entries { back: 0, sizes: vec![70], new_term: false })).unwrap();
    node.act(&Action::Step(0, Step::Sync)).unwrap();
    disk.crash();
    assert_eq!(opening(&disk, &node), [true; LOGS]);
}

#[test]
fn damaged_copy_fails_only_a_log_that_has_not_synced_it() {
    // In the header of the segment, and in the first copy of log 1.
    for (offset, is_synced, opens) in [(30, false, true), (640, false, false), (640, true, true)] {
        let disk = SimDisk::new(1);
        let mut node = Node::create(&disk);
        (0..3).for_each(|_| node.round_with(100));
        if is_synced {
            node.act(&Action::Step(1, Step::Sync)).unwrap();
        }
        disk.crash();
        disk.flip_bit(&segments(&disk)[0], offset, 0).unwrap();
        assert_eq!(opening(&disk, &node), [true, opens, true], "{offset}");
    }
}

#[test]
fn damaged_last_copy_of_a_log_fails_it_unless_all_logs_had_synced() {
    for is_synced in [false, true] {
        let disk = SimDisk::new(1);
        let mut node = Node::create(&disk);
        node.round_with(100);
        if is_synced {
            (0..LOGS).for_each(|log| node.act(&Action::Step(log, Step::Sync)).unwrap());
        }
        node.act(&Action::Step(0, Step::Entries { back: 0, sizes: vec![70], new_term: false })).unwrap();
        assert!(node.journal.copy(&mut node.logs[0].wal));
        node.journal.sync().unwrap();
        node.logs[0].model.sync();
        disk.crash();
        disk.flip_bit(&segments(&disk)[0], 640, 0).unwrap();
        assert_eq!(opening(&disk, &node), [true, is_synced, true]);
    }
}

#[test]
fn old_copies_in_a_spare_segment_do_not_replace_a_missing_journal() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    while segments(&disk)[0] == segment::path(Path::new(JOURNAL), 1) {
        node.round_with(100);
    }
    disk.crash();
    disk.remove(&segments(&disk)[0]).unwrap();
    assert_eq!(opening(&disk, &node), [false; LOGS]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(18, 1_000)))]

    /// The second fault hits the replay.
    #[test]
    fn log_is_whole_or_does_not_open_after_damage_of_the_journal(
        seed: u64,
        actions in prop::collection::vec(action(), 1..150),
        flips in prop::collection::vec((0usize..3, 0u64..16_384), 1..4),
        again in 0u64..30,
    ) {
        let disk = SimDisk::new(seed);
        let mut node = Node::create(&disk);
        node.act_all(&actions);
        // Damage of the last round looks like a crash. So the last ones have only empty copies, of one log.
        node.act(&Action::Join(0)).unwrap();
        node.act(&Action::Step(0, Step::Sync)).unwrap();
        for _ in 0..=flips.len() {
            prop_assume!(node.journal.copy(&mut node.logs[0].wal));
            node.journal.sync().unwrap();
        }
        disk.crash();
        let files = segments(&disk);
        for (file, offset) in flips {
            disk.flip_bit(&files[file % files.len()], offset, 0).unwrap();
        }
        disk.power_off_after(again);
        let _ = journal(&disk).recover(&dirs());
        disk.crash();
        let first = opening(&disk.fork(), &node);
        let _ = journal(&disk).recover(&dirs());
        disk.crash();
        prop_assert_eq!(opening(&disk, &node), first);
    }
}

#[test]
fn journal_stays_while_a_log_can_still_join_and_begins_again() {
    let disk = SimDisk::new(1);
    let mut node = Node::create(&disk);
    (0..LOGS).for_each(|log| node.act(&Action::Leave(log)).unwrap());
    let invitation = node.journal.invite(99).unwrap();
    node.journal.close().unwrap();
    assert_eq!(node.journal.held_bytes(), 16_384);
    drop(invitation);
    node.journal.close().unwrap();
    assert_eq!((node.journal.held_bytes(), segments(&disk).len()), (0, 0));
    (0..LOGS).for_each(|log| node.act(&Action::Join(log)).unwrap());
    node.round_with(100);
    disk.crash();
    assert_eq!(opening(&disk, &node), [true; LOGS]);
}
