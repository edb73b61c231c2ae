//! Calls of unary methods by their names, with encoded requests and responses. For batches of calls.

use std::pin::Pin;

use bytes::Bytes;
use tonic::{Request, Response, Status};

/// A running call with an encoded response.
pub type EncodedCall<'a> = Pin<Box<dyn Future<Output = Result<Response<Bytes>, Status>> + Send + 'a>>;

/// Implemented by the server of a service `S`.
pub trait ByName<S> {
    /// Starts the call of a unary method, such as `Put`. `None` if the service has no such method. The request is checked as that
    /// of any other call.
    fn call_by_name<'a>(service: &'a S, method: &str, request: Request<Bytes>) -> Option<EncodedCall<'a>>;
}
