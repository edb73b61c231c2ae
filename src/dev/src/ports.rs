//! Choice of ports, and checks whether they are free.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::time::Duration;

use anyhow::bail;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// Distance between the ports of two consecutive nodes.
const STEP: u16 = 10;

/// Range in which free ports are searched. It is below the usual range for outgoing connections, which could otherwise
/// take a port while its node restarts.
const AUTO: std::ops::Range<u16> = 10_000..32_000;

/// Number of consecutive ports that a process reserves at once.
const BLOCK: u16 = 100;

/// Time to wait for a port in use. The nodes of a killed supervisor need a moment to exit.
const BIND_TIMEOUT: Duration = Duration::from_secs(2);

/// The rule for choosing ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Scheme {
    /// The standard ports: 5678, 5679, 5680, 5681, 9090 and so on.
    #[default]
    #[serde(alias = "usual")]
    Standard,
    /// Consecutive ports from this one.
    From(u16),
    /// Free ports.
    Auto,
}

/// The ports of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct NodePorts {
    pub(crate) client: u16,
    pub(crate) peer: u16,
    /// 0 in a file of release `cd5f0c6`, until [`Scheme::complete`]. So is `etcd`.
    #[serde(default)]
    pub(crate) admin: u16,
    pub(crate) metrics: u16,
    #[serde(default)]
    pub(crate) etcd: u16,
}

impl NodePorts {
    pub(crate) const fn all(self) -> [u16; 5] {
        [self.client, self.peer, self.admin, self.metrics, self.etcd]
    }

    /// Returns each port that cannot move, with its purpose.
    pub(crate) const fn purposes(self) -> [(u16, &'static str); 4] {
        [
            (self.client, "clients"),
            (self.peer, "other nodes"),
            (self.admin, "administrators"),
            (self.etcd, "etcd clients"),
        ]
    }
}

impl Scheme {
    /// Returns the port of the controller. `taken` contains the ports of the nodes.
    pub(crate) fn controller(self, listen: IpAddr, taken: &BTreeSet<u16>) -> anyhow::Result<u16> {
        match self {
            Self::Standard => Ok(5_679),
            Self::From(base) => offset(base, 0, 1),
            Self::Auto => free_port(listen, taken),
        }
    }

    /// Returns the preferred port of the web console. 0 is any free port.
    pub(crate) fn console(self) -> u16 {
        match self {
            Self::Standard => synod_console::PORT,
            Self::From(base) => base.checked_add(7).unwrap_or(0),
            Self::Auto => 0,
        }
    }

    /// Returns the port for Atomix clients of another partition. `taken` contains all other ports in use.
    pub(crate) fn atomix_2019(self, listen: IpAddr, taken: &BTreeSet<u16>) -> anyhow::Result<u16> {
        let base = match self {
            Self::Auto => return free_port(listen, taken),
            Self::From(base) => offset(base, 0, 6)?,
            Self::Standard => 5_677,
        };
        for number in 0..u16::MAX / STEP {
            let port = offset(base, number, 0)?;
            if !taken.contains(&port) {
                return Ok(port);
            }
        }
        bail!("no free port above {base}: use --ports auto")
    }

    /// Chooses the ports of a node that are 0, and adds them to `taken`.
    pub(crate) fn complete(
        self,
        ports: &mut NodePorts,
        listen: IpAddr,
        taken: &mut BTreeSet<u16>,
    ) -> anyhow::Result<()> {
        let admin = ports.client.saturating_add(3);
        let etcd = if self == Self::Standard {
            ports.client.saturating_sub(5_678 - 2_379).max(2_379)
        } else {
            admin
        };
        for (port, first) in [(&mut ports.admin, admin), (&mut ports.etcd, etcd)] {
            if *port == 0 {
                let next = (first..=u16::MAX).find(|port| self != Self::Auto && !taken.contains(port));
                *port = next.map_or_else(|| free_port(listen, taken), Ok)?;
                taken.insert(*port);
            }
        }
        Ok(())
    }

