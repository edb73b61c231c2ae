//! The entries of the audit log for calls that no replica logs: administration, copies of all data, and denied calls.
//!
//! They are written where a port passes a call to its routes, so a new service needs nothing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use parking_lot::Mutex;
use synod_proto::types::v1 as wire;
use synod_types::{Error, ErrorCode};
use tonic::{Code, Extensions, Status};

use super::AuditLevel;
use crate::net::tls::Peer;
use crate::service::access::Name;
use crate::telemetry::log_output;

/// Below that of the other entries, because programs that read those expect their fields.
const TARGET: &str = "synod::audit::calls";

/// The calls of the admin port. Of those, only `Status` is a read.
const ADMINISTRATION: &str = "/synod.admin.v1.Admin/";

/// The calls of other ports that copy all data, or administer the group.
const IMPORTANT: [&str; 4] = [
    "/etcdserverpb.Maintenance/Snapshot",
    "/maintenance/snapshot",
    "/etcdserverpb.Maintenance/MoveLeader",
    "/maintenance/transfer-leadership",
];

/// etcd returns an invalid argument for a wrong password.
const LOGINS: [&str; 2] = ["/etcdserverpb.Auth/Authenticate", "/auth/authenticate"];

/// Maximum size of a text that a caller can choose.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// Maximum number of entries for denied calls in one second. Anyone can cause these, and must not displace the other entries.
const DENIALS_PER_SECOND: u32 = 100;

static DENIALS: Mutex<Budget> = Mutex::new(Budget { since: None, logged: 0, suppressed: 0 });

