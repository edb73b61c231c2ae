//! What clients see when their gateway is replaced.

use synod_proto::atomix_v4::election::v1::leader_election_client::LeaderElectionClient;
use synod_proto::atomix_v4::election::v1::{EnterRequest, GetTermRequest, WatchRequest, WithdrawRequest};
use synod_proto::atomix_v4::map::v1::EventsRequest;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::topic::v1::SubscribeRequest;
use synod_proto::atomix_v4::topic::v1::topic_client::TopicClient;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Code;

use super::{DEADLINE, Server, connect, id, next, serve};

#[tokio::test]
async fn streams_of_events_end_with_data_loss_when_the_gateway_stops() {
    let server = Server::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let channel = connect(listener.local_addr().unwrap());
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = async { drop(stopped.await) };
    tokio::spawn(crate::atomix_v4::serve(server.group.clone(), listener, "pod-2".to_owned(), stopped));
    let request = EventsRequest { id: id("users"), key: String::new() };
    let mut events = MapClient::new(channel.clone()).events(request).await.unwrap().into_inner();
    next(&mut events).await;
    let request = SubscribeRequest { id: id("news") };
    let mut messages = TopicClient::new(channel).subscribe(request).await.unwrap().into_inner();

    stop.send(()).unwrap();
    // After UNAVAILABLE, clients would open the stream again and hide the gap.
    assert_eq!(timeout(DEADLINE, events.message()).await.unwrap().unwrap_err().code(), Code::DataLoss);
    assert_eq!(timeout(DEADLINE, messages.message()).await.unwrap().unwrap_err().code(), Code::DataLoss);
}

#[tokio::test]
async fn term_stays_without_a_leader_also_on_another_gateway() {
    let server = Server::start().await;
    let mut first = LeaderElectionClient::new(server.connect());
    let mut second = LeaderElectionClient::new(connect(serve(server.group.clone(), "pod-2").await));
    let get = || GetTermRequest { id: id("main") };
    let mut last = second.get_term(get()).await.unwrap().into_inner().term.unwrap().term;
    assert_eq!(last, 0);
    let mut terms = second.watch(WatchRequest { id: id("main") }).await.unwrap().into_inner();
    for _ in 0..2 {
        let enter = EnterRequest { id: id("main"), candidate: "a".into() };
        let led = first.enter(enter).await.unwrap().into_inner().term.unwrap();
        assert!(led.term > last);
        last = led.term;
        assert_eq!(next(&mut terms).await.term.unwrap(), led);

        let withdraw = WithdrawRequest { id: id("main"), candidate: "a".into() };
        let vacant = first.withdraw(withdraw).await.unwrap().into_inner().term.unwrap();
        assert_eq!((vacant.leader.as_str(), vacant.term), ("", last));
        assert_eq!(next(&mut terms).await.term.unwrap(), vacant);
        assert_eq!(second.get_term(get()).await.unwrap().into_inner().term.unwrap(), vacant);
    }
}
