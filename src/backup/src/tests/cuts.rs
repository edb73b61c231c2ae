//! Cuts at every entry of concurrent transactions and transfers: with skewed clocks, and with partitions whose uploads lag.

use object_store::memory::InMemory;
use synod_effort::by_effort;
use synod_primitives::{Stage, open_transactions};
use synod_proto::list::v1 as list;
use synod_proto::map::v1::transact_request::{Operation, operation};
use synod_proto::map::v1::{self as map, Transaction};
use synod_proto::primitive::v1::transfer_request::{Add, Begin, End, Step, Take};
use synod_proto::primitive::v1::{TransferRequest, TransferResponse, Transferred};
use synod_proto::samples::SeededRandom;

use super::*;

const PARTITIONS: u32 = 3;

/// The primitive that answers for all transfers.
const TRANSFERS: PrimitiveId = PrimitiveId(4);

/// A client that executes one transaction or transfer, one command at a time.
struct Client {
    /// The partitions in the order of their steps, each with its key or list. The first one decides.
    places: Vec<(u32, String)>,
    is_transfer: bool,
    commits: bool,
    steps: usize,
    transaction: Option<Transaction>,
    /// The time at which it has committed, by the true clock.
    committed_ms: Option<u64>,
}

impl Client {
    fn new(number: u64, random: &mut SeededRandom) -> Self {
        let (is_transfer, first, slots) =
            (number % 3 == 2, random.below(3) as u32, SlotTable::new(PARTITIONS).unwrap());
        let count = if is_transfer { 2 } else { random.between(2, 3) as u32 };
        let name_on = |partition: u32| {
            let mut names = (0..1_000).map(|attempt| format!("n{number}-{attempt}"));
            (partition, names.find(|name| slots.partition_of(name.as_bytes()).get() == partition).unwrap())
        };
        let places = (0..count).map(|offset| name_on((first + offset) % PARTITIONS)).collect();
        Self {
            places,
            is_transfer,
            commits: !random.one_in(5),
            steps: 0,
            transaction: None,
            committed_ms: None,
        }
    }

    fn is_done(&self) -> bool {
        self.steps > 2 * self.places.len()
    }

    /// The partition and the command of a step: prepare all, decide, resolve the others, forget.
    fn command(&self, step: usize) -> (usize, Proposal) {
        let (count, transaction) = (self.places.len(), self.transaction);
        let ((partition, name), begun_at) =
            (&self.places[step % count], transaction.unwrap_or_default().begun_at);
        let (partition, commit) = (*partition as usize, self.commits);
        if self.is_transfer {
            let value = Some(Transferred { value: "moved".into(), ..Default::default() });
            let step = match step {
                0 => Step::Begin(Begin {}),
                1 => Step::Take(Take::default()),
                2 if commit => Step::Add(Add { value, to_front: false, source: self.places[1].0 }),
                3 => Step::Resolve(commit),
                _ => Step::End(End {}),
            };
            return (
                partition,
                command(name, Write::ListTransfer(TransferRequest { transaction, step: Some(step) })),
            );
        }
        let write = if step < count {
            let put = map::PutRequest { key: name.clone(), value: "written".into(), ..Default::default() };
            let operations = vec![Operation { operation: Some(operation::Operation::Put(put)), number: 1 }];
            Write::MapPrepare(map::PrepareRequest { transaction, operations, timeout_ms: 5_000 })
        } else if step == count {
            let participants = self.places[1..].iter().map(|(partition, _)| *partition).collect();
            Write::MapDecide(map::DecideRequest { begun_at, commit, participants })
        } else if step < 2 * count {
            Write::MapResolve(map::ResolveRequest { transaction, commit })
        } else {
            Write::MapForget(map::ForgetRequest { begun_at })
        };
        (partition, command("m", write))
    }

