//! Tests with damaged segments. The log must detect the loss of records that might have been acknowledged, and must not
//! return wrong records.

use proptest::prelude::*;
use synod_effort::by_effort;

use super::*;

/// Creates a log of several groups, and returns the segment and offset at which each group ends.
fn log_of_groups(disk: &SimDisk, groups: u64, payload_bytes: usize) -> Vec<(u64, u64)> {
    let mut wal = create(disk);
    let mut ends = Vec::new();
    for index in 1..=groups {
        append_groups(&mut wal, index, index, payload_bytes);
        ends.push(wal.place());
    }
    ends
}

/// Flips a bit, opens the log, and restores the bit.
fn open_flipped(disk: &SimDisk, sequence: u64, offset: u64) -> Result<Recovered> {
    let bit = (offset % 8) as u8;
    let bytes = disk.contents(&segment_path(sequence)).unwrap();
    disk.flip_bit(&segment_path(sequence), offset, bit).unwrap();
    let result = try_open(disk).map(|(_, recovered)| recovered);
    disk.write_file(&segment_path(sequence), &bytes).unwrap();
    result
}

#[test]
fn flipped_bit_before_valid_records_is_corruption() {
    let disk = SimDisk::new(1);
    let ends = log_of_groups(&disk, 14, 1700);
    let intact = {
        let copy = copy(&disk);
        open(&copy).1
    };
    let (last_segment, last_group) = ends[ends.len() - 2];
    assert_eq!(last_segment, 2);
    let (step, mut rejected, mut harmless) = (by_effort(23, 3), 0, 0);
    for sequence in 1..=2 {
        let end = if sequence == 1 { 16_384 } else { last_group };
        for offset in (0..end).step_by(step) {
            match open_flipped(&copy(&disk), sequence, offset) {
                Err(WalError::Corrupt { segment, .. }) => {
                    // Without its header, segment 2 looks unused, so the log ends in segment 1.
                    let started = sequence == 2 && offset >= segment::HEADER_BYTES as u64;
                    assert_eq!(segment, segment_path(1 + u64::from(started)), "at {sequence}:{offset}");
                    rejected += 1;
                }
                // After the last record of a segment and between records, no data is lost.
                Ok(recovered) => {
                    assert_eq!(recovered.entries, intact.entries, "at {sequence}:{offset}");
                    harmless += 1;
                }
                Err(error) => panic!("at {sequence}:{offset}: {error}"),
            }
        }
    }
    assert!(rejected * step > 18_000 && harmless * step < 2_400, "{rejected} {harmless}");
}

#[test]
fn flipped_bit_in_the_last_group_truncates_that_group() {
    let disk = SimDisk::new(1);
    let ends = log_of_groups(&disk, 5, 200);
    let (start, end) = (ends[3].1, ends[4].1);
    for offset in start..end {
        let recovered = open_flipped(&copy(&disk), 1, offset).unwrap();
        assert_eq!(recovered.entries.len(), 4, "at {offset}");
    }
}

#[test]
fn flipped_bit_in_the_last_group_of_a_sealed_log_is_corruption() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    append_groups(&mut wal, 1, 4, 200);
    let start = wal.place().1;
    append_groups(&mut wal, 5, 5, 200);
    let end = wal.place().1;
    wal.seal().unwrap();
    drop(wal);
    for offset in start..end {
        let result = open_flipped(&copy(&disk), 1, offset);
        assert!(matches!(result, Err(WalError::Corrupt { .. })), "at {offset}");
    }
}

#[test]
fn hole_in_an_unsynced_group_is_a_torn_tail() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    append_groups(&mut wal, 1, 3, 200);
    let hole = wal.place().1;
    append(&mut wal, &[entry(4, 1, 200), entry(5, 1, 200), entry(6, 1, 200)]).unwrap();
    wal.sync().unwrap();
    drop(wal);
    disk.flip_bit(&segment_path(1), hole, 1).unwrap();
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.entries.len(), 3);
    assert_eq!(recovered.torn_tail_bytes, 3 * 256);
    assert_eq!(open(&disk).1.entries.len(), 3);
}