struct Budget {
    since: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl Budget {
    /// If another entry fits: the number of those that did not, since the last one.
    fn take(&mut self, now: Instant) -> Option<u64> {
        if self.since.is_none_or(|since| now - since >= Duration::from_secs(1)) {
            (self.since, self.logged) = (Some(now), 0);
        }
        if self.logged == DENIALS_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        self.logged += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// What the services learn about a call. It is in the extensions of the request while the audit log is on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes(Arc<Mutex<Noted>>);

#[derive(Debug, Default)]
struct Noted {
    caller: Option<Name>,
    request: Option<String>,
}

impl Notes {
    /// Notes the name under which the sender has authenticated.
    pub(crate) fn caller(extensions: &Extensions, name: Option<&Name>) {
        if let Some(name) = name
            && let Some(notes) = extensions.get::<Self>()
        {
            notes.0.lock().caller = Some(name.clone());
        }
    }

    /// Notes the arguments of an administrator. They contain no data of primitives, and no keys.
    pub(crate) fn request(extensions: &Extensions, request: &dyn std::fmt::Debug) {
        if let Some(notes) = extensions.get::<Self>() {
            notes.0.lock().request = Some(shortened(&format!("{request:?}")).to_owned());
        }
    }
}

/// Names the sender of a call in its entry. `user` is called only while the audit log is on, and returns "" if it is unknown.
pub fn note_etcd_user(extensions: &Extensions, user: impl FnOnce() -> String) {
    let user = extensions.get::<Notes>().map(|_| user()).filter(|user| !user.is_empty());
    Notes::caller(extensions, user.map(|user| Name::of_etcd_user(&user)).as_ref());
}

/// The audit log of a port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PortAudit {
    port: &'static str,
    level: AuditLevel,
}

impl PortAudit {
    /// `None` if the audit log is off.
    pub(crate) fn new(port: &'static str, level: AuditLevel) -> Option<Self> {
        (level != AuditLevel::None).then_some(Self { port, level })
    }

    /// Passes a call to `next`, and logs it if it is important or denied.
    pub(crate) async fn serve<F, E>(
        self,
        mut request: Request,
        next: impl FnOnce(Request) -> F,
    ) -> Result<Response, E>
    where
        F: Future<Output = Result<Response, E>>,
    {
        let path = request.uri().path();
        let is_important = match path.strip_prefix(ADMINISTRATION) {
            Some(method) => {
                self.port == "administrators" && (method != "Status" || self.level == AuditLevel::All)
            }
            None => IMPORTANT.iter().any(|important| path.ends_with(important)),
        };
        let mut call = Call {
            port: self.port,
            operation: shortened(path).to_owned(),
            peer: request.extensions().get().cloned(),
            notes: Notes::default(),
            is_important,
            is_denied: false,
            // The caller can give up, and the change can still happen.
            result: "unanswered",
            reason: None,
        };
        request.extensions_mut().insert(call.notes.clone());
        let response = next(request).await?;
        call.answered(&response);
        Ok(response)
    }
}

/// A call in progress. Dropping it writes its entry.
struct Call {
    port: &'static str,
    operation: String,
    peer: Option<Peer>,
    notes: Notes,
    is_important: bool,
    is_denied: bool,
    result: &'static str,
    reason: Option<String>,
}

impl Call {
    /// A call that fails before its first response has the status in its headers.
    fn answered(&mut self, response: &Response) {
        let status = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok);
        let code = match (&status, response.status()) {
            (Some(status), _) if status.code() == Code::Unauthenticated => Some(ErrorCode::Unauthenticated),
            (Some(status), _) if status.code() == Code::PermissionDenied => Some(ErrorCode::Forbidden),
            (Some(status), _) => Some(Error::from(wire::Error::from_status(status)).code()),
            (None, StatusCode::UNAUTHORIZED) => Some(ErrorCode::Unauthenticated),
            (None, StatusCode::FORBIDDEN) => Some(ErrorCode::Forbidden),
            (None, http) if http.is_client_error() => Some(ErrorCode::Invalid),
            (None, http) => http.is_server_error().then_some(ErrorCode::Unavailable),
        };
        let is_login = LOGINS.iter().any(|login| self.operation.ends_with(login));
        self.is_denied = matches!(code, Some(ErrorCode::Unauthenticated | ErrorCode::Forbidden))
            || (is_login && code.is_some());
        self.result = code.map_or("ok", ErrorCode::as_str);
        self.reason = status.map(|status| shortened(status.message()).to_owned());
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let suppressed =
            if self.is_denied { DENIALS.lock().take(Instant::now()) } else { self.is_important.then_some(0) };
        let Some(suppressed) = suppressed else { return };
        let Noted { caller, request } = std::mem::take(&mut *self.notes.0.lock());
        let caller = caller.as_ref().or_else(|| self.peer.as_ref()?.name()).map(Name::as_str);
        let address = self.peer.as_ref().map(|peer| tracing::field::display(peer.address));
        tracing::info!(
            target: TARGET, port = self.port, caller, address, operation = self.operation, request = request.as_deref(),
            result = self.result, reason = self.reason.as_deref(), suppressed = (suppressed > 0).then_some(suppressed), "call"
        );
        if !self.is_denied {
            log_output::flush();
        }
    }
}

/// Logs a connection whose certificate a port does not accept.
pub(crate) fn handshake_failed(
    level: AuditLevel,
    port: &'static str,
    address: SocketAddr,
    error: &std::io::Error,
) {
    if let Some(suppressed) =
        (level != AuditLevel::None).then(|| DENIALS.lock().take(Instant::now())).flatten()
    {
        tracing::info!(
            target: TARGET, port, %address, operation = "Handshake", result = ErrorCode::Unauthenticated.as_str(),
            reason = shortened(&error.to_string()), suppressed = (suppressed > 0).then_some(suppressed), "call"
        );
    }
}

fn shortened(text: &str) -> &str {
    text.get(..text.floor_char_boundary(TEXT_BYTES_MAX)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_denials_is_counted_in_the_next_entry() {
        let mut budget = Budget { since: None, logged: 0, suppressed: 0 };
        let start = Instant::now();
        assert_eq!((0..1_000).filter_map(|_| budget.take(start)).count(), DENIALS_PER_SECOND as usize);
        let later = start + Duration::from_secs(1);
        assert_eq!([budget.take(later), budget.take(later)], [Some(900), Some(0)]);
    }
}
