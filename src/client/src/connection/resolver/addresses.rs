//! A resolver that asks the nodes themselves, for groups without a controller.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use synod_proto::group::v1::group_client::GroupClient;
use synod_proto::group::v1::{DescribeRequest, DescribeResponse};
use synod_types::{ErrorCode, SlotTable, shortened};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tonic::transport::Uri;

use super::{PartitionTopology, Resolver, Topology};
use crate::connection::credential_files::{Access, CredentialFiles, RELOAD_INTERVAL};
use crate::connection::pool::channel_to_replica;
use crate::connection::trust::Trust;
use crate::error::{Error, Result};

const DEFAULT_PORT: u16 = 5678;

/// Time limit for the response of one node.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Finds the group on any of its nodes, or behind its Service. A node names the leader of a partition that it does not host.
#[derive(Clone, Debug)]
pub(crate) struct AddressResolver {
    pub(crate) source: Source,
    /// Without it, a name matches in any namespace.
    pub(crate) namespace: Option<String>,
}

/// Where the addresses and the certificates are from.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Fixed(Access),
    Directory(Arc<CredentialFiles>),
}

impl Source {
    async fn current(&self) -> Result<Access> {
        match self {
            Self::Fixed(access) => Ok(access.clone()),
            Self::Directory(files) => {
                let files = files.clone();
                // A slow volume must not delay the renewal of locks.
                spawn_blocking(move || files.reload()).await.map_err(|_| Error::closed())
            }
        }
    }
}

impl AddressResolver {
    /// Takes the first response of any node.
    async fn find(&self, group: &str) -> Result<Topology> {
        let access = self.source.current().await?;
        let Access { addresses, trust } = &access;
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(|address| describe(address, trust, group)).collect();
        let mut errors = Vec::new();
        while let Some(response) = calls.next().await {
            match response {
                Ok(response) => return self.topology(&response, &access),
                Err(error) => errors.push(error),
            }
        }
        let next = "set the directory of the client in SYNOD_CREDENTIALS or SYNOD_TLS_DIR";
        Err(match errors.iter().find(|error| !error.is_transient()) {
            Some(error) if error.code() == ErrorCode::Unauthenticated && trust.certificate().is_none() => {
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
        access: &Access,
    ) -> Result<Topology> {
        let slots = SlotTable::new(*partitions)?;
        let (namespace, name) = group.split_once('/').unwrap_or_default();
        if let Some(expected) = self.namespace.as_ref().filter(|expected| *expected != namespace) {
            let message =
                format!("the nodes serve group \"{group}\", which is not in namespace \"{expected}\"");
            return Err(Error::new(ErrorCode::NotFound, message));
        }
        let partitions = (0..*partitions).map(|_| partition(access)).collect();
        let trust = access.trust.clone();
        Ok(Topology { namespace: namespace.to_owned(), name: name.to_owned(), slots, partitions, trust })
    }

    /// The topology after each renewal of the files.
    fn renewals(self, first: Topology) -> impl Stream<Item = Result<Topology>> {
        stream::try_unfold((self.source, first), |(source, mut topology)| async move {
            loop {
                sleep(RELOAD_INTERVAL).await;
                let access = source.current().await?;
                let renewed = partition(&access);
                if access.trust != topology.trust || topology.partitions.first() != Some(&renewed) {
                    topology.partitions.fill(renewed);
                    topology.trust = access.trust;
                    return Ok(Some((topology.clone(), (source, topology))));
                }
            }
        })
    }
}

fn partition(access: &Access) -> PartitionTopology {
    PartitionTopology { endpoints: access.addresses.to_vec(), ..PartitionTopology::default() }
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
    let error = match timeout(DESCRIBE_TIMEOUT, client.describe(DescribeRequest { group: group.to_owned() }))
        .await
    {
        Ok(Ok(response)) => return Ok(response.into_inner()),
        Ok(Err(status)) if status.code() == tonic::Code::Unimplemented && status.message().is_empty() => {
            let message = "the server is not a node: use the client port of a node, by default 5678, or pass the address as that of a controller";
            Error::new(ErrorCode::NotSupported, message)
        }
        Ok(Err(status)) => Error::from_status(&status),
        Err(_) => Error::new(ErrorCode::Timeout, "no response"),
    };
    Err(Error::new(error.code(), format!("{address}: {}", error.message())))
}

/// Checks `host` or `host:port`, and returns the second form.
pub(crate) fn with_port(address: &str) -> Result<String> {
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

/// Checks the addresses of a setting, and adds the default port.
pub(crate) fn parse_listed(addresses: &[String]) -> Result<Arc<[String]>> {
    if addresses.is_empty() {
        return Err(Error::new(ErrorCode::Invalid, "the list of addresses is empty: name at least one node"));
    }
    addresses.iter().map(|address| with_port(address.trim())).collect()
}