    fn step(&mut self, nodes: &[Node], now_ms: u64) {
        let (partition, proposal) = self.command(self.steps);
        let response = nodes[partition].propose(proposal).result.unwrap();
        if self.steps == 0 && self.is_transfer {
            self.transaction = TransferResponse::decode(response).unwrap().transaction;
        } else if self.steps == 0 {
            self.transaction = map::PrepareResponse::decode(response).unwrap().transaction;
        } else if self.steps == self.places.len() && self.commits {
            self.committed_ms = Some(now_ms);
        }
        self.steps += 1;
    }

    /// Whether a restored group has its effect. Panics if it has only a part.
    fn has_happened(&self, group: &[Machine]) -> bool {
        let has_data = |(partition, name): &(u32, String)| {
            let owner = group[0].configuration().placement.slots.partition_of(name.as_bytes()).get();
            assert_eq!(owner % PARTITIONS, *partition);
            let machine = &group[owner as usize];
            if self.is_transfer {
                let found = query(machine, id(PrimitiveKind::List, name), Read::ListGet(Default::default()));
                return found.is_ok_and(|it: list::GetResponse| !it.values.is_empty());
            }
            let get = Read::MapGet(map::GetRequest { key: name.clone(), ..Default::default() });
            query(machine, id(PrimitiveKind::Map, "m"), get).is_ok_and(|it: map::GetResponse| it.version != 0)
        };
        let found: Vec<_> = self.places.iter().map(has_data).collect();
        let is_whole =
            if self.is_transfer { found[0] != found[1] } else { found.iter().all(|it| *it == found[0]) };
        assert!(is_whole, "{:?} is split: {found:?}", self.places);
        found[0]
    }
}

/// Restores a plan, lets old clients send their decisions, and ends the transactions as the new leaders do.
fn outcomes(world: &World, plan: &RestorePlan, clients: &[Client]) -> Vec<bool> {
    let mut group = restore(&world.repository(), plan, world.pass(0)).unwrap();
    for client in clients.iter().filter(|client| client.transaction.is_some()) {
        let (partition, decision) = client.command(client.places.len());
        execute(&mut group[partition], decision);
    }
    for partition in 0..group.len() {
        for open in open_transactions(group[partition].store(), partition as u32).unwrap() {
            let client = clients.iter().find(|client| client.transaction == Some(open.transaction)).unwrap();
            if open.stage == Stage::Prepared {
                let Transaction { decided_by, begun_at } = open.transaction;
                let primitive = if client.is_transfer { TRANSFERS } else { id(PrimitiveKind::Map, "m") };
                let request =
                    Read::MapOutcome(map::OutcomeRequest { begun_at, decided_by: Some(decided_by) });
                let outcome = query(&group[decided_by as usize], primitive, request);
                let commit =
                    outcome.is_ok_and(|it: map::OutcomeResponse| it.outcome() == map::Outcome::Committed);
                let operation =
                    Some(Write::MapResolve(map::ResolveRequest { transaction: client.transaction, commit }));
                let resolve = Command { primitive: primitive.get(), operation, ..Command::default() };
                let body = Some(Body::Command(resolve.encode_to_vec().into()));
                execute(&mut group[partition], Proposal { body, ..Proposal::default() }).result.unwrap();
            }
        }
    }
    clients.iter().map(|client| client.has_happened(&group)).collect()
}

/// A node for each partition, and clients that have not begun yet. Each list that a client moves from has its value.
fn prepare(random: &mut SeededRandom, skews_ms: [u64; 3]) -> (World, Vec<Node>, Vec<Client>) {
    let mut world = World::new();
    world.store = Faulty::new(Objects::new(InMemory::new(), Vec::new()));
    let node = |(partition, skew_ms)| world.node_with(initial_state(partition, PARTITIONS), 1 << 20, skew_ms);
    let nodes: Vec<_> = (0..).zip(skews_ms).map(node).collect();
    let clients: Vec<_> = (0..6).map(|number| Client::new(number, random)).collect();
    for (partition, name) in clients.iter().filter(|it| it.is_transfer).map(|it| &it.places[1]) {
        let insert = list::InsertRequest { values: vec!["moved".into()], ..Default::default() };
        nodes[*partition as usize].propose(command(name, Write::ListInsert(insert))).result.unwrap();
    }
    (world, nodes, clients)
}

