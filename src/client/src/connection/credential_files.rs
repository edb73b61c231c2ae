//! The directory with the certificate of a client, whose files are renewed while it runs.
//!
//! No error quotes a file, because any of them might have the key by mistake.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use synod_proto::crypto;
use synod_types::ErrorCode;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::sign::CertifiedKey;

use crate::connection::resolver::with_port;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

/// Time between two checks for renewed files. Mounted volumes have no reliable notifications.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

const FILE_BYTES_MAX: u64 = 1 << 20;
const READS_MAX: usize = 4;

/// The nodes of a group, and how the client and they verify each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) addresses: Arc<[String]>,
    pub(crate) trust: Trust,
}

/// A directory, and the settings that replace some of its files.
#[derive(Debug)]
pub(crate) struct Location {
    pub(crate) dir: PathBuf,
    pub(crate) ca_pem: Option<String>,
    pub(crate) addresses: Option<Arc<[String]>>,
}

/// Keeps the last valid content of a directory.
#[derive(Debug)]
pub(crate) struct CredentialFiles {
    location: Location,
    /// With the problem that the last check has found.
    current: Mutex<(Access, Option<String>)>,
}

impl CredentialFiles {
    /// # Errors
    /// [`ErrorCode::Invalid`] if a file is missing or invalid.
    pub(crate) fn open(mut location: Location) -> Result<Self> {
        location.dir = std::path::absolute(&location.dir).unwrap_or(location.dir);
        let access = location.load().map_err(|problem| {
            let message = format!("invalid credentials in \"{}\": {problem}", location.dir.display());
            Error::new(ErrorCode::Invalid, message)
        })?;
        Ok(Self { location, current: Mutex::new((access, None)) })
    }

    /// Returns the files in effect, after a check for renewed ones. Logs each problem once. Blocks.
    pub(crate) fn reload(&self) -> Access {
        let (access, reported) = &mut *self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = self.location.dir.display();
        match self.location.load() {
            Ok(renewed) => {
                if reported.take().is_some() {
                    tracing::info!(%directory, "credentials are valid again");
                } else if renewed != *access {
                    tracing::debug!(%directory, "credentials reloaded");
                }
                *access = renewed;
            }
            Err(error) if reported.as_ref() != Some(&error) => {
                tracing::warn!(%directory, %error, "invalid credentials, keeping the previous ones");
                *reported = Some(error);
            }
            Err(_) => {}
        }
        access.clone()
    }
}

impl Location {
    fn load(&self) -> Result<Access, String> {
        let mut files = self.read();
        // Kubernetes can swap the directory between two files, so they count when a second read has confirmed them.
        for _ in 1..READS_MAX {
            if std::mem::replace(&mut files, self.read()) == files {
                break;
            }
        }
        let [ca, certificate, key, addresses] = files?;
        certificates("ca.crt", &ca)?;
        let chain = certificates("tls.crt", &certificate)?;
        let parsed = crypto::private_key(key.as_bytes()).map_err(|problem| format!("tls.key: {problem}"))?;
        CertifiedKey::from_der(chain, parsed, &crypto::provider())
            .map_err(|_| "tls.key is not the key of tls.crt: provide both from the same renewal")?;
        let trust = Trust::ca(ca).map_err(|error| error.message().to_owned())?;
        let addresses = self.addresses.clone().map_or_else(|| parse_addresses(&addresses), Ok)?;
        Ok(Access { addresses, trust: trust.with_certificate(&certificate, &key) })
    }

    fn read(&self) -> Result<[String; 4], String> {
        let read = |name| read_small_file(&self.dir.join(name));
        Ok([
            self.ca_pem.clone().map_or_else(|| read("ca.crt"), Ok)?,
            read("tls.crt")?,
            read("tls.key")?,
            if self.addresses.is_some() { String::new() } else { read("addresses")? },
        ])
    }
}

