//! An HTTP/1.1 client that opens a connection for each request. Addresses are `host:port`, and errors are texts.

use std::fmt::Display;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{HeaderMap, HeaderName};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::DEADLINE;

/// Sends `GET`.
pub async fn get(address: impl Display, path: &str) -> Result<Response, String> {
    Request::new("GET", address, path).send().await
}

/// Sends `GET`, and blocks the thread.
pub fn get_blocking(address: impl Display, path: &str) -> Result<Response, String> {
    Request::new("GET", address, path).send_blocking()
}

/// A request and its destination.
pub struct Request {
    address: String,
    message: hyper::Request<String>,
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body, with a replacement character for invalid UTF-8.
    pub body: String,
}

impl Request {
    /// A request whose only header is `Host`, with the address.
    pub fn new(method: &str, address: impl Display, path: &str) -> Self {
        let address = address.to_string();
        let message = hyper::Request::builder().method(method).uri(path).header("host", &address);
        Self { message: message.body(String::new()).unwrap(), address }
    }

    /// Sets or replaces a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.message.headers_mut().insert(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<String>) -> Self {
        *self.message.body_mut() = body.into();
        self
    }

    /// Sends the request, and returns the response before its body, which can be an endless stream.
    pub async fn open(self) -> Result<hyper::Response<Incoming>, String> {
        let stream = TcpStream::connect(&self.address).await.map_err(text)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
        tokio::spawn(connection);
        timeout(DEADLINE, sender.send_request(self.message)).await.map_err(text)?.map_err(text)
    }

    /// Sends the request, and reads the whole response.
    pub async fn send(self) -> Result<Response, String> {
        let (head, body) = self.open().await?.into_parts();
        let bytes = timeout(DEADLINE, body.collect()).await.map_err(text)?.map_err(text)?.to_bytes();
        let body = String::from_utf8_lossy(&bytes).into_owned();
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// As [`Request::send`], but blocks the thread, which can belong to a runtime.
    pub fn send_blocking(self) -> Result<Response, String> {
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        std::thread::spawn(move || runtime().block_on(self.send())).join().unwrap()
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
