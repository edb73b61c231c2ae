//! Sessions and sequence numbers.

use std::time::{Duration, Instant};

use synod_harness::soon;
use synod_proto::atomix_2019::counter::counter_service_client::CounterServiceClient;
use synod_proto::atomix_2019::counter::{CreateRequest, IncrementRequest};
use synod_proto::atomix_2019::headers::StreamHeader;
use synod_proto::atomix_2019::lock::lock_service_client::LockServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use super::client::{Primitive, Session, Synod, call};

async fn open_counter(channel: Channel) -> Primitive<CounterServiceClient<Channel>> {
    let (session, client) = (Session::new("", "my-counter"), CounterServiceClient::new(channel));
    let mut counter = Primitive { session, client };
    call!(counter, same create CreateRequest {});
    counter
}

#[tokio::test]
async fn copies_of_a_command_execute_once_and_gaps_do_not_block() {
    let synod = Synod::start(1, 1).await;
    let mut counter = open_counter(synod.partitions().await.remove(0)).await;
    let mut increment = async |sequence| {
        counter.session.sequence = sequence;
        let mut header = counter.session.header();
        // Some clients send empty stream headers.
        header.as_mut().unwrap().streams = vec![StreamHeader::default()];
        let response = counter.client.increment(IncrementRequest { header, delta: 1 }).await.unwrap();
        response.into_inner().next_value
    };
    for (sequence, value) in [(1, 1), (1, 1), (5, 2), (3, 3), (5, 2), (6, 4)] {
        assert_eq!(increment(sequence).await, value, "command {sequence}");
    }
}

#[tokio::test]
async fn keep_alives_without_a_pause_are_delayed() {
    use synod_proto::atomix_2019::lock::{CreateRequest, KeepAliveRequest, LockRequest};
    let synod = Synod::start(1, 1).await;
    let client = LockServiceClient::new(synod.partitions().await.remove(0));
    let mut lock = Primitive { session: Session::new("", "my-lock"), client };
    // Clients without options send a timeout of 0, and then one keep-alive after the other.
    let timeout = Some(Default::default());
    call!(lock, same create CreateRequest { timeout });
    let begun = Instant::now();
    call!(lock, same keep_alive KeepAliveRequest {});
    assert!(begun.elapsed() > Duration::from_secs(1));
    assert!(call!(lock, next lock LockRequest { timeout: None }).version > 0);
}

#[tokio::test]
async fn commands_without_a_name_are_rejected() {
    let synod = Synod::start(1, 1).await;
    let mut client = CounterServiceClient::new(synod.partitions().await.remove(0));
    let rejected = client.increment(IncrementRequest { header: None, delta: 1 }).await.unwrap_err();
    assert_eq!(rejected.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn close_ends_the_listeners_of_its_session_without_an_error() {
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    macro_rules! check {
        ($package:ident, $module:ident::$Client:ident, $listen:ident) => {
            for delete in [false, true] {
                use synod_proto::atomix_2019::$package::{CloseRequest, CreateRequest, EventRequest, $module};
                let (name, client) = (stringify!($package), $module::$Client::new(channel.clone()));
                let mut primitive = Primitive { session: Session::new("", name), client };
                call!(primitive, same create CreateRequest { timeout: None });
                let mut streams = Vec::new();
                // The Go client does not wait for the start of a stream, so `Close` can overtake it.
                for is_overtaken in [false, false, true] {
                    let header = primitive.session.next_header();
                    if is_overtaken {
                        call!(primitive, same close CloseRequest { delete });
                    }
                    streams.push(primitive.client.$listen(EventRequest { header }).await.unwrap().into_inner());
                }
                for mut stream in streams {
                    assert_eq!(soon(name, stream.message()).await.unwrap(), None, "{name}");
                }
            }
        };
    }
    check!(map, map_service_client::MapServiceClient, events);
    check!(set, set_service_client::SetServiceClient, listen);
    check!(value, value_service_client::ValueServiceClient, event);
    check!(election, leader_election_service_client::LeaderElectionServiceClient, events);
}
