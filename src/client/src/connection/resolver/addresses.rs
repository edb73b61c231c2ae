//! A resolver that asks the nodes themselves, for groups without a controller.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{DescribeRequest, DescribeResponse};
use synod_types::{ErrorCode, SlotTable, shortened};
use tokio::time::{sleep, timeout};
use tonic::transport::Uri;

use super::{PartitionTopology, Resolver, Topology};
use crate::connection::pool::channel_to_replica;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

const DEFAULT_PORT: u16 = 5678;

/// Time limit for the response of one node.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Time between two checks for renewed certificates.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// Finds the group on nodes of which each has a replica of every partition.
#[derive(Clone, Debug)]
pub(crate) struct AddressResolver {
    addresses: Arc<[String]>,
    /// Without it, a name matches in any namespace.
    namespace: Option<String>,
    /// Replaces `trust`.
    tls_dir: Option<PathBuf>,
    trust: Trust,
}

impl AddressResolver {
    /// # Errors
    /// [`ErrorCode::Invalid`] if there is no address, or if an address or a file is invalid.
    pub(crate) fn new(
        addresses: &[String],
        namespace: Option<String>,
        tls_dir: Option<PathBuf>,
        trust: Trust,
    ) -> Result<Self> {
        if addresses.is_empty() {
            return Err(Error::new(
                ErrorCode::Invalid,
                "the list of addresses is empty: name at least one node",
            ));
        }
        let addresses = addresses.iter().map(|address| with_port(address.trim())).collect::<Result<_>>()?;
        let resolver = Self { addresses, namespace, tls_dir, trust };
        resolver.trust().map(|_| resolver)
    }

    fn trust(&self) -> Result<Trust> {
        self.tls_dir.as_deref().map_or_else(|| Ok(self.trust.clone()), read_trust)
    }

    /// Takes the first response of any node.
    async fn find(&self, group: &str) -> Result<Topology> {
        let trust = self.trust()?;
        let mut calls: FuturesUnordered<_> =
            self.addresses.iter().map(|address| describe(address, &trust, group)).collect();
        let mut errors = Vec::new();
        while let Some(response) = calls.next().await {
            match response {
                Ok(response) => return self.topology(&response, trust.clone()),
                Err(error) => errors.push(error),
            }
        }
        let next = "set the directory with ca.crt, tls.crt and tls.key in SYNOD_TLS_DIR";
        Err(match errors.iter().find(|error| !error.is_retryable()) {
            Some(error) if error.code() == ErrorCode::Unauthenticated => {
                Error::new(error.code(), format!("the nodes require a client certificate: {next}"))
            }
            Some(error) => error.clone(),
            None => {
                let mut parts: Vec<_> = errors.iter().map(|error| error.message().to_owned()).collect();
                parts.extend(trust.ca_pem().is_none().then(|| format!("if the nodes use TLS, {next}")));
                Error::new(ErrorCode::Unavailable, parts.join("; "))
            }
        })
    }

    fn topology(
        &self,
        DescribeResponse { group, partitions, .. }: &DescribeResponse,
        trust: Trust,
    ) -> Result<Topology> {
        let slots = SlotTable::new(*partitions)?;
        let (namespace, name) = group.split_once('/').unwrap_or_default();
        if let Some(expected) = self.namespace.as_ref().filter(|expected| *expected != namespace) {
            let message =
                format!("the nodes serve group \"{group}\", which is not in namespace \"{expected}\"");
            return Err(Error::new(ErrorCode::NotFound, message));
        }
        let partition =
            PartitionTopology { endpoints: self.addresses.to_vec(), ..PartitionTopology::default() };
        let partitions = (0..*partitions).map(|_| partition.clone()).collect();
        Ok(Topology { namespace: namespace.to_owned(), name: name.to_owned(), slots, partitions, trust })
    }

    /// The topology with each renewed certificate. Files count only after they have stopped changing, because they are not replaced
    /// together.
    fn renewals(self, first: Topology) -> impl Stream<Item = Result<Topology>> {
        stream::unfold((self, first), |(resolver, mut topology)| async move {
            let mut before = None;
            loop {
                sleep(RELOAD_INTERVAL).await;
                match resolver.trust().ok().filter(|trust| *trust != topology.trust) {
                    Some(trust) if before.as_ref() == Some(&trust) => {
                        topology.trust = trust;
                        return Some((Ok(topology.clone()), (resolver, topology)));
                    }
                    changed => before = changed,
                }
            }
        })
    }
}

impl Resolver for AddressResolver {
    fn watch(&self, _: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>> {
        let (resolver, name) = (self.clone(), name.unwrap_or_default().to_owned());
        stream::once(async move {
            let topology = resolver.find(&name).await?;
            Ok::<_, Error>(stream::iter([Ok(topology.clone())]).chain(resolver.renewals(topology)))
        })
        .try_flatten()
        .boxed()
    }
}

async fn describe(address: &str, trust: &Trust, group: &str) -> Result<DescribeResponse> {
    let mut client = GroupClient::new(channel_to_replica(address, trust)?);
    let error =
        match timeout(DESCRIBE_TIMEOUT, client.describe(DescribeRequest { group: group.to_owned() })).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => Error::from_status(&status),
            Err(_) => Error::new(ErrorCode::Timeout, "no response"),
        };
    Err(Error::new(error.code(), format!("{address}: {}", error.message())))
}

/// Checks `host` or `host:port`, and returns the second form.
fn with_port(address: &str) -> Result<String> {
    let uri = format!("http://{address}").parse::<Uri>().ok();
    let complete = uri.and_then(|uri| match (uri.host().filter(|host| !host.is_empty())?, uri.port_u16()) {
        (host, None) if host == address => Some(format!("{host}:{DEFAULT_PORT}")),
        (host, Some(port)) => Some(format!("{host}:{port}")).filter(|complete| complete == address),
        _ => None,
    });
    complete.ok_or_else(|| {
        Error::new(
            ErrorCode::Invalid,
            format!("invalid address \"{}\": use HOST or HOST:PORT", shortened(address)),
        )
    })
}

fn read_trust(dir: &Path) -> Result<Trust> {
    let read = |name| {
        let path = dir.join(name);
        std::fs::read_to_string(&path).map_err(|error| {
            Error::new(ErrorCode::Invalid, format!("cannot read \"{}\": {error}", path.display()))
        })
    };
    Ok(Trust::ca(read("ca.crt")?)?.with_certificate(&read("tls.crt")?, &read("tls.key")?))
}
