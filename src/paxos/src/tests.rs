//! Scenarios for all parts of the library.

mod cancellation;
mod data_loss;
mod hosts;
mod participants;
mod prefixes;
mod reconfiguration;
mod rpc;
mod trimming;

use std::collections::BTreeMap;
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::net::UdpSocket;
use std::time::Duration;

use prost::Message as _;

use super::message::{Request, Response, Value};
use super::*;

const LONG: Duration = Duration::from_secs(60);

/// Too short for a retransmission.
const SHORT: Duration = Duration::from_millis(15);

/// Returns numbers below its argument, which depend only on the seed.
pub(crate) fn dice(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed;
    move |limit| {
        state = BuildHasherDefault::<DefaultHasher>::new().hash_one(state);
        state as usize % limit
    }
}

struct Setup {
    logs: Vec<MemoryLog>,
    network: Local,
    accept_quorum: u32,
    loss: u8,
}

impl Setup {
    fn new(acceptors: usize, accept_quorum: u32, loss: u8) -> Self {
        let logs: Vec<_> = (0..acceptors).map(|_| MemoryLog::default()).collect();
        let network = Local::new(logs.iter().map(|log| Acceptor::open(log.clone()).unwrap()).collect());
        Self { logs, network, accept_quorum, loss }
    }

    /// Restarts these acceptors, and stops the others.
    fn run_only(&self, running: &[usize]) {
        for (number, log) in self.logs.iter().enumerate() {
            self.network
                .replace(number, running.contains(&number).then(|| Acceptor::open(log.clone()).unwrap()));
        }
    }

    fn cluster(&self, seed: u64) -> Cluster {
        let cluster = Cluster::new(Lossy::new(self.network.connect(), self.loss, seed));
        cluster.with_accept_quorum(self.accept_quorum).with_timer(SimulatedTimer::default())
    }

    fn proposer(&self, server: u64) -> Proposer {
        proposer_of(self.cluster(server), server)
    }
}

fn proposer_of(cluster: Cluster, server: u64) -> Proposer {
    Proposer::new(cluster, IdGenerator::open(server, MemoryLog::default()).unwrap().with_clock(|| 0))
}

fn append(proposer: &mut Proposer, data: &str) -> Result<u64, Error> {
    let mut proposal = proposer.proposal(data)?;
    proposer.append(&mut proposal, LONG)
}

#[test]
fn acceptor_keeps_promises_and_votes_across_restarts() {
    let log = MemoryLog::default();
    // The round and the value of a request, then the promised round and the reported vote.
    let steps = [
        (2, None, 2, None),
        (1, Some("low"), 2, None),
        (2, None, 2, None),
        (4, Some("a"), 4, None),
        (3, Some("low"), 4, None),
        (3, None, 4, Some("a")),
        (5, None, 5, Some("a")),
        (5, Some("b"), 5, None),
        (6, None, 6, Some("b")),
    ];
    for (round, value, promised, vote) in steps {
        let value = value.map(|data| Value { data: data.into(), ..Value::default() });
        let request = Request { ballot: Some(Id { round, server: 1 }), value, ..Request::default() };
        let mut acceptor = Acceptor::open(log.clone()).unwrap();
        let [response, again] = [(); 2].map(|()| acceptor.handle(&request.encode_to_vec()).unwrap().unwrap());
        assert_eq!(response, again);
        let response = Response::decode(response.as_slice()).unwrap();
        assert_eq!(response.state.promised.round, promised, "{request:?}");
        assert_eq!(response.vote.map(|vote| vote.value.data), vote.map(Vec::from), "{request:?}");
    }
    for invalid in [vec![0xff], Request { slot: u64::MAX, ..Request::default() }.encode_to_vec()] {
        assert_eq!(Acceptor::open(log.clone()).unwrap().handle(&invalid).unwrap(), None);
    }
}

#[test]
fn decision_is_final_even_for_an_empty_value_and_another_majority() {
    let setup = Setup::new(3, 0, 0);
    for (server, running, data) in [(1, [0, 1], ""), (2, [1, 2], "other"), (3, [0, 2], "")] {
        setup.run_only(&running);
        let mut proposer = setup.proposer(server);
        let mut proposal = proposer.proposal(data).unwrap();
        assert_eq!(
            proposer.decide(&mut proposal, LONG).unwrap(),
            Chosen { value: Vec::new(), is_own: server == 1 }
        );
    }
}

