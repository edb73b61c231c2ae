//! Gateways: servers of other protocols, with which existing programs use Synod unchanged.
//!
//! | module | programs | runs |
//! |---|---|---|
//! | [`atomix_2019`] | clients of Atomix from June to August 2019 | on each node |
//! | [`atomix_v4`] | clients of the runtime API of Atomix v4 | in a process of its own |
//! | [`etcd`] | clients of etcd v3, such as `etcdctl` and the API server of Kubernetes | on each node |
//!
//! A gateway translates requests. What must not go here: state and guarantees, which belong to the primitives.

mod atomix;
pub mod atomix_2019;
pub mod atomix_v4;
pub mod etcd;
