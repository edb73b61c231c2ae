//! Comparison of the states of three members.

use synod_types::Error;

use super::*;

const MEMBERS: [u64; 3] = [1, 2, 3];

/// Three members that exchange their messages without delay.
struct Group {
    now: Monotonic,
    replicas: Vec<Replica>,
    failed: BTreeMap<u64, Error>,
}

impl Group {
    /// Starts the members. The state of each one contains this value in a place that only the hash covers.
    fn with_states(states: [u8; 3]) -> Self {
        let mut bootstrap_configuration = bootstrap_configuration(Limits::default());
        bootstrap_configuration.members =
            MEMBERS.map(|id| Member { id, node: format!("node-{id}"), ..Member::default() }).into();
        let now = Monotonic::from_nanos(1);
        let replica = |(id, state): (u64, u8)| {
            let mut store = MemoryStore::default();
            bootstrap_configuration.write(&mut store).unwrap();
            store.put(Table::Data, b"damaged", &[state]).unwrap();
            let snapshot = bootstrap_configuration.metadata();
            let start = Start { snapshot: snapshot.clone(), ..Start::default() };
            let protocol = Raft::new(now, MemberId(id), raft::Options::default(), start).unwrap();
            let machine = Machine::load(Box::new(store), History::default(), Features::default()).unwrap();
            Replica::new(now, MemberId(id), Options::default(), Box::new(protocol), machine, snapshot, 0)
        };
        let replicas = MEMBERS.into_iter().zip(states).map(replica).collect();
        Self { now, replicas, failed: BTreeMap::new() }
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now = self.now + ms(5);
            for (position, id) in MEMBERS.into_iter().enumerate() {
                for effect in self.replicas[position].flush(self.now) {
                    match effect {
                        Effect::Send(to, message) => {
                            let to = usize::try_from(to.get() - 1).unwrap();
                            let message = crate::wire::message_to_wire(message);
                            let message = crate::wire::message_from_wire(message).unwrap();
                            self.replicas[to].handle(self.now, Input::Message(message));
                        }
                        Effect::Persist(persist) => {
                            self.replicas[position].handle(self.now, Input::Persisted(persist.token));
                        }
                        Effect::Failed(error) => drop(self.failed.insert(id, error)),
                        _ => {}
                    }
                }
            }
        }
    }

    fn differences(&self) -> Vec<String> {
        let statuses = self.replicas.iter().map(Replica::status);
        statuses
            .filter_map(|status| status.state_difference)
            .map(|error| error.message().to_owned())
            .collect()
    }
}

#[test]
fn members_with_equal_states_continue() {
    let mut group = Group::with_states([1, 1, 1]);
    group.run(Duration::from_secs(25));
    assert!(group.failed.is_empty(), "{:?}", group.failed);
    assert!(group.differences().is_empty());
}

#[test]
fn member_with_another_state_than_the_majority_stops() {
    for damaged in MEMBERS {
        let mut group = Group::with_states(MEMBERS.map(|id| u8::from(id == damaged)));
        group.run(Duration::from_secs(25));
        assert_eq!(group.failed.keys().collect::<Vec<_>>(), [&damaged]);
        let error = &group.failed[&damaged];
        assert_eq!(error.code(), ErrorCode::Corrupt);
        assert!(error.message().contains("differs from that of a majority"), "{error}");
        let leads = |replica: &Replica| replica.leadership().role == synod_protocol::Role::Leader;
        let healthy = group.replicas.iter().filter(|replica| replica.status().member != MemberId(damaged));
        assert_eq!(healthy.filter(|replica| leads(replica)).count(), 1, "the others continue");
    }
}

#[test]
fn members_without_majority_continue_and_report_the_difference() {
    let mut group = Group::with_states([1, 2, 3]);
    group.run(Duration::from_secs(25));
    assert!(group.failed.is_empty(), "{:?}", group.failed);
    let differences = group.differences();
    assert_eq!(differences.len(), 1, "only the leader reports it: {differences:?}");
    assert!(
        differences[0].starts_with("members 1 and 2 have different states after log entry"),
        "{differences:?}"
    );
}
