//! The JSON gateway: the same calls as JSON over HTTP/1, at the paths of etcd.
//!
//! Each request is converted to a gRPC request for this node, and its response back. The descriptors of the messages define
//! how, so no call needs code of its own.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use synod_node::Finite;
use synod_proto::ETCD_DESCRIPTORS;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::json_parts::{Converter, WHOLE_BYTES_MAX};
use super::unary::HEADER_BYTES;
use super::{FRAME_BYTES_MAX, websocket};

/// Maximum size of a body: a frame in base64.
const BODY_BYTES_MAX: usize = FRAME_BYTES_MAX / 3 * 4;

/// A call ends this long before the timeout of its client. The gRPC server would end it with the status 200.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(5);

const JSON: [(header::HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

/// The path of each method below `/v3/`, and below `/v3beta/` for older clients.
const PATHS: [(&str, &str); 51] = [
    ("kv/range", "etcdserverpb.KV.Range"),
    ("kv/put", "etcdserverpb.KV.Put"),
    ("kv/deleterange", "etcdserverpb.KV.DeleteRange"),
    ("kv/txn", "etcdserverpb.KV.Txn"),
    ("kv/compaction", "etcdserverpb.KV.Compact"),
    ("watch", "etcdserverpb.Watch.Watch"),
    ("lease/grant", "etcdserverpb.Lease.LeaseGrant"),
    ("lease/revoke", "etcdserverpb.Lease.LeaseRevoke"),
    ("kv/lease/revoke", "etcdserverpb.Lease.LeaseRevoke"),
    ("lease/keepalive", "etcdserverpb.Lease.LeaseKeepAlive"),
    ("lease/timetolive", "etcdserverpb.Lease.LeaseTimeToLive"),
    ("kv/lease/timetolive", "etcdserverpb.Lease.LeaseTimeToLive"),
    ("lease/leases", "etcdserverpb.Lease.LeaseLeases"),
    ("kv/lease/leases", "etcdserverpb.Lease.LeaseLeases"),
    ("lock/lock", "v3lockpb.Lock.Lock"),
    ("lock/unlock", "v3lockpb.Lock.Unlock"),
    ("election/campaign", "v3electionpb.Election.Campaign"),
    ("election/proclaim", "v3electionpb.Election.Proclaim"),
    ("election/leader", "v3electionpb.Election.Leader"),
    ("election/observe", "v3electionpb.Election.Observe"),
    ("election/resign", "v3electionpb.Election.Resign"),
    ("cluster/member/add", "etcdserverpb.Cluster.MemberAdd"),
    ("cluster/member/remove", "etcdserverpb.Cluster.MemberRemove"),
    ("cluster/member/update", "etcdserverpb.Cluster.MemberUpdate"),
    ("cluster/member/list", "etcdserverpb.Cluster.MemberList"),
    ("cluster/member/promote", "etcdserverpb.Cluster.MemberPromote"),
    ("maintenance/alarm", "etcdserverpb.Maintenance.Alarm"),
    ("maintenance/status", "etcdserverpb.Maintenance.Status"),
    ("maintenance/defragment", "etcdserverpb.Maintenance.Defragment"),
    ("maintenance/hash", "etcdserverpb.Maintenance.Hash"),
    ("maintenance/hashkv", "etcdserverpb.Maintenance.HashKV"),
    ("maintenance/snapshot", "etcdserverpb.Maintenance.Snapshot"),
    ("maintenance/transfer-leadership", "etcdserverpb.Maintenance.MoveLeader"),
    ("maintenance/downgrade", "etcdserverpb.Maintenance.Downgrade"),
    ("auth/enable", "etcdserverpb.Auth.AuthEnable"),
    ("auth/disable", "etcdserverpb.Auth.AuthDisable"),
    ("auth/status", "etcdserverpb.Auth.AuthStatus"),
    ("auth/authenticate", "etcdserverpb.Auth.Authenticate"),
    ("auth/user/add", "etcdserverpb.Auth.UserAdd"),
    ("auth/user/get", "etcdserverpb.Auth.UserGet"),
    ("auth/user/list", "etcdserverpb.Auth.UserList"),
    ("auth/user/delete", "etcdserverpb.Auth.UserDelete"),
    ("auth/user/changepw", "etcdserverpb.Auth.UserChangePassword"),
    ("auth/user/grant", "etcdserverpb.Auth.UserGrantRole"),
    ("auth/user/revoke", "etcdserverpb.Auth.UserRevokeRole"),
    ("auth/role/add", "etcdserverpb.Auth.RoleAdd"),
    ("auth/role/get", "etcdserverpb.Auth.RoleGet"),
    ("auth/role/list", "etcdserverpb.Auth.RoleList"),
    ("auth/role/delete", "etcdserverpb.Auth.RoleDelete"),
    ("auth/role/grant", "etcdserverpb.Auth.RoleGrantPermission"),
    ("auth/role/revoke", "etcdserverpb.Auth.RoleRevokePermission"),
];

/// Whether [`routes`] answers a path.
pub(super) fn has_route(path: &str) -> bool {
    let rest = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
    PATHS.iter().any(|(known, _)| Some(*known) == rest)
}

/// The routes, which call the services of `grpc`.
pub(super) fn routes(grpc: Router) -> Router {
    let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap_or_default();
    let mut routes = Router::new();
    for (path, name) in PATHS {
        let service_and_method = name.rsplit_once('.');
        let method = service_and_method.and_then(|(service, method)| {
            pool.get_service_by_name(service)?.methods().find(|found| found.name() == method)
        });
        if let Some(method) = method {
            let call = Arc::new(Call { grpc: grpc.clone(), method });
            for version in ["v3", "v3beta"] {
                routes = routes.route(&format!("/{version}/{path}"), any(handle).with_state(call.clone()));
            }
        }
    }
    routes
}

/// A method that can be called.
pub(super) struct Call {
    grpc: Router,
    method: MethodDescriptor,
}

/// A response as JSON, or a part of a large one.
pub(super) struct Text {
    pub(super) text: String,
    /// Whether the next text belongs to the same response.
    pub(super) continues: bool,
}

/// The responses of a call. An error is the last one.
pub(super) type Texts = BoxStream<'static, Result<Text, Status>>;

async fn handle(State(call): State<Arc<Call>>, request: Request) -> Response {
    if websocket::is_requested(request.headers()) {
        return websocket::accept(call, request).unwrap_or_else(|status| failure(&status));
    }
    if request.method() != Method::POST {
        return failure(&Status::unimplemented("Method Not Allowed"));
    }
    let timeout = synod_node::call_timeout(&MetadataMap::from_headers(request.headers().clone()));
    let timeout = timeout.map_or(Duration::MAX, |timeout| timeout.saturating_sub(TIMEOUT_MARGIN));
    let expired = || Status::deadline_exceeded("context deadline exceeded");
    let response = if timeout.is_zero() {
        Err(expired())
    } else {
        tokio::time::timeout(timeout, call.post(request)).await.unwrap_or_else(|_| Err(expired()))
    };
    response.unwrap_or_else(|status| (http_status(&status), JSON, call.error_text(&status)).into_response())
}

impl Call {
    async fn post(&self, request: Request) -> Result<Response, Status> {
        let (parts, body) = request.into_parts();
        let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(unreadable_body)?;
        let (extensions, mut texts) = self.start(parts, Body::from(self.frames(&body)?)).await?;
        // Its error decides the status, also for a stream.
        let first = texts.try_next().await?;
        if first.as_ref().is_some_and(|first| first.continues) {
            // After an error, the connection ends before the body does.
            let parts = stream::iter(first.map(Ok)).chain(texts).map_ok(|part| part.text);
            return Ok((extensions, Extension(Finite), JSON, Body::from_stream(parts)).into_response());
        }
        if !self.method.is_server_streaming() {
            // The call ends with its status.
            texts.try_next().await?;
            let text = first.map_or_else(|| "{}".to_owned(), |first| first.text);
            let length = [(header::CONTENT_LENGTH, HeaderValue::from(text.len()))];
            return Ok((extensions, JSON, length, text).into_response());
        }
        let lines = stream::iter(first.map(Ok)).chain(texts).map(|text| {
            let line = text.map_or_else(|status| stream_error(&status), |response| response.text) + "\n";
            Ok::<_, std::convert::Infallible>(line)
        });
        Ok((extensions, JSON, Body::from_stream(lines)).into_response())
    }

    /// Starts the call with the headers and the caller of an HTTP request. The extensions of the result contain the memory that
    /// is reserved until the client has received the response.
    pub(super) async fn start(&self, parts: Parts, frames: Body) -> Result<(Extensions, Texts), Status> {
        let mut request = Request::new(frames);
        *request.method_mut() = Method::POST;
        let path = format!("/{}/{}", self.method.parent_service().full_name(), self.method.name());
        *request.uri_mut() = path.parse().map_err(|_| Status::internal("invalid path"))?;
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
        // The token of a user.
        if let Some(token) = parts.headers.get(header::AUTHORIZATION) {
            request.headers_mut().insert(header::AUTHORIZATION, token.clone());
        }
        if let Some(required) = parts.headers.get("grpc-metadata-hasleader") {
            request.headers_mut().insert("hasleader", required.clone());
        }
        // The caller that the node has authenticated.
        *request.extensions_mut() = parts.extensions;
        let Ok(mut response) = self.grpc.clone().oneshot(request).await;
        if let Some(status) = Status::from_header_map(response.headers()).filter(|it| it.code() != Code::Ok) {
            return Err(status);
        }
        let extensions = std::mem::take(response.extensions_mut());
        let method = self.method.clone();
        let responses =
            Responses { method, body: response.into_body(), received: BytesMut::new(), converter: None };
        let texts = stream::try_unfold(responses, async |mut responses| {
            Ok(responses.next().await?.map(|text| (text, responses)))
        });
        Ok((extensions, texts.fuse().boxed()))
    }

    /// Whether the method takes more than one request.
    pub(super) fn takes_stream(&self) -> bool {
        self.method.is_client_streaming()
    }

    /// Converts the requests in a text.
    pub(super) fn frames(&self, text: &[u8]) -> Result<Bytes, Status> {
        frames(text, &self.method.input(), self.takes_stream())
    }

    /// An error of the method as JSON.
    pub(super) fn error_text(&self, status: &Status) -> String {
        if self.method.is_server_streaming() { stream_error(status) } else { error_json(status) }
    }
}

fn unreadable_body(error: axum::Error) -> Status {
    let error = error.into_inner();
    if error.is::<http_body_util::LengthLimitError>() {
        return Status::resource_exhausted(format!(
            "the request has more than {BODY_BYTES_MAX} bytes: split it"
        ));
    }
    // The node limits the incomplete requests.
    Status::try_from_error(error)
        .unwrap_or_else(|error| Status::invalid_argument(format!("cannot read the body: {error}")))
}

/// Converts JSON objects to the frames of a gRPC request. Unless it `is_stream`, only the first one counts, and an empty body is
/// an empty message.
fn frames(body: &[u8], input: &MessageDescriptor, is_stream: bool) -> Result<Bytes, Status> {
    // Each element needs much more memory than its text. Keys and values are in base64, which has neither character.
    if body.iter().filter(|byte| matches!(**byte, b'{' | b',')).count() > synod_proto::REQUEST_PARTS_MAX / 2 {
        return Err(Status::invalid_argument(
            "the request has too many fields: split it into several requests",
        ));
    }
    let (mut frames, mut count) = (BytesMut::new(), 0);
    let mut reader = serde_json::Deserializer::from_slice(body);
    let mut add = |message: &DynamicMessage| {
        frames.put_u8(0);
        frames.put_u32(u32::try_from(message.encoded_len()).unwrap_or(u32::MAX));
        frames.extend_from_slice(&message.encode_to_vec());
    };
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    while (is_stream || count == 0) && reader.end().is_err() {
        let message = DynamicMessage::deserialize_with_options(input.clone(), &mut reader, &options);
        add(&message.map_err(|error| Status::invalid_argument(format!("invalid JSON: {error}")))?);
        count += 1;
    }
    if count == 0 && !is_stream {
        add(&DynamicMessage::new(input.clone()));
    }
    Ok(frames.freeze())
}

/// The messages in the body of a gRPC response.
struct Responses {
    method: MethodDescriptor,
    body: Body,
    received: BytesMut,
    /// Set during a large response of a unary call.
    converter: Option<Converter>,
}

impl Responses {
    /// The next text, or the error at the end of the body.
    async fn next(&mut self) -> Result<Option<Text>, Status> {
        loop {
            if let Some(text) = self.convert()? {
                return Ok(Some(text));
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            let status = |error: axum::Error| {
                Status::try_from_error(error.into())
                    .unwrap_or_else(|error| Status::unavailable(error.to_string()))
            };
            match frame.map_err(status)?.into_data() {
                Ok(data) => self.received.extend_from_slice(&data),
                Err(frame) => {
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    return status.filter(|status| status.code() != Code::Ok).map_or(Ok(None), Err);
                }
            }
        }
    }

    /// `None` if it needs more bytes.
    fn convert(&mut self) -> Result<Option<Text>, Status> {
        if let Some(converter) = &mut self.converter {
            let text = converter.convert(&mut self.received)?;
            let continues = self.converter.take_if(|converter| converter.is_done()).is_none();
            return Ok((!text.is_empty()).then_some(Text { text, continues }));
        }
        let Some((&[_, length @ ..], rest)) = self.received.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(length) as usize;
        let is_stream = self.method.is_server_streaming();
        if !is_stream && length > WHOLE_BYTES_MAX {
            self.received.advance(HEADER_BYTES);
            self.converter = Some(Converter::new(self.method.output(), length));
            return self.convert();
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.received.advance(HEADER_BYTES);
        let text = json(&self.method.output(), self.received.split_to(length).freeze())?;
        Ok(Some(Text {
            text: if is_stream { format!("{{\"result\":{text}}}") } else { text },
            continues: false,
        }))
    }
}

/// A message as JSON, with the field names of etcd.
pub(super) fn json(descriptor: &MessageDescriptor, message: Bytes) -> Result<String, Status> {
    let unreadable = |error: String| Status::internal(format!("cannot convert the response: {error}"));
    let message =
        DynamicMessage::decode(descriptor.clone(), message).map_err(|it| unreadable(it.to_string()))?;
    let (mut text, options) = (Vec::new(), SerializeOptions::new().use_proto_field_name(true));
    let mut writer = serde_json::Serializer::new(&mut text);
    message.serialize_with_options(&mut writer, &options).map_err(|error| unreadable(error.to_string()))?;
    String::from_utf8(text).map_err(|error| unreadable(error.to_string()))
}

/// The response for an error: the HTTP status and a body as in etcd.
pub(super) fn failure(status: &Status) -> Response {
    (http_status(status), JSON, error_json(status)).into_response()
}

fn http_status(status: &Status) -> StatusCode {
    match status.code() {
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT),
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Clients of etcd 3.5 and earlier read the field `error`.
fn error_json(status: &Status) -> String {
    let message = status.message();
    serde_json::json!({"error": message, "code": status.code() as i32, "message": message}).to_string()
}

fn stream_error(status: &Status) -> String {
    format!("{{\"error\":{}}}", error_json(status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_has_a_method() {
        let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
        for (path, name) in PATHS {
            let (service, method) = name.rsplit_once('.').unwrap();
            let service = pool.get_service_by_name(service).unwrap();
            assert!(service.methods().any(|found| found.name() == method), "{path}: {name}");
        }
    }

    /// The node finds the reserved memory of a response in its extensions.
    #[tokio::test]
    async fn response_keeps_the_extensions_of_the_call() {
        let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
        let service = pool.get_service_by_name("etcdserverpb.KV").unwrap();
        let method = service.methods().find(|found| found.name() == "Range").unwrap();
        let grpc: Router = Router::new().fallback(|| async { (axum::Extension(7_u8), "") });
        let request = Request::post("/").body(Body::empty()).unwrap();
        let response = handle(State(Arc::new(Call { grpc, method })), request).await;
        assert_eq!(response.extensions().get::<u8>(), Some(&7));
    }

    #[tokio::test]
    async fn stream_that_is_reset_ends_with_its_status() {
        let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
        let method = pool.get_service_by_name("etcdserverpb.Watch").unwrap().methods().next().unwrap();
        let reset = Err::<Bytes, _>(axum::Error::new(Status::unavailable("resume the watches")));
        let body = Body::from_stream(futures::stream::iter([reset]));
        let mut responses = Responses { method, body, received: BytesMut::new(), converter: None };
        let status = responses.next().await.err().unwrap();
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "resume the watches"));
    }

    #[test]
    fn body_with_too_many_fields_is_rejected() {
        let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
        let input = pool.get_message_by_name("etcdserverpb.TxnRequest").unwrap();
        let body = |count: usize| ["{\"success\":[", "{},".repeat(count).as_str(), "{}]}"].concat();
        assert!(frames(body(100).as_bytes(), &input, false).is_ok());
        assert!(frames(body(100_000).as_bytes(), &input, false).is_err());
    }
}
