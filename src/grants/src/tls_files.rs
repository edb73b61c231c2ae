//! The directory with the TLS files of a node or a port. Nodes read it here, and so do the commands that check it beforehand.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use synod_proto::crypto;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{self, RootCertStore};

use crate::RevokedCertificates;

/// The trusted CAs. The names of the files are those in a Secret of type `kubernetes.io/tls`.
pub const CA: &str = "ca.crt";
/// The own certificate, followed by those of intermediate CAs.
pub const CERTIFICATE: &str = "tls.crt";
/// The private key.
pub const KEY: &str = "tls.key";
/// Optional: the revocation lists of the CAs.
pub const REVOCATION_LIST: &str = "ca.crl";

/// The reason why the certificate files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read {path}: {cause}: check that the file exists, and that this user can read it")]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// A file is invalid.
    #[error("invalid {path}: {problem}")]
    Content {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong, and how to fix it.
        problem: String,
    },
}

/// Checks a directory as a node does at its start.
///
/// # Errors
/// If a file is missing or invalid.
pub fn check_tls_dir(dir: &Path) -> Result<(), TlsError> {
    TlsFiles::read(dir)?.parse().map(drop)
}

/// The bytes of the files.
#[derive(PartialEq, Eq)]
pub struct TlsFiles {
    dir: PathBuf,
    ca: Vec<u8>,
    certificate: Vec<u8>,
    key: Vec<u8>,
    revocation_list: Option<Vec<u8>>,
}

/// Omits the key.
impl fmt::Debug for TlsFiles {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TlsFiles").field("dir", &self.dir).finish_non_exhaustive()
    }
}

/// The contents of valid files.
#[derive(Debug)]
pub struct Parsed {
    /// The certificates of the trusted CAs.
    pub ca: Vec<CertificateDer<'static>>,
    /// The same CAs, for rustls.
    pub roots: Arc<RootCertStore>,
    /// The own chain and its key.
    pub own: Arc<CertifiedKey>,
    /// `None` without the file.
    pub revoked: Option<RevokedCertificates>,
}

impl TlsFiles {
    /// Reads the files of a directory.
    ///
    /// # Errors
    /// [`TlsError::Read`].
    pub fn read(dir: &Path) -> Result<Self, TlsError> {
        let read = |file| {
            let path = dir.join(file);
            fs::read(&path).map_err(|cause| TlsError::Read { path, cause })
        };
        // A link to a missing file is an unreadable list, and not the absence of one.
        let revocation_list = match fs::symlink_metadata(dir.join(REVOCATION_LIST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            _ => Some(read(REVOCATION_LIST)),
        };
        Ok(Self {
            dir: dir.to_owned(),
            ca: read(CA)?,
            certificate: read(CERTIFICATE)?,
            key: read(KEY)?,
            revocation_list: revocation_list.transpose()?,
        })
    }

    /// Parses the files, and checks that the key belongs to the certificate.
    ///
    /// # Errors
    /// [`TlsError::Content`].
    pub fn parse(&self) -> Result<Parsed, TlsError> {
        let ca = certificates(&self.ca).map_err(|problem| self.invalid(CA, problem))?;
        let mut roots = RootCertStore::empty();
        for certificate in &ca {
            roots.add(certificate.clone()).map_err(|error| self.invalid(CA, crypto::explain(&error)))?;
        }
        let chain = certificates(&self.certificate).map_err(|problem| self.invalid(CERTIFICATE, problem))?;
        let key = crypto::private_key(&self.key).map_err(|problem| self.invalid(KEY, problem))?;
        let own = CertifiedKey::from_der(chain, key, &crypto::provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                self.invalid(CERTIFICATE, format!("{error}: copy it together with its {KEY}"))
            }
            rustls::Error::InvalidCertificate(_) => self.invalid(CERTIFICATE, crypto::explain(&error)),
            _ => self.invalid(KEY, format!("{error}: use ECDSA, Ed25519, or RSA with at least 2048 bits")),
        })?;
        let revoked = self.revocation_list.as_deref().map(RevokedCertificates::parse).transpose();
        let revoked = revoked.map_err(|problem| self.invalid(REVOCATION_LIST, problem))?;
        Ok(Parsed { ca, roots: Arc::new(roots), own: Arc::new(own), revoked })
    }

    /// As [`TlsFiles::parse`], and checks that peers with the same list accept the own certificate.
    ///
    /// # Errors
    /// [`TlsError::Content`].
    pub fn check_for_peers(&self) -> Result<(), TlsError> {
        if self.parse()?.revoked.is_some_and(|revoked| revoked.contains_any_of(&self.certificate)) {
            return Err(
                self.invalid(CERTIFICATE, format!("{REVOCATION_LIST} revokes it: issue a new certificate"))
            );
        }
        Ok(())
    }

    /// The error for one of the files.
    pub fn invalid(&self, file: &str, problem: impl Into<String>) -> TlsError {
        TlsError::Content { path: self.dir.join(file), problem: problem.into() }
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.map_err(|_| "not a PEM file, or an incomplete one: copy it again")?;
    if found.is_empty() { Err("no certificate found: use one in PEM") } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_of_version_1_is_reported_with_its_remedy() {
        let certificate = include_bytes!("../testdata/version-1.crt").to_vec();
        let files = TlsFiles {
            dir: "tls".into(),
            ca: include_bytes!("../testdata/valid.crt").to_vec(),
            certificate,
            key: rcgen::KeyPair::generate().unwrap().serialize_pem().into_bytes(),
            revocation_list: None,
        };
        let error = files.parse().unwrap_err().to_string();
        assert!(error.starts_with("invalid tls/tls.crt") && error.contains("again as version 3"), "{error}");
    }
}
