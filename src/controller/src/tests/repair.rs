//! Messages in files that no snapshot copies: the replicas repair them from each other, and catch up with single values.

use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use synod_proto::admin::v1::{DiscardLostRequest, DiscardLostResponse};
use synod_proto::stream::v1::stream_client::StreamClient;
use synod_proto::stream::v1::{CreateConsumerRequest, FetchRequest, GetRequest, NewMessage, PublishRequest};
use tonic::{Code, Status};

use super::damage::{files_in, named, position};
use super::*;

const NODES: [&str; 3] = ["node-0", "node-1", "node-2"];
const MESSAGES: u64 = 12;

fn configure(config: &mut Config) {
    damage::configure(config);
    config.file_thresholds.copied_bytes = 0;
}

fn payload(sequence: u64) -> Vec<u8> {
    format!("<message {sequence}>").repeat(200).into()
}

impl Cluster {
    /// A group whose stream has messages, and whose logs do not.
    async fn with_backlog() -> Self {
        let mut cluster = Self::with(3, 1, configure).await;
        cluster.limits.request_bytes = 32 << 10;
        cluster.settle().await;
        cluster.lead(NODES[0]).await;
        cluster.add_messages(1..=MESSAGES).await;
        cluster.forget_logs(&NODES).await;
        cluster
    }

    fn stream(&self) -> StreamClient<tonic::transport::Channel> {
        StreamClient::new(self.channel(NODES[0]))
    }

    async fn add_messages(&self, sequences: std::ops::RangeInclusive<u64>) {
        for sequence in sequences {
            let (message_id, payload) = (sequence.to_string(), payload(sequence).into());
            let messages =
                vec![NewMessage { subject: "a".into(), message_id, payload, ..Default::default() }];
            let request = PublishRequest { primitive: named("s"), messages, ..Default::default() };
            eventually("the publish", async || self.stream().publish(request.clone()).await).await;
        }
    }

    /// Creates the consumer `c` twice, each time with a snapshot after it.
    async fn forget_logs(&self, nodes: &[&str]) {
        for _ in 0..2 {
            let request =
                CreateConsumerRequest { primitive: named("s"), name: "c".into(), ..Default::default() };
            eventually("the consumer", async || self.stream().create_consumer(request.clone()).await).await;
            self.await_equal_states().await;
            for node in nodes {
                eventually("the snapshot", async || self.snapshot(node).await).await;
            }
        }
    }

    fn chunks(&self, node: &str) -> BTreeMap<PathBuf, Vec<u8>> {
        files_in(&self.data_dir(node).join("replicas").join(GROUP).join("0/chunks"))
    }

    fn has_copy(&self, node: &str, sequence: u64) -> bool {
        self.chunks(node).values().any(|bytes| position(bytes, &payload(sequence)).is_some())
    }

    fn damage(&self, node: &str, sequence: u64) {
        let found = self
            .chunks(node)
            .into_iter()
            .find_map(|(path, bytes)| Some((path, position(&bytes, &payload(sequence))?)));
        let (path, offset) = found.unwrap();
        std::fs::File::options().write(true).open(path).unwrap().write_all_at(b"!", offset as u64).unwrap();
    }

    async fn get(&self, sequence: u64) -> Result<Vec<u8>, Status> {
        let request = GetRequest { primitive: named("s"), sequence, ..Default::default() };
        Ok(self.stream().get(request).await?.into_inner().message.unwrap_or_default().payload.into())
    }

    /// The sequence numbers of the next deliveries.
    async fn fetch(&self, request_id: &str) -> Result<Vec<u64>, Status> {
        let (request_id, consumer) = (request_id.to_owned(), "c".to_owned());
        let request =
            FetchRequest { primitive: named("s"), request_id, consumer, count: 100, ..Default::default() };
        let messages = self
            .stream()
            .fetch(request)
            .await?
            .into_inner()
            .deliveries
            .into_iter()
            .filter_map(|it| it.message);
        Ok(messages
            .inspect(|message| assert_eq!(message.payload, payload(message.sequence)))
            .map(|it| it.sequence)
            .collect())
    }

