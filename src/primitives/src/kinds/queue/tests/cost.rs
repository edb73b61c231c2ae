//! What records cost in work and bytes. `--nocapture` prints the figures.

#![expect(clippy::print_stdout, reason = "the figures")]

use synod_effort::by_effort;
use synod_types::FeatureLevel;

use super::*;

const BATCH: usize = 100;

/// A queue whose times have as many bytes as real ones.
fn queue_at(level: FeatureLevel) -> Queue {
    let mut queue = Queue::new();
    (queue.machine.level, queue.machine.wall_offset_ms) = (level, Some(1_800_000_000_000));
    queue
}

fn receipts(queue: &mut Queue, count: usize) -> Vec<u64> {
    let received = queue.receive(ReceiveRequest { count: count as u64, ..Default::default() });
    received.messages.iter().map(|message| message.receipt).collect()
}

#[test]
fn plain_message_needs_no_more_bytes_and_at_most_5_percent_more_work_than_at_level_3() {
    let messages = by_effort(500, 100_000_usize);
    for count in [1, BATCH] {
        let [before, latest] = [FeatureLevel(3), FeatureLevel::LATEST].map(|level| {
            let mut queue = queue_at(level);
            (0..messages / BATCH).for_each(|_| queue.add(&["value"; BATCH]));
            let bytes = queue.machine.store.bytes();
            queue.machine.advance_ms(60_000);
            for _ in 0..messages / count {
                let receipts = receipts(&mut queue, count);
                queue
                    .run::<()>(Operation::QueueAcknowledge(AcknowledgeRequest { primitive: None, receipts }));
            }
            assert!(queue.machine.is_empty());
            (bytes / messages as u64, queue.machine.meter.total() / messages as u64)
        });
        println!(
            "bytes and work of a message, {count} in a delivery: {before:?} at level 3, then {latest:?}"
        );
        assert!(latest.0 <= before.0 && latest.1 <= before.1 + before.1 / 20);
    }
}

/// The work of a lookup and of a page in each state, and that of the age.
fn work_of_queries(messages: usize) -> Vec<u64> {
    use MessageState::{Dead, Delayed, Ready, Retrying, Running};
    let (mut queue, mut queries) = (queue_at(FeatureLevel::LATEST), Vec::new());
    for state in [Running, Retrying, Dead, Delayed, Ready] {
        let mut id = String::new();
        for _ in 0..messages / 5 / BATCH {
            let push = PushRequest {
                delay_ms: (state == Delayed).then_some(1_000),
                dead: state == Dead,
                ..Default::default()
            };
            queue.push(&["job"; BATCH - 1], push.clone());
            id = queue.enqueue("", push).id;
            if matches!(state, Running | Retrying) {
                let receipts = receipts(&mut queue, BATCH);
                if state == Retrying {
                    queue.run::<()>(Operation::QueueReject(RejectRequest {
                        receipts,
                        delay_ms: Some(1_000),
                        ..Default::default()
                    }));
                }
            }
        }
        assert_eq!(queue.get(&id).unwrap().state(), state);
        // This place has no message, which is the longest search.
        let missing = id.replace("-0-", "-1-");
        queries.extend([id, missing].map(|id| Query::QueueGet(GetRequest { primitive: None, id })));
        queries.push(Query::QueueList(ListRequest { state: state.into(), limit: 100, ..Default::default() }));
    }
    queries.push(Query::QueueLen(Default::default()));
    let work = |query| {
        let start = queue.machine.meter.total();
        queue.machine.query::<()>(queue.id, query).unwrap();
        queue.machine.meter.since(start)
    };
    queries.into_iter().map(work).collect()
}

#[test]
fn work_of_a_lookup_a_page_and_the_age_does_not_grow_with_the_queue() {
    let sizes: [usize; 2] = [by_effort(1_500, 100_000), by_effort(6_000, 1_000_000)];
    let [short, long] = sizes.map(work_of_queries);
    println!("work with {sizes:?} messages: {short:?}, {long:?}");
    // Greater numbers have more digits.
    assert!(short.into_iter().zip(long).all(|(short, long)| long <= short + short / 20));
}
