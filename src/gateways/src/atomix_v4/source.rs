//! Names the group in the responses of a gateway, so that the data of a group is never copied to itself.

use synod_client::Group;
use synod_proto::atomix_source;
use tonic::Response;

/// A response with the source of the data.
pub(super) fn respond<R>(group: &Group, response: R) -> Response<R> {
    let mut response = Response::new(response);
    atomix_source::insert(response.metadata_mut(), group.name(), group.application());
    response
}