    /// Returns the ports for another node. `taken` contains all other ports in use.
    pub(crate) fn node(self, listen: IpAddr, taken: &BTreeSet<u16>) -> anyhow::Result<NodePorts> {
        if self == Self::Auto {
            let mut taken = taken.clone();
            let mut next = || {
                let port = free_port(listen, &taken)?;
                taken.insert(port);
                anyhow::Ok(port)
            };
            let (client, peer, admin, metrics) = (next()?, next()?, next()?, next()?);
            return Ok(NodePorts { client, peer, admin, metrics, etcd: next()? });
        }
        let (base, metrics_base, etcd_base) = match self {
            Self::From(base) => (base, offset(base, 0, 4)?, offset(base, 0, 5)?),
            Self::Standard | Self::Auto => (5_678, 9_090, 2_379),
        };
        for number in 0..u16::MAX / STEP {
            let ports = NodePorts {
                client: offset(base, number, 0)?,
                peer: offset(base, number, 2)?,
                admin: offset(base, number, 3)?,
                metrics: offset(metrics_base, number, 0)?,
                etcd: offset(etcd_base, number, 0)?,
            };
            if ports.all().iter().all(|port| !taken.contains(port)) {
                return Ok(ports);
            }
        }
        bail!("no free port above {base}: use --ports auto")
    }
}

fn offset(base: u16, number: u16, more: u16) -> anyhow::Result<u16> {
    let port = number.checked_mul(STEP).and_then(|offset| base.checked_add(offset)?.checked_add(more));
    match port {
        Some(port) if base > 0 => Ok(port),
        _ => bail!("not enough ports above {base}: use a lower --port-base, or --ports auto"),
    }
}

/// Returns a free port, and reserves it. The search starts at a position that depends on the process ID, so that it rarely
/// finds the ports of a stopped group.
fn free_port(listen: IpAddr, taken: &BTreeSet<u16>) -> anyhow::Result<u16> {
    let count = u32::from(AUTO.end - AUTO.start);
    let first = std::process::id().wrapping_mul(BLOCK.into()) % count;
    let all = (0..count).map(|number| AUTO.start + u16::try_from((first + number) % count).unwrap_or(0));
    match all
        .filter(|port| !taken.contains(port))
        .find(|port| reserve(*port) && try_bind(listen, *port).is_ok())
    {
        Some(port) => Ok(port),
        None => bail!("no port between {} and {} is free on {listen}", AUTO.start, AUTO.end),
    }
}

/// Reserves the block of a port until this process ends. Returns false if another process has reserved it.
///
/// Until a node has started, and while it restarts, its ports look free. A UDP socket on the first port of the block tells
/// another `synod dev` that they are not.
fn reserve(port: u16) -> bool {
    static RESERVED: Mutex<BTreeMap<u16, UdpSocket>> = Mutex::new(BTreeMap::new());
    let mut reserved = RESERVED.lock();
    let Entry::Vacant(block) = reserved.entry(port - port % BLOCK) else { return true };
    let bound = UdpSocket::bind((Ipv4Addr::LOCALHOST, *block.key())).map(|socket| block.insert(socket));
    // A sandbox can forbid UDP.
    !bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

fn try_bind(listen: IpAddr, port: u16) -> io::Result<()> {
    TcpListener::bind(SocketAddr::new(listen, port)).map(drop)
}

/// Returns a free port if another program listens on this one. `taken` contains all ports of the groups.
pub(crate) fn replacement(listen: IpAddr, port: u16, taken: &BTreeSet<u16>) -> anyhow::Result<Option<u16>> {
    let is_in_use = try_bind(listen, port).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
    is_in_use.then(|| free_port(listen, taken)).transpose()
}

/// Waits until a port is free, at most [`BIND_TIMEOUT`].
///
/// # Errors
/// The error of the last attempt to bind.
pub(crate) async fn await_free(listen: IpAddr, port: u16) -> io::Result<()> {
    let give_up_at = Instant::now() + BIND_TIMEOUT;
    loop {
        match try_bind(listen, port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < give_up_at => {
                sleep(Duration::from_millis(20)).await;
            }
            done => return done,
        }
    }
}

/// Returns the message for a port that cannot be used.
pub(crate) fn bind_error(
    listen: IpAddr,
    port: u16,
    purpose: &str,
    error: &io::Error,
    advice: &str,
) -> String {
    let address = SocketAddr::new(listen, port);
    if error.kind() == io::ErrorKind::AddrInUse {
        return format!(
            "port {port} is in use: another program listens on {address}, which is needed for {purpose}; {advice}"
        );
    }
    format!("cannot listen on {address} for {purpose}: {error}; check --listen and the ports")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn nodes(scheme: Scheme, count: usize) -> Vec<[u16; 5]> {
        let mut taken = BTreeSet::from([scheme.controller(LOCALHOST, &BTreeSet::new()).unwrap()]);
        let mut next = || {
            let ports = scheme.node(LOCALHOST, &taken).unwrap().all();
            taken.extend(ports);
            ports
        };
        (0..count).map(|_| next()).collect()
    }

    #[test]
    fn ports_match_table_in_help() {
        let none = BTreeSet::new();
        assert_eq!(Scheme::Standard.controller(LOCALHOST, &none).unwrap(), 5_679);
        assert_eq!(
            nodes(Scheme::Standard, 2),
            [[5_678, 5_680, 5_681, 9_090, 2_379], [5_688, 5_690, 5_691, 9_100, 2_389]]
        );
        assert_eq!(Scheme::From(7_000).controller(LOCALHOST, &none).unwrap(), 7_001);
        assert_eq!(
            nodes(Scheme::From(7_000), 2),
            [[7_000, 7_002, 7_003, 7_004, 7_005], [7_010, 7_012, 7_013, 7_014, 7_015]]
        );
    }

    #[test]
    fn partitions_have_ports_for_atomix_clients() {
        for (scheme, expected) in [(Scheme::Standard, [5_677, 5_687]), (Scheme::From(7_000), [7_006, 7_016])]
        {
            let first = scheme.atomix_2019(LOCALHOST, &BTreeSet::new()).unwrap();
            let second = scheme.atomix_2019(LOCALHOST, &BTreeSet::from([first])).unwrap();
            assert_eq!([first, second], expected);
        }
    }

    #[test]
    fn ports_are_unique() {
        for scheme in [Scheme::Standard, Scheme::From(9_000), Scheme::Auto] {
            let given: Vec<_> = nodes(scheme, 20).into_iter().flatten().collect();
            assert_eq!(given.iter().collect::<BTreeSet<_>>().len(), 100, "{scheme:?}");
        }
        assert_eq!(nodes(Scheme::From(65_500), 2)[1], [65_510, 65_512, 65_513, 65_514, 65_515]);
        let end = Scheme::From(65_530).node(LOCALHOST, &BTreeSet::from([65_530])).unwrap_err().to_string();
        assert!(end.contains("lower --port-base"), "{end}");
        assert!(Scheme::From(0).controller(LOCALHOST, &BTreeSet::new()).is_err());
    }

    #[test]
    fn block_of_free_ports_belongs_to_one_process() {
        let bind = |port| UdpSocket::bind((LOCALHOST, port));
        let (first, other) =
            AUTO.step_by(BLOCK.into()).find_map(|port| Some((port, bind(port).ok()?))).unwrap();
        let rest = AUTO.filter(|port| !(first..first + BLOCK).contains(port)).collect();
        assert!(free_port(LOCALHOST, &rest).unwrap_err().to_string().contains("no port between"));
        drop(other);
        assert!((first..first + BLOCK).contains(&free_port(LOCALHOST, &rest).unwrap()));
        assert_eq!(bind(first).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn error_for_port_in_use_has_purpose() {
        let taken = TcpListener::bind((LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = await_free(LOCALHOST, port).await.unwrap_err();
        assert_eq!(
            bind_error(LOCALHOST, port, "clients of node-0", &error, "stop it"),
            format!(
                "port {port} is in use: another program listens on 127.0.0.1:{port}, which is needed for \
                 clients of node-0; stop it"
            )
        );
        drop(taken);
        await_free(LOCALHOST, port).await.unwrap();
    }
}
