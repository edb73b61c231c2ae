//! Tells whether a server of Atomix is a gateway of a group, so that the data of a group is never copied to itself.

use synod_client::Group;
use synod_proto::atomix_source;
use tonic::Response;
use tonic::metadata::MetadataMap;

/// A response with the source of the data.
pub(super) fn respond<R>(group: &Group, response: R) -> Response<R> {
    let mut response = Response::new(response);
    atomix_source::insert(response.metadata_mut(), group.name(), group.application());
    response
}

/// Whether the metadata of a response to `Create` comes from a gateway of this group and application. Locks and elections do not
/// have such metadata.
pub fn is_from_group(metadata: &MetadataMap, group: &Group) -> bool {
    atomix_source::matches(metadata, group.name(), group.application())
}
