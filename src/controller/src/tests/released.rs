//! The earlier types and functions have the results of the working ones.
#![expect(deprecated)]

use serde_json::{from_value, json};
use synod_api::{PartitionGroup, v1alpha1};
use synod_harness::{GROUP, Group, eventually};
use synod_types::{Error, ErrorCode, Limits, MemberId, PartitionId};
use tokio::sync::watch;

use crate::backup::{Restores, check, is_failure};
use crate::internal::{self, membership as working, membership::scenario};
use crate::membership::*;
use crate::service::{Catalog, Groups};
use crate::service::{Directory, GroupView, PartitionView};

#[test]
fn planner_has_the_results_of_the_working_one() {
    for first in ["a=leader:1 b=follower:2", "a=candidate:1 b=uninitialized", "a=head:1 b=backup:2"] {
        for last in
            ["follower:3", "down", "uninitialized", "waiting:9", "damaged:3", "stalled:3", "overdue:3"]
        {
            let mut now = scenario::observation(&format!("{first} c={last}"), "a1 b2 c3");
            let mut earlier = Observation::from(now.clone());
            assert_eq!(working::plan(&now, None), plan(&earlier, None).into());
            assert_eq!(
                plan_recovery(&earlier, MemberId(1), |node| node.name == "c"),
                working::plan_recovery(&now, MemberId(1), |node| node.name == "c").into()
            );
            assert_eq!(
                plan_restart(&earlier, "a", |_| true),
                working::plan_restart(&now, "a", |_| true).into()
            );
            assert_eq!(
                most_up_to_date(&earlier).map(|it| it.1.member),
                working::most_up_to_date(&now).map(|it| it.1.member)
            );
            assert_eq!(tolerated_failures(&earlier), working::tolerated_failures(&now));
            assert_eq!(
                register::Verified::default().next(&[], &[earlier.clone()]),
                working::register::next(&[], &[now.clone()])
            );
            register::forget(&mut earlier);
            working::register::forget(&mut now);
            assert_eq!(working::Observation::from(earlier), now);
        }
    }
}

#[test]
fn planner_promotes_instead_of_swapping() {
    let mut seen = Observation::from(scenario::observation(
        "a=leader:1 b=follower:2 c-=follower:3 d=learner:4",
        "a1 b2 c3 d4?",
    ));
    let Replica::Running(leader) = &mut seen.nodes[0].replica else { panic!("{seen:?}") };
    leader.feature_level = synod_types::FeatureLevel::LATEST;
    assert!(matches!(
        plan(&seen, None),
        Step::Act { action: Action::Promote { member: MemberId(4), .. }, .. }
    ));
}

#[test]
fn texts_of_a_replica_keep_their_meaning() {
    let mut observation =
        Observation::from(scenario::observation("a=leader:1 b=follower:2 c=down", "a1 b2 c3"));
    observation.nodes[2].replica =
        Replica::Stalled { member: Some(MemberId(3)), problem: String::new(), next: "call us" };
    assert!(matches!(plan(&observation, None), Step::Stuck { next, .. } if next == "call us"));
    for (problem, expected) in [("full", Some("full")), ("cannot apply the next log entry: lost", None)] {
        let replica = Replica::Running(Running { problem: problem.to_owned(), ..Running::default() });
        assert_eq!(replica.snapshot_problem(), expected);
    }
}

#[tokio::test]
async fn earlier_host_bootstraps_a_partition_and_changes_its_limits() {
    let group: Group = Group::default().started(1).await;
    let (mut nodes, ports) = ([Nodes::default()], &group.ports[&0]);
    nodes[0].insert("node-0", AdminChannel::new(&ports.admin.to_string()).unwrap());
    let (limits, mut poller, mut stored) =
        (Limits { waiters: 7, ..Limits::default() }, register::Poller::default(), None);
    eventually("the partition is ready with the new limits", async || {
        let mut observation = poller.poll(GROUP, &nodes).await.remove(0);
        let Some(node) = observation.nodes.first_mut() else { return false };
        (node.peer_address, node.client_address) = (ports.peer.to_string(), ports.client.to_string());
        let step = with_limits(plan(&observation, stored.as_ref()), &observation, &limits);
        match &step {
            Step::Bootstrap { initial_members } => {
                let new =
                    BootstrapConfiguration::new(initial_members.clone(), 1, &Limits::default(), 1).unwrap();
                stored = from_value(json!(new)).unwrap();
            }
            Step::Act { action, .. } => drop(carry_out(action, GROUP, PartitionId(0), &nodes[0]).await),
            _ => {}
        }
        let partitions = vec![PartitionView { observation: &observation, step: &step }];
        let view =
            GroupView { namespace: "", name: "", protocol: String::new(), replicas: 1, slots: 1, partitions };
        view.describe().ready
            && observation.leader().is_some_and(|(_, it)| it.limits.as_deref() == Some(&limits))
    })
    .await;
}

#[tokio::test]
async fn failed_restore_is_a_stuck_step() {
    let from = json!({"source": {"url": "file:///a"}, "time": "2026-02-30T00:00:00Z"});
    let spec = from_value(json!({"partitions": 1, "bootstrap": {"fromBackup": from}})).unwrap();
    assert_eq!(check(&spec).unwrap().path, "spec.bootstrap.fromBackup.time");
    let (restores, nodes) = (Restores::default(), Nodes::default());
    let restoring = restores.of(GROUP, "", PartitionId(0), &nodes);
    assert!(!is_failure(&restoring.undecided()));
    let member = scenario::observation("a=down", "").nodes[0].new_member(MemberId(1));
    assert_eq!(restoring.decide(&from_value(from).unwrap(), 1, &[member]).await, None);
    assert!(is_failure(&restoring.undecided()));
}

/// Reports the name of each group that it gets in an error.
struct Refusing;

impl Directory for Refusing {
    fn groups(&self) -> watch::Receiver<Groups> {
        Catalog::new(0).subscribe()
    }

    async fn create_group(&self, group: PartitionGroup) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Forbidden, group.metadata.name.unwrap()))
    }

    async fn delete_group(&self, _: &str, name: &str) -> Result<(), Error> {
        Err(Error::new(ErrorCode::Forbidden, name.to_owned()))
    }
}

#[tokio::test]
async fn earlier_directory_gets_no_group_that_would_lose_a_field() {
    let mut group = v1alpha1::PartitionGroup::new("a", v1alpha1::PartitionGroupSpec::new(1));
    let create = async |group| internal::Directory::create_group(&Refusing, group).await.unwrap_err();
    assert_eq!(create(group.clone()).await.message(), "a");
    group.spec.limits.get_or_insert_default().message_bytes = Some(1 << 20);
    assert_eq!(create(group).await.code(), ErrorCode::NotSupported);
    assert_eq!(internal::Directory::delete_group(&Refusing, "n", "b").await.unwrap_err().message(), "b");
}
