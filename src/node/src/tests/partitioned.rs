//! Calls for one partition of a primitive, and calls that must reach all of them.

use synod_proto::group::v1::ConfigureRequest;
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::hash::v1::hash_client::HashClient;
use synod_proto::map::v1::map_client::MapClient;
use synod_proto::map::v1::{ClearRequest, PutRequest};
use synod_proto::multimap::v1::multi_map_client::MultiMapClient;
use synod_proto::primitive::v1::Fence;
use synod_proto::set::v1::set_client::SetClient;
use synod_proto::types::v1::Kind;
use synod_proto::{hash, map, multimap, primitive, set};

use super::*;

/// Keys of partition 0 and 1.
const KEYS: [&str; 2] = ["bar", "foo"];

fn put(primitive: Option<PrimitiveReference>, key: &str) -> PutRequest {
    PutRequest { primitive, key: key.into(), ..Default::default() }
}

#[tokio::test]
async fn call_for_one_partition_must_name_it_if_there_are_several() {
    for (partitions, partition, expected) in
        [(1, None, None), (2, None, Some(ErrorCode::Invalid)), (2, Some(0), None)]
    {
        let cluster = Cluster::of_partitions(1, partitions).await;
        let channel = cluster.channel(0).await;
        macro_rules! check {
            ($Client:ident: $($method:ident($package:ident::$Request:ident)),+) => {$(
                let mut request = $package::v1::$Request::default();
                (request.primitive, request.partition) = (named(stringify!($Client)), partition);
                let error = $Client::new(channel.clone()).$method(request).await.err();
                let call = stringify!($Client::$method);
                assert_eq!(error.as_ref().map(code), expected, "{call}, {partition:?} of {partitions}");
            )+};
        }
        check!(MapClient: len(map::LenRequest), list(map::ListRequest), stats(primitive::StatsRequest));
        check!(MapClient: clear(map::ClearRequest), watch(map::WatchRequest));
        check!(SetClient: len(set::LenRequest), list(set::ListRequest));
        check!(SetClient: clear(set::ClearRequest), watch(set::WatchRequest));
        check!(HashClient: len(primitive::LenRequest), keys(primitive::KeysRequest), stats(primitive::StatsRequest));
        check!(HashClient: clear(hash::ClearRequest), watch(hash::WatchRequest));
        check!(MultiMapClient: len(primitive::LenRequest), keys(primitive::KeysRequest));
        check!(MultiMapClient: clear(multimap::ClearRequest), watch(multimap::WatchRequest));
    }
}

#[tokio::test]
async fn partition_0_is_cleared_at_an_earlier_feature_level() {
    let cluster = Cluster::default().at_oldest_level().started(1).await.bootstrapped(2).await;
    let mut maps = MapClient::new(cluster.channel(0).await);
    for key in KEYS {
        maps.put(put(named("m"), key)).await.unwrap();
    }
    let cleared = maps.clear(ClearRequest { primitive: named("m"), partition: Some(0) }).await;
    assert_eq!(cleared.unwrap().into_inner().removed, 1);
}

#[tokio::test]
async fn token_reaches_all_partitions_with_a_creation_but_not_with_a_put() {
    let cluster = Cluster::of_partitions(1, 2).await;
    let channel = cluster.channel(0).await;
    let mut maps = MapClient::new(channel.clone());
    let fenced = |fence| {
        let if_fence = Some(Fence { lock: "l".into(), fence });
        Some(PrimitiveReference { if_fence, ..named(KEYS[0]).unwrap() })
    };
    maps.put(put(fenced(1), KEYS[1])).await.unwrap();
    maps.put(put(fenced(2), KEYS[0])).await.unwrap();
    maps.put(put(fenced(1), KEYS[1])).await.unwrap();

    let create = ConfigureRequest { primitive: fenced(2), kind: Kind::Map.into(), options: None };
    assert!(!GroupClient::new(channel).configure(create).await.unwrap().into_inner().created);
    for key in KEYS {
        assert_eq!(code(&maps.put(put(fenced(1), key)).await.unwrap_err()), ErrorCode::NotHeld, "{key}");
    }
}
