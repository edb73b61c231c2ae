//! The calls of the JSON gateway over WebSocket (RFC 6455). Each message is one request or response, so a stream takes further
//! requests while it is open. The server closes the socket when the call has ended.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream::{self, BoxStream, SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;

use super::json::{Call, Text};

/// The server proves with a hash of this text and of the key of the client that it knows the protocol.
const PROTOCOL_ID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Maximum size of a message from a client. The limits of the node for incomplete requests do not cover these.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Pings keep a connection open through proxies, and show that its client still reads.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Maximum time until the client takes a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum time for the last messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Whether a request asks for a WebSocket.
pub(super) fn is_requested(headers: &HeaderMap) -> bool {
    headers
        .get(header::UPGRADE)
        .is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Answers the handshake, and serves the call in the background.
pub(super) fn accept(call: Arc<Call>, request: Request) -> Result<Response, Status> {
    let (mut parts, _) = request.into_parts();
    let is_known = parts.headers.get(header::SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
    let key =
        parts.headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_known && parts.method == Method::GET);
    let (Some(key), Some(upgrade)) = (key, parts.extensions.remove::<OnUpgrade>()) else {
        return Err(Status::invalid_argument(
            "invalid WebSocket handshake: send GET over HTTP/1.1 with Sec-WebSocket-Key and Sec-WebSocket-Version 13",
        ));
    };
    let proof = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), PROTOCOL_ID].concat()));
    let headers = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, proof.as_str()),
    ];
    let mut response = (StatusCode::SWITCHING_PROTOCOLS, headers).into_response();
    if let Some(token) = token_in_protocols(&parts.headers) {
        parts.headers.insert(header::AUTHORIZATION, token);
        response.headers_mut().insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    tokio::spawn(async move {
        let Ok(connection) = upgrade.await else { return };
        let config = WebSocketConfig::default().read_buffer_size(4 << 10);
        let config = config.max_message_size(Some(MESSAGE_BYTES_MAX)).max_frame_size(Some(MESSAGE_BYTES_MAX));
        let socket =
            WebSocketStream::from_raw_socket(TokioIo::new(connection), Role::Server, Some(config)).await;
        serve(&call, parts, socket).await;
    });
    Ok(response)
}

/// Browsers cannot set headers, so they offer the protocols `Bearer` and the token of a user.
fn token_in_protocols(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocols = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    protocols.strip_prefix("Bearer")?.trim_start_matches([',', ' ']).parse().ok()
}

async fn serve(call: &Call, parts: Parts, socket: Socket) {
    let (mut sink, mut source) = socket.split();
    let (requests, frames) = mpsc::channel(1);
    let frames = Body::from_stream(ReceiverStream::new(frames).map(Ok::<Bytes, Infallible>));
    let ended = tokio::select! {
        ended = receive(call, &mut source, requests) => ended,
        ended = respond(call, parts, frames, &mut sink) => ended,
    };
    let close = async {
        if let Err(status) = ended {
            sink.send(Message::text(call.error_text(&status))).await?;
        }
        sink.close().await?;
        // Closing with unread data would reset the connection before the client has read the last messages.
        source.try_for_each(|_| std::future::ready(Ok(()))).await
    };
    // The client might be gone.
    let _ = timeout(CLOSE_TIMEOUT, close).await;
}

/// Passes the messages of the client to the call, until the client closes the socket.
async fn receive(
    call: &Call,
    source: &mut SplitStream<Socket>,
    requests: mpsc::Sender<Bytes>,
) -> Result<(), Status> {
    let mut requests = Some(requests);
    let invalid = |error| Status::invalid_argument(format!("invalid WebSocket message: {error}"));
    while let Some(message) = source.try_next().await.map_err(invalid)? {
        if let Some(sender) = requests.take_if(|_| message.is_text() || message.is_binary()) {
            // If the call has ended, its responses say why.
            let _ = sender.send(call.frames(&message.into_data())?).await;
            requests = call.takes_stream().then_some(sender);
        }
    }
    Ok(())
}

/// Starts the call. Its memory stays reserved until the result is dropped.
fn responses(call: &Call, parts: Parts, frames: Body) -> BoxStream<'_, Result<Text, Status>> {
    let started = stream::once(call.start(parts, frames)).map_ok(|(extensions, texts)| {
        texts.inspect(move |_| {
            let _reserved = &extensions;
        })
    });
    started.try_flatten().boxed()
}

/// Runs the call and sends its responses, until it has ended or the client is gone.
async fn respond(
    call: &Call,
    parts: Parts,
    frames: Body,
    sink: &mut SplitSink<Socket, Message>,
) -> Result<(), Status> {
    let mut texts = responses(call, parts, frames);
    let mut pings = tokio::time::interval_at(tokio::time::Instant::now() + PING_INTERVAL, PING_INTERVAL);
    let mut kind = Data::Text;
    loop {
        let message = tokio::select! {
            text = texts.next() => match text {
                // No other message can interrupt the fragments of one.
                Some(Err(_)) if kind == Data::Continue => return Ok(()),
                Some(Err(status)) => return Err(status),
                Some(Ok(Text { text, continues })) => {
                    let next_kind = if continues { Data::Continue } else { Data::Text };
                    let code = OpCode::Data(std::mem::replace(&mut kind, next_kind));
                    Message::Frame(Frame::message(text, code, !continues))
                }
                None => return Ok(()),
            },
            _ = pings.tick() => Message::Ping(Bytes::new()),
        };
        if !matches!(timeout(SEND_TIMEOUT, sink.send(message)).await, Ok(Ok(()))) {
            return Ok(());
        }
    }
}