fn read_small_file(path: &Path) -> Result<String, String> {
    // Opening a pipe would block.
    if fs::metadata(path).is_ok_and(|file| !file.is_file() || file.len() > FILE_BYTES_MAX) {
        return Err(format!("\"{}\" is not a regular file of at most 1 MiB", path.display()));
    }
    fs::read_to_string(path).map_err(|error| format!("cannot read \"{}\": {error}", path.display()))
}

/// Also detects a bundle that ends within its second certificate.
fn certificates(name: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let found = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().ok();
    found
        .filter(|found| RootCertStore::empty().add_parsable_certificates(found.iter().cloned()).0 > 0)
        .ok_or_else(|| format!("{name} is incomplete or invalid: provide PEM-encoded certificates"))
}

fn parse_addresses(content: &str) -> Result<Arc<[String]>, String> {
    const NEXT: &str = "use one HOST:PORT in each line";
    let lines = content.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
    let parse = |(line, number): (&str, u32)| {
        let address = with_port(line).ok().filter(|address| address == line);
        address.ok_or_else(|| format!("line {number} of addresses is invalid: {NEXT}"))
    };
    let addresses: Arc<[_]> =
        lines.filter(|(line, _)| !line.is_empty()).map(parse).collect::<Result<_, _>>()?;
    if addresses.is_empty() { Err(format!("addresses is empty: {NEXT}")) } else { Ok(addresses) }
}

#[cfg(test)]
mod tests {
    use synod_harness::Certificates;

    use super::*;

    #[test]
    fn key_with_a_passphrase_is_named() {
        let (dir, ca) = (tempfile::tempdir().unwrap(), Certificates::default());
        let pair = ca.issue(&[]);
        pair.write(dir.path(), &ca.pem());
        let pkcs8 = pair.key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        let traditional = pair.key.replacen("KEY-----", "KEY-----\nProc-Type: 4,ENCRYPTED\n", 1);
        for key in [pkcs8, traditional] {
            fs::write(dir.path().join("tls.key"), key).unwrap();
            let location = Location { dir: dir.path().into(), ca_pem: None, addresses: Some([].into()) };
            let error = CredentialFiles::open(location).unwrap_err();
            assert!(error.message().contains("tls.key: the private key has a passphrase"), "{error}");
        }
    }

    #[test]
    fn broken_file_is_named_and_keeps_the_last_valid_ones() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Certificates::default();
        let open =
            || CredentialFiles::open(Location { dir: dir.path().into(), ca_pem: None, addresses: None });
        let write = |name: &str, content: &str| fs::write(dir.path().join(name), content).unwrap();
        let renew = |number: usize| {
            let pair = ca.issue(&[]);
            pair.write(dir.path(), &ca.pem());
            write("addresses", &format!("\r\na:{number}\r\n[::1]:2"));
            let trust = Trust::ca(ca.pem()).unwrap().with_certificate(&pair.certificate, &pair.key);
            Access { addresses: [format!("a:{number}"), "[::1]:2".to_owned()].into(), trust }
        };
        renew(1);
        let files = open().unwrap();
        let other = ca.issue(&[]);
        let secret = other.key.lines().nth(1).unwrap();
        let broken = [
            ("tls.crt", other.certificate.clone()),
            ("tls.crt", other.key.clone()),
            ("tls.key", other.key[..100].to_owned()),
            ("tls.key", other.key.replace('\n', " ")),
            ("ca.crt", ca.pem() + &ca.pem()[..100]),
            ("ca.crt", ca.pem().repeat(3_000)),
            ("addresses", "\n".to_owned()),
            ("addresses", "a:1\nhost".to_owned()),
            ("addresses", secret.to_owned()),
        ];
        for (number, (name, content)) in broken.into_iter().enumerate() {
            let valid = renew(number + 2);
            assert_eq!(files.reload(), valid);
            write(name, &content);
            assert_eq!(files.reload(), valid, "{name}");
            let error = open().unwrap_err();
            assert!(error.message().contains(name), "{error}");
            let own = valid.trust.certificate().unwrap().1.lines().nth(1).unwrap();
            let printed = format!("{error:?} {files:?}");
            assert!(!printed.contains(secret) && !printed.contains(own), "{name}");
        }
    }
}
