//! Tests of the space that a log reports and frees.

use proptest::prelude::*;
use synod_effort::by_effort;

use super::crash::{Run, Step, step};
use super::*;

const SMALL: u64 = 4096;

fn file_bytes(disk: &SimDisk) -> u64 {
    let names = disk.list(Path::new(DIR)).unwrap();
    names.iter().map(|name| disk.contents(&Path::new(DIR).join(name)).unwrap().len() as u64).sum()
}

fn cover(wal: &mut Wal, index: u64) {
    wal.append(&Batch { snapshot_mark: Some(mark(index, 1)), ..Batch::default() }).unwrap();
    wal.sync().unwrap();
    wal.truncate_up_to(LogIndex(index)).unwrap();
}

fn free(wal: &mut Wal) -> Result<()> {
    wal.set_space_short(true)?;
    wal.prepare_spare(u64::MAX)?;
    wal.shrink()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(18, 300)))]

    #[test]
    fn space_matches_the_files_and_ends_with_the_entries(steps in prop::collection::vec(step(), 1..80)) {
        let disk = SimDisk::new(1);
        let mut run = Run { wal: create(&disk), model: Model::new(State::default()), term: 1 };
        for step in &steps {
            run.step(step).unwrap();
            run.step(&Step::Write).unwrap();
            prop_assert_eq!(run.wal.space().held_bytes, file_bytes(&disk));
        }
        let space = run.wal.space();
        disk.set_capacity_bytes(Some(space.held_bytes + space.needed_bytes));
        run.wal.prepare_spare(u64::MAX).unwrap();
        disk.set_capacity_bytes(None);
        cover(&mut run.wal, 1_000);
        free(&mut run.wal).unwrap();
        prop_assert_eq!(run.wal.space().removable_bytes, 0);
        // The current segment, a spare one and an unfinished one.
        prop_assert!(file_bytes(&disk) <= 3 * SMALL);
    }
}

#[test]
fn emptied_log_shrinks_on_a_full_disk_despite_a_crash_at_any_change() {
    for boundary in 0..=30 {
        for seed in 0..by_effort(2, 12) {
            let disk = SimDisk::new(seed * 100 + boundary);
            let mut wal = create(&disk);
            append_groups(&mut wal, 1, 40, 1000);
            wal.append(&Batch { hard_state: Some(hard_state(9, 3, 40)), ..Batch::default() }).unwrap();
            wal.prepare_spare(6_000).unwrap();
            cover(&mut wal, 40);
            assert_eq!(wal.space().spare_bytes, 2 * 16_384 + 6_000);
            disk.set_capacity_bytes(Some(file_bytes(&disk)));
            disk.power_off_after(boundary);
            assert!(free(&mut wal).is_ok() || boundary < 30);
            disk.crash();
            let (mut wal, recovered) = open(&disk);
            let expected = State { hard_state: hard_state(9, 3, 40), mark: mark(40, 1), entries: Vec::new() };
            assert_eq!(State::of(&recovered), expected);
            free(&mut wal).unwrap();
            assert_eq!(file_bytes(&disk), SMALL);
        }
    }
}

#[test]
fn busy_log_uses_its_large_segment_until_a_snapshot_and_frees_it_with_the_next() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    append_groups(&mut wal, 1, 3, 100);
    free(&mut wal).unwrap();
    assert_eq!(wal.place().0, 1);
    cover(&mut wal, 2);
    wal.shrink().unwrap();
    append_groups(&mut wal, 4, 5, 100);
    assert_eq!(wal.space().removable_bytes, 16_384);
    cover(&mut wal, 4);
    assert_eq!(file_bytes(&disk), SMALL);
    append_groups(&mut wal, 6, 6, 6_000);
    assert_eq!(file_bytes(&disk), 3 * SMALL, "a large entry gets a segment of its size");
    wal.set_space_short(false).unwrap();
    assert_eq!(wal.space().needed_bytes, 16_384);
    disk.crash();
    assert_eq!(open(&disk).1.entries, [entry(5, 1, 100), entry(6, 1, 6_000)]);
}