    async fn discard_lost(&self, dry_run: bool) -> Result<DiscardLostResponse, Status> {
        let request = DiscardLostRequest { group: GROUP.into(), partition: 0, dry_run };
        Ok(self.admin(NODES[0]).discard_lost(request).await?.into_inner())
    }

    async fn members(&self) -> Vec<u64> {
        futures::future::join_all(NODES.map(async |node| self.status(node).await.member_id)).await
    }

    async fn restart_all(&mut self) {
        for node in NODES {
            self.stop(node).await;
        }
        for node in NODES {
            self.start(node).await;
        }
        self.settle().await;
        self.lead(NODES[0]).await;
    }
}

#[tokio::test]
async fn bug_messages_that_are_damaged_on_all_replicas_but_one_are_repaired() {
    let mut cluster = Cluster::with_backlog().await;
    let members = cluster.members().await;
    for (sequence, keeper) in (1..).zip(NODES) {
        NODES.iter().filter(|node| **node != keeper).for_each(|node| cluster.damage(node, sequence));
    }
    cluster.restart_all().await;
    let fetched = eventually("the fetch", async || cluster.fetch("r").await).await;
    assert_eq!(fetched, Vec::from_iter(1..=MESSAGES));
    for node in NODES {
        cluster.lead(node).await;
        for sequence in 1..=3 {
            assert_eq!(eventually("the read", async || cluster.get(sequence).await).await, payload(sequence));
            eventually("the node has the message again", async || cluster.has_copy(node, sequence)).await;
        }
    }
    cluster.await_equal_states().await;
    assert_eq!(cluster.members().await, members);
}

#[tokio::test]
async fn lost_message_fails_with_its_name_until_it_is_discarded() {
    let mut cluster = Cluster::with_backlog().await;
    NODES.iter().for_each(|node| cluster.damage(node, 2));
    let lost = eventually("the loss is known", async || {
        cluster.get(2).await.err().filter(|it| it.message().contains("is lost"))
    })
    .await;
    assert!(lost.message().contains("message 2") && lost.message().contains("discard-lost"), "{lost}");
    assert_eq!(cluster.get(3).await.unwrap(), payload(3));
    cluster.add_messages(MESSAGES + 1..=MESSAGES + 1).await;

    cluster.stop(NODES[2]).await;
    let refused = cluster.discard_lost(false).await.unwrap_err();
    assert!(
        refused.code() == Code::Unavailable && refused.message().contains("node-2 might have"),
        "{refused}"
    );
    cluster.start(NODES[2]).await;
    for dry_run in [true, false] {
        let discarded = eventually("the discard", async || cluster.discard_lost(dry_run).await).await;
        assert!(discarded.count == 1 && discarded.lost[0].contains("message 2"), "{discarded:?}");
    }
    cluster.restart_all().await;
    let fetched = eventually("the fetch", async || cluster.fetch("r").await).await;
    assert_eq!(fetched, Vec::from_iter((1..=MESSAGES + 1).filter(|sequence| *sequence != 2)));
    cluster.await_equal_states().await;
}

#[tokio::test]
async fn bug_returning_follower_keeps_its_files_although_the_leader_has_others() {
    let mut cluster = Cluster::with_backlog().await;
    cluster.restart_all().await;
    cluster.stop(NODES[2]).await;
    let before = cluster.chunks(NODES[2]);
    cluster.add_messages(MESSAGES + 1..=MESSAGES + 2).await;
    cluster.forget_logs(&NODES[..2]).await;
    // The follower needs neither of these from the leader, and gets the second from the other one.
    cluster.damage(NODES[0], 1);
    cluster.damage(NODES[0], MESSAGES + 1);
    cluster.start(NODES[2]).await;
    cluster.await_equal_states().await;
    eventually("the follower has the new message", async || cluster.has_copy(NODES[2], MESSAGES + 1)).await;
    let after = cluster.chunks(NODES[2]);
    assert!(before.iter().all(|(path, bytes)| after.get(path) == Some(bytes)));
    let size = |files: &BTreeMap<_, Vec<u8>>| files.values().map(Vec::len).sum::<usize>();
    assert!(size(&after) < size(&before) + 3 * payload(MESSAGES).len());
}
