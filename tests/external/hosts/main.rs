//! Groups under load on isolated hosts, while their network and disks fail and their version changes.
//!
//! These tests need Linux, root, `/dev/net/tun`, iproute2 and util-linux. The variables of `tests/system/processes` apply.

mod disks;
mod host_cluster;
mod links;
mod network;
mod space;
mod versions;
mod views;

use synod_tests::workload::{agreement, history_checker, holders, load, view, watchers};