#[test]
fn larger_group_has_exactly_the_transactions_that_committed() {
    let mut random = SeededRandom::new(20);
    let (world, mut nodes, mut clients) = prepare(&mut random, [0; 3]);
    nodes.iter_mut().for_each(Node::upload);
    while let Some(client) = random.pick(&(0..6).filter(|it| !clients[*it].is_done()).collect::<Vec<_>>()) {
        clients[client].step(&nodes, world.pass(10));
        world.pass(60_000);
        nodes.iter_mut().for_each(Node::upload);
        let (repository, plan) = (world.repository(), world.repository().plan(None, None).unwrap());
        let group = restore_into(&repository, &plan, 2 * PARTITIONS, world.pass(0)).unwrap();
        for (partition, machine) in (0..).zip(&group) {
            assert_eq!(open_transactions(machine.store(), partition).unwrap(), []);
        }
        for client in &clients {
            assert_eq!(client.has_happened(&group), client.committed_ms.is_some(), "{:?}", client.places);
        }
    }
    let plan = world.repository().plan(None, None).unwrap();
    assert_fails(restore_into(&world.repository(), &plan, 4, world.pass(0)), "or a multiple");
}

#[test]
fn undo_reads_exactly_the_transactions_that_committed() {
    use crate::{Part, Selection, extract};
    let mut random = SeededRandom::new(21);
    let (world, mut nodes, mut clients) = prepare(&mut random, [0; 3]);
    let slots = SlotTable::new(PARTITIONS).unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let all = Selection {
        application: "default".into(),
        primitive: None,
        new_name: None,
        slots,
        clocks: vec![Default::default(); PARTITIONS as usize],
        part_bytes: Some(1),
    };
    while let Some(client) = random.pick(&(0..6).filter(|it| !clients[*it].is_done()).collect::<Vec<_>>()) {
        clients[client].step(&nodes, world.pass(10));
        world.pass(60_000);
        nodes.iter_mut().for_each(Node::upload);
        // The lists with a value, and the subkeys of all records.
        let plan = world.repository().plan(None, None).unwrap();
        let mut found = Vec::new();
        let mut keep = |part| {
            match part {
                Part::Share(share) => {
                    found.extend((share.length > Some(0)).then_some(share.description.name.into_bytes()))
                }
                Part::Records(records) => found.extend(records.iter().map(|record| record.key[1..].to_vec())),
            }
            Ok(())
        };
        extract(&world.repository(), (&plan, &all), scratch.path(), &mut |_| (), &mut keep).unwrap();
        for client in &clients {
            for (at, (_, name)) in client.places.iter().enumerate() {
                let is_source = client.is_transfer && at == 1;
                assert_eq!(
                    found.iter().any(|it| it == name.as_bytes()),
                    client.committed_ms.is_some() != is_source,
                    "{name}"
                );
            }
        }
    }
}