/// The first records of the new epoch end exactly where a leftover record of the discarded group starts. That record
/// has the sequence number that is expected next.
#[test]
fn open_ignores_leftover_records_of_a_truncated_group() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    let block = group::BLOCK_BYTES as u64;
    let hole = block - 176;
    let filler = hole - wal.place().1 - record::HEADER_BYTES as u64;
    append(&mut wal, &[entry(1, 1, filler as usize)]).unwrap();
    wal.sync().unwrap();
    assert_eq!(wal.place().1, hole);
    wal.append(&Batch {
        entries: &[entry(2, 1, 0)],
        hard_state: Some(HardState::default()),
        ..Batch::default()
    })
    .unwrap();
    append(&mut wal, &[entry(3, 1, 0), entry(4, 1, 0)]).unwrap();
    wal.sync().unwrap();
    let stale_lsn = wal.appended();
    drop(wal);
    disk.flip_bit(&segment_path(1), hole, 1).unwrap();

    let (wal, recovered) = open(&disk);
    assert_eq!(recovered.entries.len(), 1);
    assert_eq!((wal.place().1, wal.appended().next()), (block, stale_lsn));
    drop(wal);
    let bytes = disk.contents(&segment_path(1)).unwrap();
    let seed = crc32c::crc32c(&SALT.to_le_bytes());
    let stale = record::decode_header(&bytes[block as usize..], seed).unwrap();
    assert_eq!(stale.place.lsn, stale_lsn, "the bytes are still there");
    assert_eq!(open(&disk).1.entries.len(), 1);
}

/// An earlier open found a longer log and crashed. It left its hard state exactly where that of the next open ends.
#[test]
fn open_ignores_leftover_records_of_a_failed_open() {
    let disk = SimDisk::new(1);
    let mut wal = create(&disk);
    let block = group::BLOCK_BYTES as u64;
    let filler = block - 176 - wal.place().1 - record::HEADER_BYTES as u64;
    append(&mut wal, &[entry(1, 1, filler as usize)]).unwrap();
    wal.sync().unwrap();
    let place = record::Place { epoch: 2, lsn: Lsn(wal.appended().get() + 4), synced: Lsn(1) };
    drop(wal);
    let (vote, seed) = (99_u64.to_le_bytes(), crc32c::crc32c(&SALT.to_le_bytes()));
    let mut left = Vec::new();
    let body = record::Body::hard_state(&HardState::default(), &vote);
    record::encode(&mut left, seed, place, &body);
    let mut bytes = disk.contents(&segment_path(1)).unwrap();
    bytes[block as usize..][..left.len()].copy_from_slice(&left);
    disk.write_file(&segment_path(1), &bytes).unwrap();

    let (wal, _) = open(&disk);
    assert_eq!((wal.place().1, wal.appended().next()), (block, place.lsn));
    drop(wal);
    assert_eq!(open(&disk).1.hard_state, HardState::default());
}

#[test]
fn truncated_or_missing_segment_is_corruption() {
    let disk = SimDisk::new(1);
    let ends = log_of_groups(&disk, 30, 1700);
    assert!(ends.last().unwrap().0 >= 4);
    let last = ends.last().unwrap().0;
    for sequence in 1..=last {
        // A file gets the name of a segment only when it has its full size. So a file without space for a header was
        // truncated.
        let header = segment::HEADER_BYTES as u64;
        for size in (0..16_384).step_by(1000).chain([1, 35, header - 1, header]) {
            let disk = copy(&disk);
            disk.truncate(&segment_path(sequence), size).unwrap();
            let result = try_open(&disk);
            assert!(matches!(result, Err(WalError::Corrupt { .. })), "{sequence} cut to {size}");
        }
        if sequence < last {
            let disk = copy(&disk);
            disk.remove(&segment_path(sequence)).unwrap();
            assert!(matches!(try_open(&disk), Err(WalError::Corrupt { .. })), "without {sequence}");
        }
    }
}

