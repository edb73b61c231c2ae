//! The etcd cluster that is moved: its connections, the token, and retries on other members.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{join_all, select_all};
use parking_lot::Mutex;
use synod_proto::crypto;
use synod_proto::etcd::etcdserverpb::StatusResponse;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Status};

use super::link::Link;
use super::options::Options;
use super::{OUTAGE_MAX, RETRY_PAUSE};
use crate::exit::{Exit, Failure};

/// Maximum number of URLs that a move can store.
const MEMBERS_MAX: usize = 32;

/// Time for the first attempt of a call. Later ones get more.
pub(super) const ATTEMPT: Duration = Duration::from_secs(2);

/// Time for a call whose answer is optional, while clients might wait.
pub(super) const GLANCE: Duration = Duration::from_millis(300);

/// The codes of these errors differ between versions and calls, and a rejected watch has only a text.
const DENIALS: [&str; 7] = [
    "authentication failed",
    "invalid auth token",
    "permission denied",
    "revision in header is old",
    "revision of auth store is old",
    "user name is empty",
    "user name not found",
];

#[derive(Clone)]
pub(super) struct Member {
    pub(super) url: String,
    channel: Channel,
}

impl Member {
    pub(super) fn new(url: &str, tls: Option<ClientTlsConfig>) -> Result<Self, Failure> {
        let invalid =
            |error: tonic::transport::Error| Failure::usage(format!("cannot use {url}: {}", cause(&error)));
        let mut endpoint = Endpoint::from_shared(url.to_owned())
            .map_err(invalid)?
            .connect_timeout(ATTEMPT)
            // By default, etcd disconnects a client that pings more often than every 5 seconds.
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5));
        if url.starts_with("https:") {
            let tls =
                tls.ok_or_else(|| Failure::usage(format!("cannot verify {url}")).hint("add --from-ca"))?;
            let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            endpoint = endpoint.tls_config(tls.domain_name(host)).map_err(invalid)?;
        }
        Ok(Self { url: url.to_owned(), channel: endpoint.connect_lazy() })
    }

    /// Whether an etcd might still serve at this address.
    pub(super) async fn is_running(&self) -> bool {
        // A process that has the port and is silent can continue at any time.
        self.is_open().await && self.error().await.is_none_or(|status| is_from_etcd(&status))
    }

    /// True for an etcd that needs other TLS options, and for a proxy without a server.
    pub(super) async fn breaks_connections(&self) -> bool {
        self.is_open().await && self.error().await.is_some_and(|status| status.source().is_some())
    }

    /// A refusal decides at once. Silence decides only after three attempts, because a packet can be lost.
    pub(super) async fn is_open(&self) -> bool {
        let address = self.url.rsplit('/').next().unwrap_or_default();
        let attempts = [0, 1, 2].map(|number| {
            Box::pin(async move {
                sleep(GLANCE / 3 * number).await;
                TcpStream::connect(address).await
            })
        });
        timeout(2 * GLANCE, select_all(attempts)).await.is_ok_and(|(first, ..)| first.is_ok())
    }

    /// `None` if a call succeeds or has no response.
    async fn error(&self) -> Option<Status> {
        let link = Link { channel: self.channel.clone(), token: None, cluster_id: 0 };
        timeout(ATTEMPT, link.status()).await.ok()?.err()
    }
}

#[derive(Clone)]
pub(super) struct Etcd {
    pub(super) members: Vec<Member>,
    /// 0 until it is known.
    pub(super) cluster_id: u64,
    pub(super) has_auth_status: bool,
    /// How long a call is retried.
    pub(super) patience: Duration,
    login: Option<(String, String)>,
    token: Arc<Mutex<Option<AsciiMetadataValue>>>,
    /// The index of the member that gets the next call.
    preferred: Arc<AtomicUsize>,
    /// The IDs of the members that have reported their status.
    reached: Arc<Mutex<BTreeSet<u64>>>,
}

impl Etcd {
    pub(super) fn new(options: &Options) -> Result<Self, Failure> {
        if options.from.len() > MEMBERS_MAX {
            return Err(Failure::usage(format!("--from has more than {MEMBERS_MAX} URLs")));
        }
        let members = options.from.iter().map(|url| Member::new(url, options.tls()));
        Ok(Self {
            members: members.collect::<Result<_, Failure>>()?,
            cluster_id: 0,
            has_auth_status: false,
            patience: OUTAGE_MAX,
            login: options.login()?,
            token: Arc::default(),
            preferred: Arc::default(),
            reached: Arc::default(),
        })
    }

    fn link(&self, member: &Member) -> Link {
        Link {
            channel: member.channel.clone(),
            token: self.token.lock().clone(),
            cluster_id: self.cluster_id,
        }
    }

