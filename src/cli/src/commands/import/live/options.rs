//! The options of a move.

use std::path::PathBuf;
use std::time::Duration;

use tonic::transport::{Certificate, ClientTlsConfig, Identity, Uri};

use super::dialog::Phase;
use crate::exit::Failure;
use crate::input;

pub(super) const PASSWORD_VARIABLE: &str = "SYNOD_ETCD_PASSWORD";

/// Maximum size of a URL that a move can store.
const URL_BYTES_MAX: usize = 300;

#[derive(clap::Args)]
#[group(id = "live", multiple = true)]
pub(crate) struct Options {
    /// Client URLs of a running etcd, one for each member, separated by commas.
    #[arg(long, value_name = "URL", value_delimiter = ',', value_parser = url)]
    pub(super) from: Vec<String>,

    /// PEM file of CA certificates for verifying etcd.
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file)]
    pub(super) from_ca: Option<String>,

    /// PEM file of a client certificate for etcd.
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file, requires_all = ["from_key", "from_ca"])]
    pub(super) from_cert: Option<String>,

    /// PEM file of the private key for --from-cert.
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file, requires = "from_cert")]
    from_key: Option<String>,

    /// User of etcd with the role root.
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,

    /// File with the password of --from-user [default: the variable SYNOD_ETCD_PASSWORD].
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file, requires = "from_user")]
    from_password_file: Option<String>,

    /// File with the settings of etcd: its configuration, variables, systemd unit or pod manifest [default: its command line].
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file)]
    pub(super) from_settings: Option<String>,

    /// Copy of the list in etcd's --client-crl-file, which the etcd port must cover [default: that path on this host].
    #[arg(long, value_name = "FILE")]
    pub(super) from_crl: Option<PathBuf>,

    /// PEM file of another client's certificate, which the etcd port of the group must admit. Can be repeated.
    #[arg(long, value_name = "FILE", requires_all = ["check_key", "from_ca"])]
    pub(super) check_cert: Vec<String>,

    /// PEM file of the private key for each --check-cert, in the same order.
    #[arg(long, value_name = "FILE", value_parser = input::text_of_file, requires = "check_cert")]
    pub(super) check_key: Vec<String>,

    /// List the problems that would stop the move, and change nothing.
    #[arg(long, conflicts_with_all = ["abort", "yes"])]
    pub(super) check: bool,

    /// Continue although the etcd port of the group rejects current clients of etcd.
    #[arg(long)]
    pub(super) allow_port_mismatch: bool,

    /// End an unfinished move: make etcd writable again, and discard the copy.
    #[arg(long, conflicts_with = "yes")]
    pub(super) abort: bool,

    /// Freeze, retire and stop etcd without asking.
    #[arg(long, requires = "stop_command")]
    pub(super) yes: bool,

    /// Has no effect: a takeover always retires etcd.
    #[arg(long = "retire", hide = true)]
    _retire: bool,

    /// Commit the copy of a frozen etcd whose members are lost for good. Writes that it has accepted since the freeze are lost.
    ///
    /// With --abort, discard the copy although it has writes that etcd has lost.
    #[arg(long, conflicts_with = "check")]
    pub(super) assume_unchanged: bool,

    /// Shell command that stops all members of etcd, after the group has taken over [default: ask on the terminal].
    ///
    /// It must be safe to repeat, and exit with code 0 only when no member runs or can restart.
    #[arg(long, value_name = "SHELL")]
    pub(super) stop_command: Option<String>,

    /// Maximum time for --stop-command.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = input::duration)]
    pub(super) stop_timeout: Duration,

    /// Directory for a snapshot of etcd and its latest changes [default: TMPDIR, or /tmp].
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,

    /// Wait for a line on standard input before this step.
    #[arg(long, value_name = "STEP", hide = true)]
    pub(super) pause_at: Option<Phase>,
}

impl Options {
    pub(super) fn temp_dir(&self) -> PathBuf {
        self.temp_dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    pub(super) fn tls(&self) -> Option<ClientTlsConfig> {
        let config = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.from_ca.as_ref()?));
        Some(match self.identity() {
            Some((certificate, key)) => config.identity(Identity::from_pem(certificate, key)),
            None => config,
        })
    }

    /// The certificate and the key of this command.
    pub(super) fn identity(&self) -> Option<(&str, &str)> {
        self.from_cert.as_deref().zip(self.from_key.as_deref())
    }

    /// The name and the password.
    pub(super) fn login(&self) -> Result<Option<(String, String)>, Failure> {
        let Some(name) = &self.from_user else { return Ok(None) };
        let of_file =
            self.from_password_file.as_ref().map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
        let password = of_file.or_else(|| std::env::var(PASSWORD_VARIABLE).ok()).ok_or_else(|| {
            Failure::usage("--from-user needs a password")
                .hint(format!("add --from-password-file, or set {PASSWORD_VARIABLE}"))
        })?;
        Ok(Some((name.clone(), password)))
    }
}

fn url(text: &str) -> Result<String, String> {
    let text = text.trim().trim_end_matches('/');
    let plain = text.parse::<Uri>().ok().and_then(|uri| {
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
        Some(format!("{scheme}://{}:{}", uri.host().filter(|host| !host.is_empty())?, uri.port_u16()?))
    });
    plain
        .filter(|plain| plain.eq_ignore_ascii_case(text) && plain.len() <= URL_BYTES_MAX)
        .ok_or_else(|| "use http://HOST:PORT or https://HOST:PORT".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Args as _;

    use super::*;
    use crate::commands::import::etcd::Source;

    #[test]
    fn url_has_only_scheme_host_and_port() {
        assert_eq!(url(" https://[::1]:2379/").unwrap(), "https://[::1]:2379");
        for text in ["", "a:1", "http://a", "http://:1", "unix://a:1", "http://u:p@a:1", "http://a:1/v3"] {
            assert!(url(text).is_err(), "{text}");
        }
    }

    #[test]
    fn options_of_a_move_and_of_a_file_exclude_each_other() {
        let parses = |line: &str| {
            let command = Source::augment_args(clap::Command::new("etcd").no_binary_name(true));
            command.try_get_matches_from(line.replace("FROM", "--from http://a:1").split_whitespace()).is_ok()
        };
        for line in ["f", "f --bump-revision", "FROM", "FROM --check", "FROM --retire --yes --stop-command x"]
        {
            assert!(parses(line), "{line}");
        }
        for line in [
            "",
            "--abort",
            "f --check",
            "f FROM",
            "FROM --bump-revision",
            "FROM --yes",
            "FROM --check --abort",
        ] {
            assert!(!parses(line), "{line}");
        }
    }
}
