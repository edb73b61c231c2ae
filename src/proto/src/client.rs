//! The unary calls of the generated clients. Tonic sees only bytes, so its code is compiled once and not for each method.

use bytes::Bytes;
use prost::Message;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, StdError};
use tonic::{GrpcMethod, Request, Response, Status};

use crate::codec::BytesCodec;

/// Calls the method with a path such as `/synod.map.v1.Map/Put`.
pub(crate) async fn unary<T>(
    grpc: &mut Grpc<T>,
    path: &'static str,
    mut request: Request<Bytes>,
) -> Result<Response<Bytes>, Status>
where
    T: GrpcService<tonic::body::Body, ResponseBody: Body<Error: Into<StdError>> + Send + 'static>,
{
    grpc.ready()
        .await
        .map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
    request.extensions_mut().insert(GrpcMethod::new(service, method));
    grpc.unary(request, PathAndQuery::from_static(path), BytesCodec).await
}

pub(crate) fn encoded(request: Request<impl Message>) -> Request<Bytes> {
    request.map(|request| request.encode_to_vec().into())
}

pub(crate) fn decoded<A: Message + Default>(
    response: Result<Response<Bytes>, Status>,
) -> Result<Response<A>, Status> {
    let (metadata, encoded, extensions) = response?.into_parts();
    let response = A::decode(encoded).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(metadata, response, extensions))
}
