//! The metadata with which a node or the controller limits a session stream to the etcd permission of its own caller.

use synod_types::{AccessLevel, EtcdPermission};
use tonic::metadata::MetadataMap;

/// Its value is the number of an [`AccessLevel`], or 0 for none. A stream without it is not limited.
const KEY: &str = "synod-etcd-level";

/// Limits a stream to a permission.
pub fn limit_etcd_permission(metadata: &mut MetadataMap, permission: EtcdPermission) {
    let level = match permission {
        EtcdPermission::Missing => 0,
        EtcdPermission::Level(level) => level.number(),
        EtcdPermission::Exempt => return,
    };
    metadata.insert(KEY, level.into());
}

/// The limit of a stream, if it has one. An invalid value allows nothing.
pub fn etcd_permission_limit(metadata: &MetadataMap) -> Option<EtcdPermission> {
    let number = metadata.get(KEY)?.to_str().ok().and_then(|text| text.parse().ok());
    Some(number.and_then(AccessLevel::from_number).into())
}
