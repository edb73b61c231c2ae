//! `synod node --etcd-*`: the options of the port for etcd clients.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod_gateways::etcd::{FirstRevision, Settings};
use synod_replica::ClockKeyspace;

use super::{Access, Arguments};

const URLS_MAX: usize = 32;
const URL_BYTES_MAX: usize = 300;

/// Checks a URL for the list of members.
pub(super) fn url(text: &str) -> Result<String, &'static str> {
    let named = text.replace("{node}", "a");
    let address = named.strip_prefix("http://").or_else(|| named.strip_prefix("https://"));
    let is_valid = address.and_then(|it| it.rsplit_once(':')).is_some_and(|(host, port)| {
        let is_plain = host.chars().all(|it| it.is_ascii_alphanumeric() || "-_.[:]".contains(it));
        is_plain && !host.is_empty() && port.parse::<u16>().is_ok()
    });
    if is_valid && text.len() <= URL_BYTES_MAX {
        return Ok(text.to_owned());
    }
    Err("expected http://HOST:PORT or https://HOST:PORT, with at most 300 bytes")
}

impl Arguments {
    /// Checks the options at the start, because the port can open much later.
    pub(super) fn etcd_settings(&self, has_group_file: bool) -> anyhow::Result<Settings> {
        let (has_tls, has_own_tls) = (self.tls_dir.is_some(), self.etcd_tls_dir.is_some());
        ensure!(
            !self.etcd_plain_text || matches!(self.etcd_access, Some(Access::Open)),
            "--etcd-plain-text lets every client use the port: confirm that with --etcd-access open"
        );
        ensure!(
            !(self.etcd_plain_text && has_own_tls),
            "--etcd-plain-text conflicts with --etcd-tls-dir: remove one of them"
        );
        ensure!(
            has_tls || has_own_tls || !matches!(self.etcd_access, Some(Access::Restricted)),
            "--etcd-access restricted requires TLS: set --etcd-tls-dir, or use TLS for the whole group"
        );
        ensure!(
            !(self.etcd_await_import && self.etcd_revisions_by_clock == Some(true)),
            "--etcd-await-import conflicts with --etcd-revisions-by-clock: remove one of them"
        );
        ensure!(
            self.etcd_advertise_urls.len() <= URLS_MAX,
            "too many URLs in --etcd-advertise-urls: use at most {URLS_MAX}"
        );
        if let (Some(dir), Some(_)) = (&self.etcd_tls_dir, self.etcd_listen) {
            synod_node::check_tls_dir(dir).context("--etcd-tls-dir")?;
        }
        Ok(Settings {
            tls_dir: self.etcd_tls_dir.clone(),
            progress_interval: Duration::from_millis(self.etcd_progress_interval_ms),
            allowed_origins: self.etcd_allowed_origins.clone(),
            access: self.etcd_access.or(has_tls.then_some(self.client_access)).map(Into::into),
            plain_text: self.etcd_plain_text,
            advertise_urls: self.etcd_advertise_urls.clone(),
            public_member_list: self.etcd_public_member_list,
            await_import: self.etcd_await_import,
            first_revision: self.first_revision(),
            binds_late: has_group_file || self.etcd_await_import,
        })
    }

    const fn first_revision(&self) -> FirstRevision {
        match self.etcd_revisions_by_clock {
            Some(true) => FirstRevision::ByClock,
            None if !self.etcd_await_import => FirstRevision::Provisional,
            Some(false) | None => FirstRevision::One,
        }
    }

    /// The gateway holds back only etcd clients. The replicas do that for all others.
    pub(super) fn clock_keyspace(&self) -> Option<ClockKeyspace> {
        let first = self.first_revision();
        (self.etcd_listen.is_some() && first != FirstRevision::One).then(|| ClockKeyspace {
            name: self.etcd_keyspace.clone(),
            is_provisional: first == FirstRevision::Provisional,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use synod_node::ClientAccess::{Open, Restricted};

    use super::*;

    fn settings(options: &str) -> anyhow::Result<Settings> {
        let line = format!("node --name a --data-dir data {options}");
        let command = Arguments::augment_args(clap::Command::new("node"));
        let matches = command.try_get_matches_from(line.split_whitespace())?;
        Arguments::from_arg_matches(&matches)?.etcd_settings(false)
    }

    #[test]
    fn access_follows_the_port_for_clients_unless_it_is_set() {
        for (options, access) in [
            ("--etcd-tls-dir own", None),
            ("--etcd-tls-dir own --etcd-access restricted", Some(Restricted)),
            ("--tls-dir tls --etcd-tls-dir own", Some(Restricted)),
            ("--tls-dir tls --client-access open", Some(Open)),
            ("--tls-dir tls --client-access open --etcd-access restricted", Some(Restricted)),
            ("--tls-dir tls --etcd-access open --etcd-plain-text", Some(Open)),
        ] {
            assert_eq!(settings(options).unwrap().access, access, "{options}");
        }
    }

    #[test]
    fn revisions_follow_the_clock_unless_an_option_excludes_it() {
        for (options, expected) in [
            ("", FirstRevision::Provisional),
            ("--etcd-revisions-by-clock", FirstRevision::ByClock),
            ("--etcd-revisions-by-clock=false", FirstRevision::One),
            ("--etcd-await-import", FirstRevision::One),
        ] {
            assert_eq!(settings(options).unwrap().first_revision, expected, "{options}");
        }
    }

    #[test]
    fn invalid_options_are_rejected_at_the_start() {
        let many = format!("--etcd-advertise-urls {}", ["https://{node}.db:2379"; URLS_MAX + 1].join(","));
        for (options, expected) in [
            ("--etcd-plain-text", "--etcd-access open"),
            ("--etcd-plain-text --etcd-access open --etcd-tls-dir own", "conflicts with --etcd-tls-dir"),
            ("--etcd-access restricted", "requires TLS"),
            ("--etcd-await-import --etcd-revisions-by-clock", "remove one of them"),
            ("--etcd-listen 127.0.0.1:0 --etcd-tls-dir missing", "cannot read missing/ca.crt"),
            ("--etcd-advertise-urls db:2379", "http://HOST:PORT"),
            ("--etcd-advertise-urls http://db", "http://HOST:PORT"),
            ("--etcd-advertise-urls http://db:2379/v3", "http://HOST:PORT"),
            (many.as_str(), "at most 32"),
        ] {
            let error = format!("{:#}", settings(options).unwrap_err());
            assert!(error.contains(expected), "{options}: {error}");
        }
    }
}
