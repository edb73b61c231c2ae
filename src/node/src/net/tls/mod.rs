//! TLS between nodes and for clients, with certificates that are reloaded while the node runs.
//!
//! ```text
//!   directory (ca.crt, tls.crt, tls.key, ca.crl) ──polled──► Tls ──► each new connection, incoming and outgoing
//! ```
//!
//! Invariants:
//! - Files are loaded together or not at all: if one is invalid, the node does not start, or logs an error and keeps the
//!   previous ones. A revocation list stays in effect until another one replaces it, or the node restarts.
//! - New files apply to new connections. An open one is closed if its certificate is revoked, or has a scope and is no longer valid.
//! - On connections between nodes, both sides present certificates, which must have a partition in common.
//!   On the port for clients, the server must have one for the requested partition.
//! - Administrators present a certificate for a group or its administration. The second has no access to data.
//! - With certificates, only TLS 1.3 is accepted, even if the node's certificate has expired. A gateway with certificates
//!   of its own also accepts TLS 1.2, for the existing clients of another server.
//!
//! Certificates are not issued here.

mod certificate;
mod connections;
mod files;
mod handshake;
mod identity;
mod verifier;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use synod_grants::TlsError;
use tokio::sync::watch;

pub(crate) use certificate::PeerCertificate;
pub(crate) use files::Credentials;
pub(crate) use handshake::{Port, ServerConnection, dial, serve};
pub(crate) use identity::{ETCD, Memberships, Peer, PeerIdentity};

use crate::service::access::revocations::Revoked;
use crate::telemetry::audit::AuditLevel;

/// Interval for checking the files. File system notifications are not reliable for mounted volumes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Minimum interval between log messages about failed handshakes, so that clients cannot fill the log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Limits the rate of log messages about failed handshakes.
#[derive(Debug, Default)]
struct LogThrottle(Mutex<Option<Instant>>);

impl LogThrottle {
    fn is_due(&self) -> bool {
        let mut last = self.0.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// The time since 1970.
pub(crate) fn unix_time() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// The current certificates of a node.
#[derive(Debug)]
pub(crate) struct Tls {
    dir: PathBuf,
    current: watch::Sender<Arc<Credentials>>,
    /// Why the files on disk are not in use.
    problem: Mutex<Option<String>>,
    throttle: LogThrottle,
    revoked: Revoked,
    audit: AuditLevel,
    /// The open connections to and from peers with a certificate.
    connections: Mutex<Vec<Weak<connections::Watched>>>,
}

impl Tls {
    /// Reads the certificate files.
    ///
    /// # Errors
    /// If a file is missing or invalid.
    pub(crate) fn open(dir: &Path) -> Result<Self, TlsError> {
        Self::read(dir, true)
    }

    /// As [`Tls::open`], for a certificate that only a gateway uses. It does not have to name a partition.
    pub(crate) fn open_for_gateway(dir: &Path) -> Result<Self, TlsError> {
        Self::read(dir, false)
    }

    fn read(dir: &Path, is_member: bool) -> Result<Self, TlsError> {
        let current = watch::Sender::new(Arc::new(Credentials::read(dir, is_member)?));
        Ok(Self {
            dir: dir.to_owned(),
            current,
            problem: Mutex::default(),
            throttle: LogThrottle::default(),
            revoked: watch::Sender::default().subscribe(),
            audit: AuditLevel::None,
            connections: Mutex::default(),
        })
    }

    /// The same certificates for the ports of a node: they reject its revoked callers, and write to its audit log.
    pub(crate) fn for_node(self, revoked: Revoked, audit: AuditLevel) -> Arc<Self> {
        Arc::new(Self { revoked, audit, ..self })
    }

    pub(crate) fn revoked(&self) -> Revoked {
        self.revoked.clone()
    }

    /// Why the node still uses earlier files.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().clone().or_else(|| self.current().list_problem.clone())
    }

    /// The TLS configurations for the next connection.
    pub(crate) fn current(&self) -> Arc<Credentials> {
        self.current.borrow().clone()
    }

    /// Reports each change of the files.
    pub(crate) fn follow(&self) -> watch::Receiver<Arc<Credentials>> {
        self.current.subscribe()
    }

    /// Reads the files again. Returns whether they have changed.
    ///
    /// # Errors
    /// Like [`Tls::open`]. The previous certificates remain in use then.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let Some(reloaded) = self.current().reload(&self.dir)? else { return Ok(false) };
        if let Some(error) = &reloaded.list_problem {
            tracing::error!(error, "invalid certificates, keeping the previous revocation list");
        }
        self.current.send_replace(Arc::new(reloaded));
        Ok(true)
    }

    /// Reloads the files whenever they change, and closes the connections that are no longer valid. Never returns.
    pub(crate) async fn watch_files(self: Arc<Self>) {
        let mut revoked = self.revoked();
        loop {
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                Ok(()) = revoked.changed() => {}
            }
            let problem = self.reload().map_err(|error| error.to_string());
            match &problem {
                Ok(false) => {}
                Ok(true) => tracing::info!(identity = %self.current().memberships(), "certificates reloaded"),
                Err(error) if self.problem().as_ref() == Some(error) => {
                    tracing::debug!(error, "certificates are still invalid");
                }
                Err(error) => tracing::error!(error, "invalid certificates, keeping the previous ones"),
            }
            *self.problem.lock() = problem.err();
            self.close_invalid_connections().await;
        }
    }
}
