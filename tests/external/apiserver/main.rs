//! Tests of the custom resources and the operator with a real API server, without other controllers and without
//! kubelets.
//!
//! So every change in these tests comes from the operator, or from the simulation of the rest of a cluster in
//! `simulation`.
//!
//! Requirements: the programs of etcd, Helm and Kubernetes in `CLUSTER_BIN`, as `.ci/run apiserver` provides them.
//! No root.

mod access;
mod access_page;
mod admission;
mod advice;
mod altered_objects;
mod atomix;
mod backup;
mod certificates;
mod chart;
mod clients;
mod conflicts;
mod console;
mod control_plane;
mod controller_tls;
mod crash;
mod deletion;
mod documented_fixes;
mod evictions;
mod hibernation;
mod installations;
mod kill_switch;
mod migration;
mod neighbors;
mod node_maintenance;
mod object_settings;
mod objects;
mod obstacles;
mod operator;
mod outages;
mod page;
mod placement;
mod plugin;
mod pods;
mod policies;
mod pool;
mod primitive_authors;
mod proxy;
mod readiness;
mod registers;
mod releases;
mod restore;
mod rules;
mod scale;
mod scheduler;
mod sets;
mod settings;
mod simulation;
mod test_cluster;
mod unreadable;
mod upgrade;
mod upgrade_warnings;
mod volumes;
mod watches;
