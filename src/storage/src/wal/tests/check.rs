//! The check of an open log, and the replacement of damaged segments.

use super::*;

/// A log with three segments and a spare one.
fn filled(disk: &SimDisk) -> Wal {
    let mut wal = create(disk);
    wal.append(&Batch { hard_state: Some(hard_state(1, 7, 0)), ..Batch::default() }).unwrap();
    append_groups(&mut wal, 1, 40, 1_000);
    wal.prepare_spare(u64::MAX).unwrap();
    assert_eq!(wal.place().0, 3);
    wal
}

fn check(wal: &Wal) -> Result<()> {
    wal.checker().check(&mut |_| {})
}

fn truncate(wal: &mut Wal, index: u64) {
    wal.append(&Batch { snapshot_mark: Some(mark(index, 1)), ..Batch::default() }).unwrap();
    wal.sync().unwrap();
    wal.truncate_up_to(LogIndex(index)).unwrap();
}

#[test]
fn check_finds_damage_in_any_record_also_in_the_last() {
    let disk = SimDisk::new(1);
    let wal = filled(&disk);
    for (sequence, end) in [(1, 15_000), (2, 15_000), (3, wal.place().1)] {
        for offset in (64..end).step_by(997).chain([0, end - 1]) {
            disk.flip_bit(&segment_path(sequence), offset, 1).unwrap();
            assert!(matches!(check(&wal), Err(WalError::Corrupt { .. })), "{sequence} at {offset}");
            disk.flip_bit(&segment_path(sequence), offset, 1).unwrap();
        }
    }
    check(&wal).unwrap();
}

#[test]
fn check_ignores_writes_and_truncations_while_it_runs() {
    for truncate_at in (0..120).step_by(7) {
        let (mut wal, mut pauses) = (filled(&SimDisk::new(1)), 0);
        let checker = wal.checker();
        let mut write = |_| {
            if pauses == truncate_at {
                append_groups(&mut wal, 41, 60, 1_000);
                truncate(&mut wal, 25 + truncate_at % 30);
                append_groups(&mut wal, 61, 100, 1_000);
            }
            pauses += 1;
        };
        checker.check(&mut write).unwrap();
        check(&wal).unwrap();
    }
}

#[test]
fn abandoned_segments_are_damage_until_they_are_truncated() {
    for missing in [&[1][..], &[2], &[3], &[3, 4], &[1, 2, 3, 4]] {
        let disk = SimDisk::new(1);
        let mut wal = filled(&disk);
        missing.iter().for_each(|sequence| disk.remove(&segment_path(*sequence)).unwrap());
        assert!(check(&wal).is_err());
        wal.abandon_segments().unwrap();
        assert!(matches!(try_open(&disk.fork()), Err(WalError::Corrupt { .. })), "{missing:?}");
        append_groups(&mut wal, 41, 42, 1_000);
        wal.abandon_segments().unwrap();
        truncate(&mut wal, 40);
        check(&wal).unwrap();
        disk.crash();
        let (_, recovered) = open(&disk);
        assert_eq!(recovered.hard_state, hard_state(1, 7, 40));
        assert_eq!(recovered.entries, [entry(41, 1, 1_000), entry(42, 1, 1_000)]);
    }
}
