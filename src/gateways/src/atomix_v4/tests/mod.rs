//! Tests with clients of Atomix, a gateway and a group in the same process.

mod collections;
mod maps;
mod names;
mod ownership;
mod restarts;

use std::net::SocketAddr;

use futures::StreamExt as _;
use synod_client::{Client, Group};
use synod_harness::DEADLINE;
use synod_proto::atomix_v4::v1::PrimitiveId;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status, Streaming};

/// A gateway and a group with three partitions.
struct Server {
    group: Group,
    address: SocketAddr,
    /// Keeps the group running.
    client: Client,
}

impl Server {
    async fn start() -> Self {
        let client = Client::embedded().partitions(3).await.unwrap();
        let group = client.default_group().await.unwrap();
        let address = serve(group.clone(), "pod-1").await;
        Self { group, address, client }
    }

    fn connect(&self) -> Channel {
        connect(self.address)
    }
}

/// Starts a gateway.
async fn serve(group: Group, name: &str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(super::serve(group, listener, name.to_owned(), std::future::pending()));
    address
}

fn connect(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy()
}

/// A connection that can break without a word from the client.
struct Cable(JoinHandle<()>);

impl Cable {
    async fn connect(server: &Server) -> (Self, Channel) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, server) = (listener.local_addr().unwrap(), server.address);
        let copying = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut server = TcpStream::connect(server).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        });
        (Self(copying), connect(address))
    }

    async fn cut(self) {
        self.0.abort();
        let _ = self.0.await;
    }
}

fn id(name: &str) -> Option<PrimitiveId> {
    Some(PrimitiveId { name: name.to_owned() })
}

/// The code of a call that must fail.
fn code<R: std::fmt::Debug>(result: Result<Response<R>, Status>) -> Code {
    result.unwrap_err().code()
}

/// The next message of a stream.
async fn next<R>(stream: &mut Streaming<R>) -> R {
    timeout(DEADLINE, stream.next()).await.expect("no message").expect("the stream has ended").unwrap()
}

/// All messages of a stream that ends.
async fn all<R>(response: Result<Response<Streaming<R>>, Status>) -> Vec<R> {
    let messages: Vec<_> = timeout(DEADLINE, response.unwrap().into_inner().collect()).await.unwrap();
    messages.into_iter().map(Result::unwrap).collect()
}

#[tokio::test]
async fn primitives_exist_before_they_are_opened() {
    use synod_proto::atomix_v4::counter::v1::counter_client::CounterClient;
    use synod_proto::atomix_v4::counter::v1::counters_client::CountersClient;
    use synod_proto::atomix_v4::counter::v1::*;

    let server = Server::start().await;
    let mut counter = CounterClient::new(server.connect());
    let increment = |delta| IncrementRequest { id: id("hits"), delta };
    assert_eq!(counter.increment(increment(3)).await.unwrap().into_inner().value, 3);
    assert_eq!(counter.increment(increment(0)).await.unwrap().into_inner().value, 3);
    let decrement = DecrementRequest { id: id("hits"), delta: 5 };
    assert_eq!(counter.decrement(decrement).await.unwrap().into_inner().value, -2);
    let update = |check| UpdateRequest { id: id("hits"), check, update: 7 };
    assert_eq!(code(counter.update(update(1)).await), Code::Aborted);
    assert_eq!(counter.update(update(-2)).await.unwrap().into_inner().value, 7);
    assert_eq!(counter.increment(increment(i64::MAX)).await.unwrap().into_inner().value, i64::MIN + 6);
    let decrement = DecrementRequest { id: id("hits"), delta: 7 };
    assert_eq!(counter.decrement(decrement).await.unwrap().into_inner().value, i64::MAX);
    assert_eq!(counter.set(SetRequest { id: id("hits"), value: 9 }).await.unwrap().into_inner().value, 9);
    assert_eq!(counter.get(GetRequest { id: id("hits") }).await.unwrap().into_inner().value, 9);
    assert_eq!(server.group.counter("hits").get().await.unwrap(), 9);

    let mut counters = CountersClient::new(server.connect());
    for _ in 0..2 {
        let create = CreateRequest { id: id("hits"), tags: vec!["a".to_owned()] };
        assert!(counters.create(create.clone()).await.unwrap().into_inner().config.is_some());
        assert!(counter.create(create).await.unwrap().into_inner().config.is_some());
        counters.close(CloseRequest { id: id("hits") }).await.unwrap();
        counter.close(CloseRequest { id: id("other") }).await.unwrap();
    }
}

#[tokio::test]
async fn gateway_of_a_group_and_application_is_recognized() {
    use synod_proto::atomix_v4::set::v1::CreateRequest;
    use synod_proto::atomix_v4::set::v1::set_client::SetClient;

    let server = Server::start().await;
    let create = CreateRequest { id: id("tags"), tags: Vec::new() };
    let response = SetClient::new(server.connect()).create(create).await.unwrap();
    let is_from_group = |metadata: &MetadataMap, group: &synod_client::Group| {
        synod_proto::atomix_source::matches(metadata, group.name(), group.application())
    };
    assert!(is_from_group(response.metadata(), &server.group));
    let other = server.group.with_application("other").unwrap();
    assert!(!is_from_group(response.metadata(), &other));
    assert!(!is_from_group(&MetadataMap::new(), &server.group));
}

#[tokio::test]
async fn controllers_can_configure_stores_without_effect() {
    use synod_proto::atomix_v4::v1::runtime_client::RuntimeClient;
    use synod_proto::atomix_v4::v1::*;

    let server = Server::start().await;
    let mut runtime = RuntimeClient::new(server.connect());
    runtime.program(ProgramRequest::default()).await.unwrap();
    assert_eq!(code(runtime.program(ProgramRequest::default()).await), Code::PermissionDenied);
    let store_id = Some(StoreId { namespace: "default".to_owned(), name: "store".to_owned() });
    let configure = ConfigureRequest { store_id: store_id.clone(), config: None };
    assert_eq!(code(runtime.configure(configure.clone()).await), Code::NotFound);
    let connect = ConnectRequest { store_id: store_id.clone(), ..Default::default() };
    runtime.connect(connect.clone()).await.unwrap();
    assert_eq!(code(runtime.connect(connect).await), Code::AlreadyExists);
    runtime.configure(configure).await.unwrap();
    runtime.disconnect(DisconnectRequest { store_id: store_id.clone() }).await.unwrap();
    assert_eq!(code(runtime.disconnect(DisconnectRequest { store_id }).await), Code::NotFound);
}

#[tokio::test]
async fn requests_that_were_not_executed_return_unavailable() {
    use synod_proto::atomix_v4::counter::v1::IncrementRequest;
    use synod_proto::atomix_v4::counter::v1::counter_client::CounterClient;

    let server = Server::start().await;
    server.client.close().await;
    let increment = IncrementRequest { id: id("hits"), delta: 1 };
    assert_eq!(code(CounterClient::new(server.connect()).increment(increment).await), Code::Unavailable);
}
