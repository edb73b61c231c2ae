//! Primitives of different types with the same name.

use synod_proto::atomix_2019::counter::counter_service_client::CounterServiceClient;
use synod_proto::atomix_2019::counter::{self, IncrementRequest};
use synod_proto::atomix_2019::map::{CloseRequest, GetRequest, PutRequest};
use synod_proto::atomix_2019::set::set_service_client::SetServiceClient;
use synod_proto::atomix_2019::set::{self, AddRequest, ContainsRequest, EventRequest};
use tonic::transport::Channel;

use super::client::{Primitive, Session, Synod, call, partition_of};
use super::failures::until_ok;
use super::primitives::{next, open_map};

async fn open_set(channel: Channel, name: &str) -> Primitive<SetServiceClient<Channel>> {
    use set::CreateRequest;
    let mut set = Primitive { session: Session::new("", name), client: SetServiceClient::new(channel) };
    call!(set, same create CreateRequest { timeout: None });
    set
}

#[tokio::test]
async fn types_with_the_same_name_keep_their_own_data() {
    use counter::CreateRequest;
    let synod = Synod::start(3, 1).await;
    let channels = synod.partitions().await;
    let of = |key| channels[partition_of(key, 3)].clone();
    // Stored data can have a primitive under its name, as Synod clients do.
    let group = synod.dev.client().await.default_group().await.unwrap();
    group.set("old").add("foo").await.unwrap();

    for name in ["old", "new"] {
        let (mut map, mut set) = (open_map(of("foo"), "", name).await, open_set(of("foo"), name).await);
        let header = set.session.next_header();
        let mut events = set.client.listen(EventRequest { header }).await.unwrap().into_inner();
        call!(map, next put PutRequest { key: "foo".into(), value: name.into(), version: 0, ttl: 0 });
        let added = call!(set, next add AddRequest { values: vec!["foo".into()] }).added;
        assert_eq!(added, name == "new");
        if added {
            assert_eq!(next(&mut events).await.value, "foo");
        }
        assert_eq!(call!(map, same get GetRequest { key: "foo".into() }).value, name);

        let (session, client) = (Session::new("", name), CounterServiceClient::new(of(name)));
        let mut counter = Primitive { session, client };
        call!(counter, same create CreateRequest {});
        assert_eq!(call!(counter, next increment IncrementRequest { delta: 2 }).next_value, 2);
    }

    // A client reaches only the node of the name's partition.
    let primitives = group.primitives(None).await.unwrap();
    let counters = primitives.iter().filter(|primitive| primitive.kind.as_str() == "counter");
    let partitions: Vec<_> = counters.map(|counter| counter.partitions[0].get() as usize).collect();
    assert_eq!(partitions, [partition_of("new", 3), partition_of("old", 3)]);

    // The set stays where it is when its name becomes free, also for a node that has restarted.
    for channel in &channels {
        let mut map = open_map(channel.clone(), "", "new").await;
        call!(map, same close CloseRequest { delete: true });
    }
    let mut set = open_set(of("foo"), "new").await;
    synod.dev.kill_node("store", "node-0").await;
    let request = ContainsRequest { header: set.session.next_header(), values: vec!["foo".into()] };
    assert!(until_ok(|| async { set.client.clone().contains(request.clone()).await }).await.contains);
}