/// Runs clients with `tick_ms` between two entries. The backup begins after `unseen` entries. Returns how many cuts have moved or
/// were rejected.
fn run(seed: u64, tick_ms: u64, skews_ms: [u64; 3], unseen: usize) -> usize {
    let mut random = SeededRandom::new(seed);
    let (world, mut nodes, mut clients) = prepare(&mut random, skews_ms);
    let (mut times, mut moved, stalled) = (Vec::new(), 0, random.below(3) as usize);
    while let Some(client) = random.pick(&(0..6).filter(|it| !clients[*it].is_done()).collect::<Vec<_>>()) {
        // The partitions begin their backups one after the other, or long before the first transaction.
        for (partition, node) in nodes.iter_mut().enumerate() {
            let first = if unseen == 0 { 0 } else { unseen + 3 * partition };
            if times.len() == first
                || times.len() > first && random.one_in(if partition == stalled { 8 } else { 2 })
            {
                node.upload();
            }
        }
        if times.is_empty() && unseen == 0 {
            world.pass(60_000);
            nodes.iter_mut().for_each(Node::upload);
        }
        match world.repository().plan(None, None) {
            // These timelines are shorter than the skew.
            Ok(_) if unseen > 0 && skews_ms != [0; 3] => {}
            Ok(plan) => drop(outcomes(&world, &plan, &clients)),
            Err(error) => assert!(unseen > 0 && error.code() == ErrorCode::NotFound, "{error}"),
        }
        times.push(world.pass(tick_ms));
        clients[client].step(&nodes, world.pass(0));
        world.pass(1);
    }
    world.pass(20_000);
    nodes.iter_mut().for_each(Node::upload);
    for time_ms in times.iter().skip(if unseen == 0 { 0 } else { unseen + 7 }).copied().chain([world.pass(0)])
    {
        let plan = match world.repository().plan(None, Some(time_ms)) {
            Err(error) if unseen > 0 && skews_ms != [0; 3] && time_ms < world.pass(0) => {
                moved += usize::from(error.message().contains("could be split"));
                assert_eq!(error.code(), ErrorCode::NotFound, "{error}");
                continue;
            }
            plan => plan.unwrap(),
        };
        let restored = outcomes(&world, &plan, &clients);
        moved += usize::from(plan.time_ms < time_ms);
        if skews_ms == [0; 3] || time_ms == world.pass(0) {
            let committed: Vec<_> =
                clients.iter().map(|it| it.committed_ms.is_some_and(|at| at < time_ms)).collect();
            assert_eq!(restored, committed, "seed {seed} at {time_ms}");
        }
    }
    let all = outcomes(&world, &world.repository().plan(None, None).unwrap(), &clients);
    assert_eq!(all, clients.iter().map(|client| client.commits).collect::<Vec<_>>());
    moved
}

#[test]
fn with_equal_clocks_a_time_has_exactly_the_transactions_that_committed_before_it() {
    for (seed, tick_ms) in [(1, 10), (2, 25_000)].into_iter().take(by_effort(1, 2)) {
        assert_eq!(run(seed, tick_ms, [0; 3], 0), 0);
    }
}

#[test]
fn transactions_are_whole_with_skewed_clocks() {
    let cases = [
        (3, 10, [0, 70, 150]),
        (4, 10, [150, 0, 70]),
        (5, 2_000, [9_000, 19_000, 0]),
        (6, 9_000, [19_000, 0, 0]),
    ];
    let moved: usize = cases
        .into_iter()
        .take(by_effort(2, 4))
        .map(|(seed, tick_ms, skews_ms)| run(seed, tick_ms, skews_ms, 0))
        .sum();
    assert!(moved > by_effort(0, 10), "only {moved} cuts had to move");
}

#[test]
fn transactions_are_whole_if_the_backup_begins_during_them() {
    for (seed, unseen) in [(7, 4), (8, 10), (9, 16)].into_iter().take(by_effort(1, 3)) {
        assert_eq!(run(seed, 10, [0; 3], unseen), 0);
    }
}

#[test]
fn transactions_are_whole_at_the_start_of_a_window_with_skewed_clocks() {
    let cases = [(10, [90, 0, 0]), (11, [0, 90, 0]), (12, [90, 40, 0]), (13, [120, 0, 0])];
    let moved = cases.into_iter().filter(|(seed, skews_ms)| run(*seed, 10, *skews_ms, 14) > 0);
    assert!(moved.take(by_effort(1, cases.len())).count() > 0, "no cut had to move");
}

/// `SYNOD_CUT_SEEDS` sets the number of runs.
#[test]
fn transactions_are_whole_with_random_clocks() {
    for seed in 0..std::env::var("SYNOD_CUT_SEEDS").map_or(1, |seeds| seeds.parse().unwrap()) {
        let mut random = SeededRandom::new(seed);
        let (tick_ms, unseen) =
            if random.one_in(2) { (10, random.between(1, 20)) } else { (random.between(1, 9_000), 0) };
        let skew_ms_max = if unseen > 0 { 200 } else { 19_000 };
        run(100 + seed, tick_ms, [0; 3].map(|_| random.below(skew_ms_max)), unseen as usize);
    }
}