#[test]
fn proposer_continues_with_two_of_five_but_a_new_one_needs_four() {
    let mut setup = Setup::new(5, 2, 0);
    let mut proposer = setup.proposer(1);
    append(&mut proposer, "a").unwrap();
    setup.run_only(&[0, 1]);
    assert_eq!(append(&mut proposer, "b").unwrap(), 1);
    setup.run_only(&[2, 3, 4]);
    assert!(matches!(append(&mut setup.proposer(2), "c"), Err(Error::Timeout)));
    setup.run_only(&[1, 2, 3, 4]);
    assert_eq!(append(&mut setup.proposer(3), "c").unwrap(), 2);
    setup.accept_quorum = 3;
    assert!(matches!(append(&mut setup.proposer(4), "d"), Err(Error::OtherQuorums)));
}

#[test]
fn interrupted_proposers_append_each_value_once_and_observers_agree() {
    for seed in 0..60 {
        let setup = Setup::new(5, 2 + (seed % 2) as u32, 25);
        let mut proposers = [0, 1, 2].map(|number| (setup.proposer(3 * seed + number), None));
        let (mut live, mut seen, mut appended) =
            (Observer::new(setup.cluster(!seed)), Vec::new(), BTreeMap::new());
        for turn in 0..90 {
            setup.run_only(&[0, 1, 2, 3, 4]);
            let (proposer, open) = &mut proposers[turn / 2 % 3];
            let (data, proposal) =
                open.get_or_insert_with(|| (vec![turn as u8], proposer.proposal([turn as u8]).unwrap()));
            match proposer.append(proposal, if turn < 84 { SHORT * (1 + turn as u32 % 5) } else { LONG }) {
                Ok(slot) => {
                    assert_eq!(appended.insert(slot, data.clone()), None, "seed {seed}");
                    *open = None;
                }
                Err(error) => assert!(matches!(error, Error::Timeout) && turn < 84, "seed {seed}: {error}"),
            }
            seen.extend(live.receive(SHORT));
        }
        let mut late = Observer::new(setup.cluster(seed));
        let all: Vec<_> = appended.iter().map(|_| late.receive(LONG).unwrap()).collect();
        assert!(all.starts_with(&seen) && all.into_iter().eq(appended), "seed {seed}");
    }
}

#[test]
fn observer_resumes_after_its_slot_and_reports_trimmed_slots() {
    let setup = Setup::new(3, 0, 0);
    let mut proposer = setup.proposer(1);
    for data in ["a", "b", "c"] {
        append(&mut proposer, data).unwrap();
    }
    (0..3).for_each(|number| setup.network.replace(number, None).unwrap().trim(2).unwrap());
    setup.run_only(&[0, 1, 2]);
    assert!(matches!(Observer::new(setup.cluster(0)).receive(LONG), Err(Error::Compacted { first: 2 })));
    let mut observer = Observer::after(setup.cluster(0), 1);
    assert_eq!(observer.receive(LONG).unwrap(), (2, b"c".to_vec()));
    assert!(matches!(observer.receive(SHORT), Err(Error::Timeout)));
    append(&mut setup.proposer(2), "d").unwrap();
    assert_eq!(observer.receive(LONG).unwrap(), (3, b"d".to_vec()));
}

#[test]
fn ids_increase_when_the_clock_stops_or_goes_back_across_restarts() {
    let log = MemoryLog::default();
    let rounds = [(100, 0), (100, 0), (5, 0), (200, 0), (200, 900)].map(|(time, round)| {
        let mut ids = IdGenerator::open(300, log.clone()).unwrap().with_clock(move || time);
        ids.next_above(Id { round, server: 301 }).unwrap()
    });
    assert_eq!(rounds, [100, 101, 102, 200, 901].map(|round| Id { round, server: 300 }));
}

#[test]
fn logs_replace_list_and_remove_records() {
    let directory = tempfile::tempdir().unwrap();
    let expected = [(3, b"c".to_vec()), (7, b"d".to_vec())];
    let logs: [Box<dyn Log>; 2] =
        [Box::new(MemoryLog::default()), Box::new(FileLog::open(&directory).unwrap())];
    assert!(FileLog::open(&directory).is_err(), "the log is locked");
    for mut log in logs {
        for (number, data) in [(7, b"a"), (1, b"b"), (3, b"c")] {
            log.record(number, data).unwrap();
        }
        log.remove(0..3).unwrap();
        log.record(7, b"d").unwrap();
        assert_eq!(log.range(0..99).unwrap(), expected);
        assert_eq!(log.range(log.last().unwrap().unwrap()..2).unwrap(), []);
    }
    assert_eq!(FileLog::open(&directory).unwrap().range(0..99).unwrap(), expected);
}

