//! Calls to the nodes of a group.

use std::sync::Arc;
use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use prost::Message as _;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use synod_controller::channel::{NodeTls, endpoint};
use synod_controller::service::TtlCache;
use synod_proto::GRANT_METADATA;
use synod_proto::admin::v1::load_client::LoadClient;
use synod_proto::admin::v1::{TopRequest, TopResponse};
use synod_proto::controller::v1::{Group, Role};
use synod_types::{Error, ErrorCode};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::request::Call;
use super::table;
use crate::viewer::{DataAccess, error_of};

/// Maximum number of reads in progress, of all viewers. Further ones wait.
const READS_MAX: usize = 16;

/// Maximum number of watches, of all viewers.
pub(super) const WATCHES_MAX: usize = 64;

/// How many connections are kept, and how long each is used for new calls.
const CHANNELS_MAX: usize = 64;
const CHANNEL_TTL: Duration = Duration::from_secs(300);

/// How many nodes a call tries, and how long it waits for each.
const ATTEMPTS_MAX: usize = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum size of a message. It has room for the largest value that a group can allow.
pub(super) const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// What a node can send ahead. Small, because the console drops most of a long response.
const WINDOW_BYTES: u32 = 256 << 10;

/// The connections to nodes. They have no client certificate, so only the grant of a call gives access.
pub(crate) struct Nodes {
    /// By address and CA certificates.
    channels: TtlCache<(String, String), Channel>,
    pub(super) reads: Arc<Semaphore>,
    pub(super) watches: Arc<Semaphore>,
}

impl Nodes {
    pub(crate) fn new() -> Self {
        let slots = |number| Arc::new(Semaphore::new(number));
        Self { channels: TtlCache::new(CHANNELS_MAX), reads: slots(READS_MAX), watches: slots(WATCHES_MAX) }
    }

    /// Starts a call. The response of a unary method is a stream of one message.
    pub(super) async fn call(
        &self,
        access: &DataAccess,
        call: &Call,
    ) -> Result<Streaming<DynamicMessage>, Error> {
        let mut error = Error::new(ErrorCode::Unavailable, "the group has no members yet");
        for address in addresses(&access.group) {
            let late = |_| Err(no_response(address));
            match timeout(ATTEMPT_TIMEOUT, self.attempt(address, access, call)).await.unwrap_or_else(late) {
                Err(failed) if failed.is_retryable() => error = failed,
                result => return result,
            }
        }
        Err(error)
    }

    /// The accounts of one node.
    pub(crate) async fn top(
        &self,
        address: &str,
        access: &DataAccess,
        request: TopRequest,
    ) -> Result<TopResponse, Error> {
        let mut client = LoadClient::new(self.channel(address, &access.group.ca_pem)?);
        let response = timeout(ATTEMPT_TIMEOUT, client.top(granted(access, request))).await;
        let response = response.map_err(|_| no_response(address))?;
        response.map(tonic::Response::into_inner).map_err(|status| error_of(&status))
    }

    async fn attempt(
        &self,
        address: &str,
        access: &DataAccess,
        call: &Call,
    ) -> Result<Streaming<DynamicMessage>, Error> {
        let path = PathAndQuery::try_from(format!("/synod.{}", call.method))
            .map_err(|error| Error::new(ErrorCode::Internal, error.to_string()))?;
        let request = granted(access, call.request.clone());
        let channel = self.channel(address, &access.group.ca_pem)?;
        let mut client = Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let unreachable =
            |error| Error::new(ErrorCode::Unavailable, format!("cannot reach {address}: {error}"));
        client.ready().await.map_err(unreachable)?;
        let codec = Reflected(table::method(call.method)?.output());
        let response = client.server_streaming(request, path, codec).await;
        response.map(tonic::Response::into_inner).map_err(|status| error_of(&status))
    }

    fn channel(&self, address: &str, ca_pem: &str) -> Result<Channel, Error> {
        let key = (address.to_owned(), ca_pem.to_owned());
        if let Some(channel) = self.channels.get(&key) {
            return Ok(channel);
        }
        let tls = NodeTls { ca_pem: ca_pem.to_owned(), server_name: None, client: None };
        let channel = endpoint(address, (!ca_pem.is_empty()).then_some(&tls))?
            .initial_stream_window_size(WINDOW_BYTES)
            .http2_keep_alive_interval(Duration::from_secs(20))
            .connect_lazy();
        self.channels.put(key, channel.clone(), CHANNEL_TTL);
        Ok(channel)
    }
}

fn granted<T>(access: &DataAccess, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !access.grant.is_empty() {
        request.metadata_mut().insert_bin(GRANT_METADATA, MetadataValue::from_bytes(&access.grant));
    }
    request
}

fn no_response(address: &str) -> Error {
    Error::new(ErrorCode::Timeout, format!("no response from {address}: check the conditions of the group"))
}

/// The nodes to try. Every node serves every call, and ready leaders are best.
fn addresses(group: &Group) -> Vec<&str> {
    let mut members: Vec<_> = group.partitions.iter().flat_map(|partition| &partition.members).collect();
    members.sort_by_key(|member| (!member.ready, member.role() != Role::Leader));
    let mut addresses = Vec::new();
    for address in members.into_iter().map(|member| member.endpoint.as_str()) {
        if addresses.len() < ATTEMPTS_MAX && !address.is_empty() && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

/// The codec for responses of this type.
#[derive(Clone)]
struct Reflected(MessageDescriptor);

impl Codec for Reflected {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Reflected {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Reflected {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        DynamicMessage::decode(self.0.clone(), buffer)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
