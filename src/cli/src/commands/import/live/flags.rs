//! The flags with which etcd runs: from its command line, and from a file with its configuration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_yaml::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::options::Options;
use super::tls::{self, CertificateRequest, Subject};

const PAGE_BYTES_MAX: usize = 1 << 20;

/// Values by the name of their flag, without `--` and `experimental-`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Flags(BTreeMap<String, String>);

impl Flags {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        matches!(self.get(name), Some("1" | "t" | "T" | "true" | "True" | "TRUE"))
    }

    fn set(&mut self, name: &str, value: &str) {
        let name = name.trim_start_matches('-').trim_start_matches("experimental-");
        self.0.insert(name.to_owned(), value.trim().trim_matches(['"', '\'']).to_owned());
    }

    pub(super) fn add_arguments<'a>(&mut self, arguments: impl Iterator<Item = &'a str>) {
        let mut arguments = arguments.map(|argument| argument.trim_matches(['"', '\'', ','])).peekable();
        while let Some(argument) = arguments.next() {
            if argument.starts_with('-') && argument.len() > 1 {
                let (name, value) = argument.split_once('=').unwrap_or_else(|| {
                    (argument, arguments.next_if(|next| !next.starts_with('-')).unwrap_or("true"))
                });
                self.set(name, value);
            }
        }
    }

    /// Reads etcd's configuration file, a file with its variables, a unit of systemd, or the manifest of a pod.
    pub(super) fn add_file(&mut self, text: &str) {
        let mut is_for_peers = false;
        let mut variable = None;
        for line in text.lines().filter(|line| !line.trim().starts_with('#')) {
            // This section of the configuration file repeats the names of the one for clients.
            is_for_peers =
                line.starts_with("peer-transport-security") || (is_for_peers && line.starts_with(' '));
            let line = line.trim();
            let flag = |variable: &str| variable.trim_matches(['"', '\'']).to_lowercase().replace('_', "-");
            if is_for_peers {
                continue;
            } else if let Some((name, value)) = variable.take().zip(value_of_variable(line)) {
                self.set(&flag(name), value);
            } else if let Some((_, rest)) = line.split_once("ETCD_") {
                match rest.split_once('=').or_else(|| rest.split_once(": ")) {
                    Some((name, value)) => self.set(&flag(name), value),
                    None => variable = Some(rest),
                }
            } else if line.contains("--") {
                self.add_arguments(line.split_whitespace().filter(|word| *word != "\\"));
            } else if let Some((name, value)) = line.split_once(": ") {
                self.set(name, value.split(" #").next().unwrap_or(value));
            }
        }
        // The configuration file can also be JSON, and has lists.
        if let Ok(file) = serde_yaml::from_str::<Value>(text) {
            self.add_section(&file);
            if let Some(section) = file.get("client-transport-security") {
                self.add_section(section);
            }
        }
    }

    fn add_section(&mut self, section: &Value) {
        for (name, value) in section.as_mapping().into_iter().flatten() {
            let value = match value {
                Value::String(text) => text.clone(),
                Value::Bool(is_on) => is_on.to_string(),
                Value::Sequence(items) => Vec::from_iter(items.iter().filter_map(Value::as_str)).join(","),
                Value::Null => String::new(),
                _ => continue,
            };
            self.set(name.as_str().unwrap_or_default(), &value);
        }
    }
}

/// Reads the line after the name of a variable in the manifest of a pod. One from a Secret or a ConfigMap is set, too.
fn value_of_variable(line: &str) -> Option<&str> {
    line.strip_prefix("value: ").or_else(|| line.starts_with("valueFrom:").then_some("(valueFrom)"))
}

/// A duration as Go writes it, such as `1h30m`.
pub(super) fn duration(text: &str) -> Option<Duration> {
    text.parse::<jiff::SignedDuration>().ok()?.try_into().ok()
}