#[test]
fn file_log_drops_a_damaged_record_only_if_it_was_not_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("records");
    let mut log = FileLog::open(&directory).unwrap();
    let [before, whole] = [1, 2].map(|number| {
        log.record(number, &[7; 40]).unwrap();
        fs::read(&path).unwrap()
    });
    drop(log);
    let last_of = |content: &[u8]| {
        fs::write(&path, content).unwrap();
        FileLog::open(&directory).and_then(|log| log.last()).map_err(|error| error.kind())
    };
    for at in 0..whole.len() {
        let (mut flipped, mut zeroed) = (whole.clone(), whole.clone());
        flipped[at] ^= 1;
        zeroed[at..].fill(0);
        for damaged in [&flipped, &zeroed, &whole[..at]] {
            assert_eq!(last_of(damaged), Err(std::io::ErrorKind::InvalidData), "byte {at}");
            if at >= before.len() && at % 5 == 0 {
                let interrupted = [&before, &damaged[before.len()..]].concat();
                assert_eq!(last_of(&interrupted), Ok(Some(1)), "byte {at}");
            }
        }
    }
    assert_eq!(last_of(&[&whole[..], &[0; 64]].concat()), Ok(Some(2)));
}

#[test]
fn acceptor_stops_responding_after_a_failed_write() {
    let directory = tempfile::tempdir().unwrap();
    let mut acceptor = Acceptor::open(FileLog::open(&directory).unwrap()).unwrap();
    fs::create_dir(directory.path().join("records.next")).unwrap();
    assert!(acceptor.trim(1).is_err());
    assert!(acceptor.handle(&Request::default().encode_to_vec()).is_err());
}

#[test]
fn largest_value_is_chosen_over_udp_while_one_acceptor_is_silent() {
    let bind = || UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut sockets = vec![bind(), bind(), bind()];
    let addresses: Vec<_> = sockets.iter().map(|socket| socket.local_addr().unwrap()).collect();
    for socket in sockets.drain(1..) {
        let mut acceptor = Acceptor::open(MemoryLog::default()).unwrap();
        std::thread::spawn(move || while Udp::serve_one(&socket, &mut acceptor).is_ok() {});
    }
    let cluster = || Cluster::new(Udp::new(bind(), addresses.clone()));
    let mut proposer = Proposer::new(cluster(), IdGenerator::open(1, MemoryLog::default()).unwrap());
    let value = "x".repeat(VALUE_BYTES_MAX);
    assert!(matches!(append(&mut proposer, &format!("{value}x")), Err(Error::TooLarge(_))));
    append(&mut proposer, &value).unwrap();
    assert_eq!(Observer::new(cluster()).receive(LONG).unwrap(), (0, value.into_bytes()));
}

#[test]
fn decided_proposal_is_not_appended_again() {
    let mut proposer = Setup::new(3, 0, 0).proposer(1);
    let mut proposal = proposer.proposal("a").unwrap();
    proposer.decide(&mut proposal, LONG).unwrap();
    assert_eq!(proposer.append(&mut proposal, LONG).unwrap(), 0);
}

#[test]
fn stray_prepare_disables_the_cluster_only_with_another_number_of_acceptors() {
    for (round, acceptors, accept_quorum) in [(u64::MAX, 3, 2), (1, 3, 1), (1, 5, 2)] {
        let mut setup = Setup::new(3, 0, 0);
        let sizes = message::Sizes { acceptors, accept_quorum, first_slot: 0 };
        let request = Request { ballot: Some(Id { round, server: 9 }), sizes, ..Request::default() };
        setup.network.send(0, &request.encode_to_vec());
        assert_eq!(append(&mut setup.proposer(1), "a").is_ok(), acceptors == 3, "{request:?}");
    }
}

#[test]
fn repeated_accept_is_written_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut acceptor = Acceptor::open(FileLog::open(&directory).unwrap()).unwrap();
    let request =
        Request { ballot: Some(Id::default()), value: Some(Value::default()), ..Request::default() };
    let [first, second] = [(); 2].map(|()| {
        acceptor.handle(&request.encode_to_vec()).unwrap();
        fs::read(directory.path().join("records")).unwrap()
    });
    assert_eq!(first, second);
}

#[test]
fn retransmissions_slow_down() {
    struct Silent(usize);
    impl Transport for Silent {
        fn acceptors(&self) -> usize {
            1
        }

        fn send(&mut self, _: usize, _: &[u8]) {
            self.0 += 1;
            assert!(self.0 < 200);
        }

        fn receive(&mut self, _: Duration) -> Option<(usize, Vec<u8>)> {
            None
        }
    }
    let mut cluster = Cluster::new(Silent(0)).with_timer(SimulatedTimer::default());
    assert!(cluster.ask(Request::default(), LONG, &|_| false).unwrap().is_empty());
}
