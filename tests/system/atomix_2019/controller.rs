//! Groups.

use prost::Message as _;
use synod_proto::atomix_2019::controller::*;
use tonic::Code;

use super::client::{Synod, groups};

fn id(name: &str) -> Option<PartitionGroupId> {
    Some(PartitionGroupId { name: name.to_owned(), namespace: "default".to_owned() })
}

#[tokio::test]
async fn clients_create_find_and_delete_groups() {
    let synod = Synod::start(3, 1).await;
    let mut controller = synod.controller();
    assert!(groups(&mut controller, "orders").await.is_empty(), "an unknown group is not an error");
    let protocol = Some(Protocol { type_url: "type.googleapis.com/x".to_owned(), ..Protocol::default() });
    let spec = LateSpec { partitions: 2, partition_size: 1, protocol }.encode_to_vec();
    for _ in 0..2 {
        let create = CreatePartitionGroupRequest { id: id("orders"), spec: spec.clone().into() };
        controller.create_partition_group(create).await.unwrap();
    }
    let all = groups(&mut controller, "").await;
    let names: Vec<_> = all.iter().map(|group| &*group.id.as_ref().unwrap().name).collect();
    assert_eq!(names, ["orders", "store"]);
    let partitions: Vec<_> = all[0].partitions.iter().map(|partition| partition.partition_id).collect();
    assert_eq!(partitions, [1, 2]);

    let delete = DeletePartitionGroupRequest { id: id("orders") };
    controller.delete_partition_group(delete.clone()).await.unwrap();
    assert!(groups(&mut controller, "orders").await.is_empty());
    assert_eq!(controller.delete_partition_group(delete).await.unwrap_err().code(), Code::NotFound);
}
