//! Map transactions in a group whose nodes host one partition each, as on Kubernetes.

use std::sync::Arc;

use prost::Message;
use synod_proto::map::v1 as map;
use synod_proto::map::v1::transact_request::{Operation as Part, operation};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{Command, Create, Query};
use synod_proto::session::v1::{self as session, reply, request};
use synod_types::{Error, PrimitiveId, PrimitiveKind};

use super::*;
use crate::net::dialer::Dialer;
use crate::net::tls::Tls;
use crate::service::{Destination, Forwarder};

/// Node N hosts partition N, has a certificate only for it, and has the addresses of both nodes.
async fn separate_partitions() -> Cluster {
    let mut cluster = Cluster::default().with_tls(WHOLE_GROUP);
    for (number, uri) in ["synod://default/sample/0", "synod://default/sample/1"].into_iter().enumerate() {
        cluster.ca().write(&cluster.tls_dir(number).unwrap(), &[uri]);
        cluster.start(number).await;
    }
    bootstrap_separately(&mut cluster).await;
    for (number, partition) in [(0, 0), (1, 1)] {
        let kind = PrimitiveKind::Map.number();
        let create = Create { application: "default".into(), kind, name: "accounts".into(), options: None };
        Sender::new(&cluster, number).send::<()>(partition, write(Write::Create(create))).await.unwrap();
    }
    cluster
}

fn map_id() -> u64 {
    PrimitiveId::of("default", PrimitiveKind::Map, "accounts").get()
}

fn write(operation: Write) -> request::Body {
    let command = Command {
        primitive: map_id(),
        first_use: None,
        guard: None,
        expected_options: None,
        expected_version: None,
        operation: Some(operation),
    };
    request::Body::Propose(session::Propose { command: command.encode_to_vec().into(), ..Default::default() })
}

fn read(operation: Read) -> request::Body {
    let query = Query { primitive: map_id(), must_exist: false, operation: Some(operation) };
    let consistency = session::Consistency::Linearizable.into();
    request::Body::Query(session::Query { consistency, seen_index: 0, query: query.encode_to_vec().into() })
}

/// Sends requests with the certificate of a node.
struct Sender<'a>(&'a Cluster, Forwarder);

impl<'a> Sender<'a> {
    fn new(cluster: &'a Cluster, number: usize) -> Self {
        let tls = Tls::open(&cluster.tls_dir(number).unwrap()).unwrap();
        Self(cluster, Forwarder::new(Dialer::new(Some(Arc::new(tls)))))
    }

    async fn send<R: Message + Default>(&self, partition: u32, body: request::Body) -> Result<R, Error> {
        self.send_to(partition as usize, partition, body).await
    }

    async fn send_to<R: Message + Default>(
        &self,
        node: usize,
        partition: u32,
        body: request::Body,
    ) -> Result<R, Error> {
        let address = self.0.ports[&node].client.to_string();
        let destination = Destination { address, group: GROUP.into(), partition, sender: Default::default() };
        match self.1.forward(destination, body, None, None).await?.body {
            Some(reply::Body::Result(result)) => Ok(R::decode(result).unwrap()),
            Some(reply::Body::Error(error)) => Err(error.into()),
            other => panic!("{other:?}"),
        }
    }

    /// Prepares a put of the first key that the partition accepts.
    async fn prepare(
        &self,
        partition: u32,
        transaction: Option<map::Transaction>,
    ) -> Option<map::Transaction> {
        let timeout_ms = if transaction.is_some() { 1_000 } else { 5_000 };
        let mut errors = Vec::new();
        for key in 0..20 {
            let put = map::PutRequest { key: key.to_string(), ..Default::default() };
            let operations = vec![Part { operation: Some(operation::Operation::Put(put)), number: 0 }];
            let prepare = Write::MapPrepare(map::PrepareRequest { transaction, operations, timeout_ms });
            match self.send::<map::PrepareResponse>(partition, write(prepare)).await {
                Ok(prepared) => return prepared.transaction,
                Err(error) => errors.push(error),
            }
        }
        panic!("{errors:?}");
    }
}

#[tokio::test]
async fn leaders_on_separate_nodes_end_the_transaction_of_a_crashed_client() {
    let cluster = separate_partitions().await;
    let (first, second) = (Sender::new(&cluster, 0), Sender::new(&cluster, 1));
    let transaction = first.prepare(0, None).await;
    second.prepare(1, transaction).await;
    let begun_at = transaction.unwrap().begun_at;
    let decide = Write::MapDecide(map::DecideRequest { begun_at, commit: true, participants: vec![1] });
    let decision: map::OutcomeResponse = first.send(0, write(decide)).await.unwrap();
    assert_eq!(decision.outcome(), map::Outcome::Committed);

    eventually("the decision is removed", async || {
        let outcome = Read::MapOutcome(map::OutcomeRequest { begun_at, decided_by: None });
        let decision: map::OutcomeResponse = first.send(0, read(outcome)).await.unwrap();
        decision.outcome() != map::Outcome::Committed
    })
    .await;
    let len: map::LenResponse = second.send(1, read(Read::MapLen(Default::default()))).await.unwrap();
    assert_eq!(len.entries, 1);
}

#[tokio::test]
async fn replica_of_another_partition_reads_only_outcomes_of_transactions() {
    let cluster = separate_partitions().await;
    let outcome = || read(Read::MapOutcome(Default::default()));
    for denied in [
        read(Read::MapLen(Default::default())),
        write(Write::MapResolve(Default::default())),
        request::Body::Scan(Default::default()),
        request::Body::Watch(Default::default()),
        request::Body::Open(Default::default()),
    ] {
        let sender = Sender::new(&cluster, 1);
        sender.send::<()>(0, outcome()).await.unwrap();
        let error = sender.send::<()>(0, denied).await.unwrap_err();
        assert!(error.message().contains("can only read the outcomes"), "{error}");
    }
    let error = Sender::new(&cluster, 1).send_to::<()>(1, 0, outcome()).await.unwrap_err();
    assert!(error.message().contains("not for partition 0"), "only the partition can respond: {error}");
}
