//! Calls of unary methods by their names, with encoded requests and responses. For batches of calls.

use std::pin::Pin;

use bytes::Bytes;
use prost::{Message, Name};
use tonic::{Request, Response, Status};

/// A running call with an encoded response.
pub type EncodedCall<'a> = Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send + 'a>>;

/// Implemented by the server of a service `S`.
pub trait ByName<S> {
    /// Starts the call of a unary method, such as `Put`. `None` if the service has no such method. The request is checked as that
    /// of any other call.
    fn call_by_name<'a>(service: &'a S, method: &str, request: Request<Bytes>) -> Option<EncodedCall<'a>>;
}

pub(crate) fn call<'a, Q: Name + Default, A: Message + 'a>(
    request: Request<Bytes>,
    method: impl FnOnce(Request<Q>) -> Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>,
) -> EncodedCall<'a> {
    let (metadata, extensions, encoded) = request.into_parts();
    let started =
        crate::codec::decode(encoded).map(|it| method(Request::from_parts(metadata, extensions, it)));
    Box::pin(async move { Ok(started?.await?.map(|response| response.encode_to_vec().into())) })
}