    /// Calls one member, and authenticates if it requires that.
    pub(super) async fn attempt<T, F>(
        &self,
        member: &Member,
        limit: Duration,
        call: impl Fn(Link) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let status = match within(limit, call(self.link(member))).await {
            Err(status) if is_denied(&status) => status,
            result => return result,
        };
        let Some((name, password)) = self.login.clone() else { return Err(status) };
        let token = within(limit.max(ATTEMPT), self.link(member).authenticate(name, password)).await?;
        *self.token.lock() = token;
        within(limit, call(self.link(member))).await
    }

    /// Calls one member after the other until one succeeds. The call must be safe to repeat.
    pub(super) async fn call<T, F>(&self, call: impl Fn(Link) -> F + Copy) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let (start, mut index, mut denials) = (Instant::now(), self.preferred.load(Ordering::Relaxed), 0);
        while let Some(member) = self.members.get(index) {
            let status = match self.attempt(member, ATTEMPT + start.elapsed() / 2, call).await {
                Ok(answer) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(status) => status,
            };
            // A change of users can invalidate a token that was just issued.
            denials += u32::from(is_denied(&status));
            if denials == 3 || status.code() == Code::Unimplemented || start.elapsed() >= self.patience {
                return Err(failure(&member.url, &status));
            }
            index = (index + 1) % self.members.len();
            sleep(RETRY_PAUSE).await;
        }
        Err(Failure::usage("--from has no URL"))
    }

    /// The status of each member. Later calls go to the leader, which alone knows the TTLs of leases.
    pub(super) async fn statuses(&self, limit: Duration) -> Vec<Result<StatusResponse, Failure>> {
        let asking = self.members.iter().enumerate().map(|(index, member)| async move {
            let status = self.attempt(member, limit, Link::status).await;
            if let Ok(status) = &status {
                let id = status.header.unwrap_or_default().member_id;
                self.reached.lock().insert(id);
                if id == status.leader {
                    self.preferred.store(index, Ordering::Relaxed);
                }
            }
            status.map_err(|status| failure(&member.url, &status))
        });
        join_all(asking).await
    }

    /// Whether a member has chosen the ID of a lease. Such an ID starts with 15 bits of that of the member, and never repeats.
    pub(super) fn has_chosen(&self, lease_id: i64) -> bool {
        let prefix = lease_id.cast_unsigned() >> 48;
        prefix != 0 && self.reached.lock().iter().any(|member_id| member_id & 0x7fff == prefix)
    }

    pub(super) fn has_reached(&self, member_id: u64) -> bool {
        self.reached.lock().contains(&member_id)
    }
}

pub(super) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(Status::unavailable("no response in time")))
}

pub(super) fn is_denied(status: &Status) -> bool {
    DENIALS.iter().any(|text| status.message().contains(text))
}

/// An error of the connection has a source. Before the commit, Synod answers `Unavailable`, as a proxy without a server does.
fn is_from_etcd(status: &Status) -> bool {
    status.source().is_none()
        && (status.code() != Code::Unavailable || status.message().starts_with("etcdserver: "))
}

pub(super) fn failure(url: &str, status: &Status) -> Failure {
    let why: String =
        status.source().map_or_else(|| status.message().to_owned(), cause).chars().take(500).collect();
    if is_denied(status) {
        return Failure::new(Exit::FORBIDDEN, format!("etcd at {url} denies access: {why}")).hint(
            "use --from-user with a user that has the role root, and its password in --from-password-file or SYNOD_ETCD_PASSWORD",
        );
    }
    Failure::new(Exit::UNAVAILABLE, format!("etcd at {url} is unavailable: {why}")).hint(
        "start etcd and repeat the command; if etcd is running, check --from, --from-ca and --from-cert",
    )
}

/// The innermost error. For a certificate that etcd accepts and rustls does not, it has the remedy.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    if let Some(error) = error.downcast_ref().or_else(|| wrapped?.downcast_ref()) {
        return crypto::explain(error);
    }
    error.source().map_or_else(|| error.to_string(), cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_etcd_count_as_answers() {
        assert!(is_from_etcd(&Status::unavailable("etcdserver: no leader")));
        assert!(is_from_etcd(&Status::unknown("auth: user name is empty")));
        assert!(!is_from_etcd(&Status::unavailable("synod: the keyspace is awaiting an import")));
        assert!(!is_from_etcd(&Status::from_error(Box::new(std::io::Error::other("reset")))));
    }

    #[tokio::test]
    async fn silent_process_with_the_port_counts_as_running() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let member = Member::new(&format!("http://{}", listener.local_addr().unwrap()), None).unwrap();
        assert!(member.is_running().await);
    }
}