#[test]
fn segment_with_wrong_file_name_is_corruption() {
    let disk = SimDisk::new(1);
    let ends = log_of_groups(&disk, 20, 1700);
    let last = ends.last().unwrap().0;
    disk.rename(&segment_path(last), &segment_path(last - 1)).unwrap();
    assert!(matches!(try_open(&disk), Err(WalError::Corrupt { .. })));
}

#[test]
fn segment_of_another_log_is_corruption() {
    let (disk, other) = (SimDisk::new(1), SimDisk::new(1));
    let ends = log_of_groups(&disk, 14, 1700);
    assert_eq!(ends.last().unwrap().0, 2);
    let mut wal = Wal::create(arc(&other), Path::new(DIR), SALT + 1, options()).unwrap();
    append_groups(&mut wal, 1, 14, 1700);
    disk.write_file(&segment_path(2), &other.contents(&segment_path(2)).unwrap()).unwrap();
    assert!(matches!(try_open(&disk), Err(WalError::Corrupt { .. })));
}

/// Copies the files to a new disk.
fn copy(disk: &SimDisk) -> SimDisk {
    let copy = SimDisk::new(0);
    copy.create_dir_all(Path::new(DIR)).unwrap();
    for name in disk.list(Path::new(DIR)).unwrap() {
        let path = Path::new(DIR).join(name);
        copy.write_file(&path, &disk.contents(&path).unwrap()).unwrap();
    }
    copy
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_effort(16, 256)))]

    #[test]
    fn open_rejects_random_bytes(bytes in prop::collection::vec(any::<u8>(), 0..5000), fill: u8) {
        let disk = SimDisk::new(1);
        disk.create_dir_all(Path::new(DIR)).unwrap();
        for content in [&bytes[..], &[fill; 16_384]] {
            disk.write_file(&segment_path(1), content).unwrap();
            prop_assert!(try_open(&disk).is_err());
        }
    }

    /// Any damage results in an error, or in a state that the log has had.
    #[test]
    fn open_never_returns_a_wrong_state_from_overwritten_bytes(
        at in 0u64..32_768, damage in prop::collection::vec(any::<u8>(), 1..200)
    ) {
        let disk = SimDisk::new(1);
        let mut wal = create(&disk);
        let mut model = Model::new(State::default());
        for index in 1..=14 {
            let entries = [entry(index, 1, 1700)];
            let batch = Batch {
                entries: &entries,
                hard_state: Some(hard_state(index, 1, index)),
                ..Batch::default()
            };
            wal.append(&batch).unwrap();
            model.append(&batch);
            if index == 13 {
                model.sync();
            }
            wal.sync().unwrap();
        }
        drop(wal);
        let path = segment_path(1 + at / 16_384);
        let mut bytes = disk.contents(&path).unwrap();
        let before = bytes.clone();
        for (to, from) in bytes[(at % 16_384) as usize..].iter_mut().zip(&damage) {
            *to = *from;
        }
        // A header with another version and more changes looks like one of a newer version, which must not count as damaged.
        let differs = |range: std::ops::Range<usize>| bytes[range.clone()] != before[range];
        let can_be_newer = !differs(0..8) && differs(12..16) && (differs(8..12) || differs(16..64));
        disk.write_file(&path, &bytes).unwrap();
        match try_open(&disk) {
            Ok((_, recovered)) => model.check(&recovered),
            Err(WalError::NewerVersion { offset: 0, .. }) if can_be_newer => {}
            Err(error) => prop_assert!(matches!(error, WalError::Corrupt { .. }), "{error}"),
        }
    }
}

#[test]
fn zeros_of_any_length_before_a_valid_record_are_corruption() {
    for payload_bytes in (0..3_000).step_by(record::ALIGNMENT_BYTES) {
        let disk = SimDisk::new(1);
        let ends = log_of_groups(&disk, 3, payload_bytes);
        let mut bytes = disk.contents(&segment_path(1)).unwrap();
        bytes[ends[0].1 as usize..ends[1].1 as usize].fill(0);
        disk.write_file(&segment_path(1), &bytes).unwrap();
        assert!(matches!(try_open(&disk), Err(WalError::Corrupt { .. })), "{payload_bytes}");
    }
}
