//! Closes the open connections whose certificates are no longer valid. That ends all their calls and streams, on every port.
//!
//! The client then connects again. With a newer certificate it continues, and otherwise its calls get the reason.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::Context;
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::{Credentials, PeerCertificate, Tls, unix_time};
use crate::service::access::revocations;

/// How long a connection stays open only to tell its client why it is rejected.
const REJECTED_TIME: Duration = Duration::from_secs(3);

/// An open connection with a certificate.
#[derive(Debug)]
pub(super) struct Watched {
    certificate: Arc<PeerCertificate>,
    chain: Vec<CertificateDer<'static>>,
    opened: Instant,
    /// The files and the version of the revocations that it has passed.
    passed: Mutex<(Weak<Credentials>, Option<u64>)>,
    is_closed: AtomicBool,
    reader: AtomicWaker,
}

impl Watched {
    /// Fails after the connection was closed. Otherwise, closing it wakes the `reader`.
    pub(super) fn check_open(&self, reader: Option<&Context<'_>>) -> io::Result<()> {
        reader.into_iter().for_each(|context| self.reader.register(context.waker()));
        if self.is_closed.load(Ordering::Acquire) {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the certificate is no longer valid",
            ));
        }
        Ok(())
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.reader.wake();
    }
}

impl Tls {
    /// Starts to watch a connection, whose handshake has used these `credentials`.
    pub(super) fn watch(
        &self,
        certificate: Arc<PeerCertificate>,
        chain: &[CertificateDer<'static>],
        credentials: &Arc<Credentials>,
    ) -> Arc<Watched> {
        let watched = Arc::new(Watched {
            certificate,
            chain: chain.to_vec(),
            opened: Instant::now(),
            passed: Mutex::new((Arc::downgrade(credentials), None)),
            is_closed: AtomicBool::new(false),
            reader: AtomicWaker::new(),
        });
        self.connections.lock().push(Arc::downgrade(&watched));
        watched
    }

    /// Closes each connection whose certificate has expired, is revoked, or has lost its CA.
    pub(super) async fn close_invalid_connections(&self) {
        let open = {
            let mut connections = self.connections.lock();
            connections.retain(|it| it.upgrade().is_some_and(|it| it.check_open(None).is_ok()));
            connections.clone()
        };
        let credentials = self.current();
        let now = unix_time();
        for watched in open {
            let Some(watched) = watched.upgrade() else { continue };
            let passed = (Arc::downgrade(&credentials), Some(self.revoked.borrow().version));
            let before = std::mem::replace(&mut *watched.passed.lock(), passed.clone());
            let has_new_files = !before.0.ptr_eq(&passed.0);
            let has_new_list = before.1 != passed.1;
            let certificate = &watched.certificate;
            if certificate.check().is_err() {
                if watched.opened.elapsed() >= REJECTED_TIME {
                    watched.close();
                }
            } else if certificate.has_expired(now)
                || (has_new_list
                    && revocations::check(&self.revoked.borrow(), certificate.credential()).is_err())
                || (has_new_files && is_untrusted(&watched, &credentials, now))
            {
                let caller = certificate.name.as_ref().map(tracing::field::display);
                tracing::info!(caller, "connection closed, because its certificate is no longer valid");
                watched.close();
            }
            // These checks take time, and this thread also runs the replicas.
            if has_new_files || has_new_list {
                tokio::task::yield_now().await;
            }
        }
    }
}

/// A certificate without a scope keeps its connection through a change of the CA.
fn is_untrusted(watched: &Watched, credentials: &Credentials, now: Duration) -> bool {
    let Watched { certificate, chain, .. } = watched;
    if certificate.scope.is_none() {
        return credentials.check_not_revoked(chain).is_err();
    }
    credentials.verify_client(chain, now.min(certificate.expires)).is_err()
}
