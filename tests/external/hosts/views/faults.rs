//! The faults, and their repair.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use synod_tests::running::Paused;

use super::clients::Clients;
use super::site::{Site, shell};
use crate::view::GROUP;

/// How much of its reserve a full volume lacks.
const LACKING_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    HangingDisk,
    SlowDisk,
    FullState,
    FullVolume,
    /// No message of another node arrives.
    CutOff,
    /// The process is paused, because `synod dev` would restart one that is killed.
    Down,
}

impl Fault {
    /// The nodes that are down continue when the result is dropped.
    pub(super) async fn inject(self, site: &Site, clients: &Clients, nodes: &[usize]) -> Vec<Paused> {
        // Otherwise, one disk could finish the last write that a partition can begin.
        let _without_load = clients.load.write().await;
        let mut paused = Vec::new();
        for &node in nodes {
            let name = &site.nodes[node].name;
            let pid = site.dev.node_pid(GROUP, name).unwrap().as_raw_nonzero();
            match self {
                Self::HangingDisk => site.host.inject_disk_fault(&format!("sync-hang.{pid}"), ""),
                Self::SlowDisk => site.host.inject_disk_fault(&format!("sync-ms.{pid}"), "150"),
                Self::FullState => clients.fill().await,
                // The filler takes memory.
                Self::FullVolume => shell(&site.host, &site.volume(node), "mount -o remount,size=512M ."),
                Self::CutOff => change_route(site, node, "add"),
                Self::Down => paused.push(site.dev.pause_node(GROUP, name)),
            }
        }
        paused
    }

    /// Takes the space of a full volume, also that which its node has freed since the last call.
    pub(super) async fn sustain(self, site: &Site, nodes: &[usize]) {
        if self != Self::FullVolume {
            return;
        }
        let seen = site.view.replica_statuses().await;
        for &node in nodes {
            let own = seen.iter().filter(|it| it.node == site.nodes[node].name);
            let reserve = own.filter_map(|it| Some(it.replica.volume?.reserve_bytes)).min().unwrap();
            let volume = site.host.path(&site.volume(node));
            let measured = rustix::fs::statvfs(&volume).unwrap();
            let surplus = (measured.f_bavail * measured.f_frsize + LACKING_BYTES).saturating_sub(reserve);
            let mut filler = File::options().create(true).append(true).open(volume.join("filler")).unwrap();
            io::copy(&mut io::repeat(0).take(surplus), &mut filler).unwrap();
        }
    }

    pub(super) async fn repair(self, site: &Site, clients: &Clients, nodes: &[usize]) {
        for &node in nodes {
            match self {
                Self::HangingDisk | Self::SlowDisk => site.host.clear_disk_faults(),
                Self::FullState => clients.clear().await,
                Self::FullVolume => shell(&site.host, &site.volume(node), "rm filler"),
                Self::CutOff => change_route(site, node, "del"),
                Self::Down => {}
            }
        }
    }
}

fn change_route(site: &Site, node: usize, verb: &str) {
    let port = site.nodes[node].ports.peer;
    shell(&site.host, Path::new("/"), &format!("ip rule {verb} pref 1 ipproto tcp dport {port} unreachable"));
}