/// What a member shows to a client.
#[derive(Default)]
pub(super) struct Published {
    /// Its command line, which is among the variables of Go.
    pub(super) arguments: Option<Vec<String>>,
    /// Set if it asks for a certificate. etcd asks only if it requires one.
    pub(super) client_cas: Option<Vec<Subject>>,
}

/// `None` if the member at this URL accepts no connection.
pub(super) async fn published(url: &str, options: &Options) -> Option<Published> {
    let address = url.rsplit('/').next()?;
    let connection = TcpStream::connect(address).await.ok()?;
    if !url.starts_with("https:") {
        return Some(Published { arguments: command_line(connection, address).await, client_cas: None });
    }
    let mut client = Arc::unwrap_or_clone(tls::client(options.from_ca.as_deref()?, options.identity()).ok()?);
    let request = CertificateRequest::of(&mut client);
    let name = ServerName::try_from(tls::host(url).to_owned()).ok()?;
    let connection = TlsConnector::from(Arc::new(client)).connect(name, connection).await.ok()?;
    let arguments = command_line(connection, address).await;
    Some(Published { arguments, client_cas: request.cas.get().cloned() })
}

async fn command_line(connection: impl AsyncRead + AsyncWrite + Unpin, address: &str) -> Option<Vec<String>> {
    let mut page: serde_json::Value = serde_json::from_slice(&variables(connection, address).await?).ok()?;
    serde_json::from_value(page.get_mut("cmdline")?.take()).ok()
}

async fn variables(connection: impl AsyncRead + AsyncWrite + Unpin, address: &str) -> Option<Bytes> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(connection)).await.ok()?;
    let page = async move {
        let request = Request::get("/debug/vars").header("host", address).body(Empty::<Bytes>::new()).ok()?;
        let body = sender.send_request(request).await.ok()?.into_body();
        Some(Limited::new(body, PAGE_BYTES_MAX).collect().await.ok()?.to_bytes())
    };
    tokio::join!(page, connection).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_configuration_gives_the_same_flags() {
        for text in [
            "cors: 'https://a'\r\nwatch-progress-notify-interval: 5s # short\n# quota-backend-bytes: 1\n  client-cert-auth: true\npeer-transport-security:\n  client-cert-auth: false",
            "env:\n- name: ETCD_CORS\n  value: https://a\nETCD_CLIENT_CERT_AUTH: 'true'\n- name: ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL\n  value: \"5s\"",
            "ETCD_CORS=\"https://a\"\nexport ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s\nEnvironment=\"ETCD_CLIENT_CERT_AUTH=true\"",
            "ExecStart=/bin/etcd --cors https://a \\\n --client-cert-auth \\\n --watch-progress-notify-interval=5s",
            r#"{"cors": "https://a", "watch-progress-notify-interval": "5s", "client-transport-security": {"client-cert-auth": true}}"#,
            "command:\n- etcd\n- --cors=https://a\n- \"--client-cert-auth=true\"\n- --watch-progress-notify-interval=5s",
        ] {
            let mut flags = Flags::default();
            flags.add_file(text);
            let names = ["cors", "watch-progress-notify-interval", "client-cert-auth", "quota-backend-bytes"];
            assert_eq!(
                names.map(|name| flags.get(name)),
                [Some("https://a"), Some("5s"), Some("true"), None],
                "{text}"
            );
        }
        assert_eq!(duration("1h30m"), Some(Duration::from_secs(5_400)));
    }

    #[test]
    fn lists_and_variables_from_other_objects_count_as_set() {
        for (text, name, value) in [
            ("client-transport-security:\n  allowed-cn:\n  - a\n  - b", "allowed-cn", Some("a,b")),
            ("client-transport-security:\n  allowed-cn: []", "allowed-cn", None),
            ("peer-transport-security:\n  allowed-cn: [a]", "allowed-cn", None),
            ("env:\n- name: ETCD_CLIENT_CRL_FILE\n  valueFrom: {}", "client-crl-file", Some("(valueFrom)")),
        ] {
            let mut flags = Flags::default();
            flags.add_file(text);
            assert_eq!(flags.get(name), value, "{text}");
        }
    }
}
