//! Where a node listens if its options do not say so, and which ports it refuses to open by accident.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{bail, ensure};

use super::Arguments;

const METRICS_PORT: u16 = 9090;

impl Arguments {
    /// The port for metrics has no authentication, and names applications, queues and consumers.
    pub(super) fn metrics_address(&self) -> SocketAddr {
        self.metrics_listen.unwrap_or((Ipv4Addr::LOCALHOST, METRICS_PORT).into())
    }

    /// Fails if other hosts could use a port without TLS, although no option asks for that.
    pub(super) fn check_plain_text(&self) -> anyhow::Result<()> {
        if self.tls_dir.is_some() {
            ensure!(!self.plain_text, "--plain-text conflicts with --tls-dir: remove one of them");
            return Ok(());
        }
        if self.plain_text {
            return Ok(());
        }
        let has_own_settings =
            self.etcd_access.is_some() && (self.etcd_tls_dir.is_some() || self.etcd_plain_text);
        let ports = [
            ("--client-listen", Some(self.client_listen)),
            ("--peer-listen", Some(self.peer_listen)),
            ("--admin-listen", Some(self.admin_listen)),
            ("--etcd-listen", self.etcd_listen.filter(|_| !has_own_settings)),
        ];
        for (option, address) in ports {
            if let Some(address) = address.filter(|address| !is_loopback(address.ip())) {
                bail!(
                    "without TLS, every process that can reach {address} ({option}) would have full access: set --tls-dir, \
                     listen only on loopback addresses, or confirm this with --plain-text"
                );
            }
        }
        Ok(())
    }
}

/// The same port, for this host only. A loopback address stays, so that several nodes can share a host.
pub(super) fn on_loopback(address: SocketAddr) -> SocketAddr {
    if is_loopback(address.ip()) { address } else { (Ipv4Addr::LOCALHOST, address.port()).into() }
}

fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    const LOOPBACK: &str = "--client-listen 127.0.0.1:1 --peer-listen [::1]:2 --admin-listen 127.0.0.2:3";

    fn arguments(options: &str) -> Arguments {
        let line = format!("node --name a --data-dir data {options}");
        let command = Arguments::augment_args(clap::Command::new("node"));
        Arguments::from_arg_matches(&command.try_get_matches_from(line.split_whitespace()).unwrap()).unwrap()
    }

    #[test]
    fn bug_port_without_tls_needs_loopback_or_an_option() {
        let etcd = format!("{LOOPBACK} --etcd-listen [::]:4");
        for allowed in [
            "--tls-dir tls",
            "--plain-text",
            LOOPBACK,
            &format!("{etcd} --etcd-tls-dir own --etcd-access restricted"),
            &format!("{etcd} --etcd-plain-text --etcd-access open"),
        ] {
            arguments(allowed).check_plain_text().unwrap();
        }
        for (options, named) in [
            ("", "[::]:5678 (--client-listen)"),
            ("--client-access open", "--plain-text"),
            ("--client-listen 127.0.0.1:1 --admin-listen 127.0.0.1:3", "--peer-listen"),
            ("--client-listen 127.0.0.1:1 --peer-listen 127.0.0.1:2", "--admin-listen"),
            (etcd.as_str(), "--etcd-listen"),
            (format!("{etcd} --etcd-tls-dir own").as_str(), "--etcd-listen"),
            ("--plain-text --tls-dir tls", "remove one of them"),
        ] {
            let error = arguments(options).check_plain_text().unwrap_err().to_string();
            assert!(error.contains(named), "{options}: {error}");
        }
    }

    #[test]
    fn bug_metrics_listen_on_loopback_unless_their_own_option_is_set() {
        assert_eq!(arguments("").metrics_address().to_string(), "127.0.0.1:9090");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("group.yaml");
        std::fs::write(&file, "{group: main, nodes: {a: a.example}, tls: false}").unwrap();
        for (options, expected) in [
            ("", "127.0.0.1:9090"),
            ("--listen 192.0.2.1", "127.0.0.1:9090"),
            ("--listen 127.0.0.2", "127.0.0.2:9090"),
            ("--listen 192.0.2.1 --metrics-listen [::]:9100", "[::]:9100"),
        ] {
            let mut arguments = arguments(&format!("--config {} {options}", file.display()));
            arguments.read_group_file().unwrap();
            arguments.check_plain_text().unwrap();
            assert_eq!(arguments.metrics_address().to_string(), expected, "{options}");
        }
    }
}
