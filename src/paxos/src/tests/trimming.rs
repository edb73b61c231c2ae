//! Trims of running participants.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

use synod_effort::by_effort;

use super::dice;
use super::hosts::{Host, hosts};
use super::rpc::{TIMEOUT, eventually};
use crate::{Error, Membership, Remote, Security, Submission};

fn bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| bytes(&entry.unwrap().path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

fn membership(version: u64, hosts: &[Host]) -> Membership {
    Membership::new(version, hosts.iter().map(|host| host.member.clone())).unwrap()
}

#[test]
fn trim_frees_all_files_and_a_participant_behind_it_continues() {
    let mut hosts = hosts();
    let members = membership(1, &hosts);
    let [a, b, c] = &mut hosts;
    a.start();
    b.start();
    let large = Submission::new(vec![1_u8; 100_000]).unwrap();
    assert_eq!(a.participant().append(&large, TIMEOUT).unwrap(), 0);
    a.participant().reconfigure(&members, TIMEOUT).unwrap();
    a.append(&"x".repeat(100_000));
    let kept = a.append("kept");
    let early = a.participant().trim(kept + 2, TIMEOUT);
    assert!(matches!(early, Err(Error::Io(error)) if error.kind() == ErrorKind::InvalidInput));
    assert!(bytes(a.volume.path()) > 400_000);
    a.participant().trim(kept, TIMEOUT).unwrap();
    assert!(bytes(a.volume.path()) < 10_000);
    eventually(|| bytes(b.volume.path()) < 10_000);

    a.stop();
    b.start();
    c.start();
    assert_eq!(c.participant().append(&large, TIMEOUT).unwrap(), 0);
    let last = c.append("last");
    assert_eq!(c.participant().membership(), members);
    let remote = Remote::new(&[&c.member.address], Security::plain_text()).unwrap();
    for mut observation in [c.participant().observe(0), remote.observe(0).unwrap()] {
        assert!(matches!(observation.receive(TIMEOUT), Err(Error::Compacted { first }) if first == kept));
    }
    let mut observation = remote.observe(kept).unwrap();
    assert_eq!(observation.receive(TIMEOUT).unwrap(), (kept, b"kept".to_vec()));
    assert_eq!(observation.receive(TIMEOUT).unwrap(), (last, b"last".to_vec()));
}

/// The seed selects the faults. The order of the threads varies.
#[test]
fn acknowledged_values_survive_a_wipe_during_a_trim_while_a_member_lags() {
    for seed in 0..by_effort(1, 30) {
        let (mut hosts, mut roll) = (hosts(), dice(seed));
        hosts.iter_mut().for_each(Host::start);
        eventually(|| hosts.iter().all(|host| host.participant().servers_met() == 2));
        let mut acknowledged: BTreeMap<u64, String> = BTreeMap::new();
        let mut append = |host: &Host| {
            let value = acknowledged.len().to_string();
            let slot = host.append(&value);
            assert_eq!(acknowledged.insert(slot, value), None, "seed {seed}");
            slot
        };
        hosts.rotate_left(roll(3));
        let [intact, wiped, lagging]: [usize; 3] = [0, 1, 2];
        for _ in 0..roll(3) {
            append(&hosts[roll(3)]);
        }
        hosts[lagging].stop();
        let trimmer = roll(2);
        let first = [(); 4].map(|()| append(&hosts[trimmer]))[1 + roll(3)];
        let trimmed = hosts[trimmer].participant().trim(first, Duration::from_micros(1 << roll(20)));
        assert!(matches!(trimmed, Ok(()) | Err(Error::Timeout)), "seed {seed}: {trimmed:?}");
        thread::scope(|scope| {
            let [intact, wiped, _] = &mut hosts;
            scope.spawn(move || intact.stop());
            wiped.wipe();
        });

        let earlier = roll(2);
        hosts[wiped + earlier].start();
        hosts[lagging - earlier].start();
        eventually(|| hosts[wiped].reports_data_loss());
        hosts[intact].start();
        append(&hosts[roll(3)]);

        hosts[wiped].wipe();
        hosts[wiped].member.server = 3;
        hosts[wiped].start();
        let members = membership(1, &hosts);
        hosts[roll(3)].participant().reconfigure(&members, TIMEOUT).unwrap();
        eventually(|| hosts.iter().all(|host| host.participant().membership() == members));
        hosts[intact].stop();
        append(&hosts[wiped + roll(2)]);
        hosts[intact].start();
        for host in &hosts {
            let mut observation = host.participant().observe(first);
            for (slot, value) in acknowledged.range(first..) {
                let expected = (*slot, value.clone().into_bytes());
                assert_eq!(observation.receive(TIMEOUT).unwrap(), expected, "seed {seed}");
            }
        }
    }
}
