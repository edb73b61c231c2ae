//! The address of a node. Its port for clients determines all other ports.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::str::FromStr;

use synod_types::shortened;

/// The default ports. All ports of a node are equally far from these.
const CLIENT: u16 = 5678;
const PEER: u16 = 5680;
const ADMIN: u16 = 5681;
const METRICS: u16 = 9090;
const ETCD: u16 = 2379;

/// The ports for clients with which all other ports exist.
const CLIENT_PORTS: RangeInclusive<u16> = CLIENT - ETCD + 1..=u16::MAX - (METRICS - CLIENT);

/// `HOST` or `HOST:PORT`. Displayed as the address for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    host: String,
    port: u16,
}

impl Address {
    /// The DNS name or IP address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The port for clients.
    pub const fn client_port(&self) -> u16 {
        self.port
    }

    /// The port for other nodes.
    pub const fn peer_port(&self) -> u16 {
        self.shifted(PEER)
    }

    /// The port for administrators.
    pub const fn admin_port(&self) -> u16 {
        self.shifted(ADMIN)
    }

    /// The port for metrics and health checks.
    pub(crate) const fn metrics_port(&self) -> u16 {
        self.shifted(METRICS)
    }

    /// The port for clients of etcd.
    pub const fn etcd_port(&self) -> u16 {
        self.shifted(ETCD)
    }

    /// `host:port` for another port of the node.
    pub fn with_port(&self, port: u16) -> String {
        let host = &self.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Whether two nodes would use the same port of the same host.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let ports = |address: &Self| [CLIENT, PEER, ADMIN, METRICS, ETCD].map(|port| address.shifted(port));
        self.host == other.host && ports(self).iter().any(|port| ports(other).contains(port))
    }

    const fn shifted(&self, default: u16) -> u16 {
        default.wrapping_add(self.port).wrapping_sub(CLIENT)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.with_port(self.port))
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |next: &str| format!("invalid address \"{}\": {next}", shortened(text));
        let has_no_port = text.ends_with(']') || text.parse::<Ipv6Addr>().is_ok();
        let parts = text.rsplit_once(':').filter(|_| !has_no_port);
        let (host, port) = parts.map_or((text, Ok(CLIENT)), |(host, port)| (host, port.parse()));
        let host = match host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => {
                return Err(wrong("use the address at which others reach the node"));
            }
            Ok(ip) => ip.to_string(),
            Err(_) if is_dns_name(host) && !text.contains('/') => host.to_ascii_lowercase(),
            Err(_) => return Err(wrong("use HOST or HOST:PORT, with a DNS name or an IP address")),
        };
        let port = port.ok().filter(|port| CLIENT_PORTS.contains(port));
        let (min, max) = CLIENT_PORTS.into_inner();
        Ok(Self { host, port: port.ok_or_else(|| wrong(&format!("use a port from {min} to {max}")))? })
    }
}

fn is_dns_name(host: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let ends_in_number =
        host.rsplit('.').next().is_some_and(|last| last.bytes().all(|it| it.is_ascii_digit()));
    host.len() <= 240 && host.split('.').all(is_label) && !ends_in_number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_follow_the_port_for_clients() {
        let ports = |text: &str| {
            let it: Address = text.parse().unwrap();
            (it.to_string(), [it.peer_port(), it.admin_port(), it.metrics_port(), it.etcd_port()])
        };
        assert_eq!(ports("A.example"), ("a.example:5678".into(), [5680, 5681, 9090, 2379]));
        assert_eq!(ports("fd00::1"), ("[fd00::1]:5678".into(), [5680, 5681, 9090, 2379]));
        assert_eq!(ports("[::1]:3300"), ("[::1]:3300".into(), [3302, 3303, 6712, 1]));
        assert_eq!(ports("10.0.0.1:62123").1, [62_125, 62_126, 65_535, 58_824]);
        for wrong in
            ["", "a:", "a:3299", "a:62124", "0.0.0.0", "10.0.0.300", "a b", "https://a", "https://a:5678"]
        {
            assert!(wrong.parse::<Address>().is_err(), "{wrong}");
        }
    }
}
