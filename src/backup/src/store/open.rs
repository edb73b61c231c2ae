//! Selects the store for a location.

use std::sync::Arc;

use synod_types::Result;

#[cfg(feature = "cloud")]
use super::cloud;
use super::file::FileReader;
use super::objects::Objects;
use super::{Store, local_error, parent};
use crate::location::{Address, FILE_SUFFIX, Location};

/// Opens a location. For a writer, a missing directory is created. A reader waits for an outage to end once the store has responded.
pub(crate) fn open(location: &Location, is_writer: bool) -> Result<Arc<dyn Store>> {
    match location.address()? {
        Address::Local(path) => match path.file_name().and_then(|name| name.to_str()) {
            Some(name) if name.ends_with(FILE_SUFFIX) || path.is_file() => {
                Ok(Arc::new(FileReader::open(Objects::in_directory(parent(&path))?, name)?))
            }
            _ => {
                if is_writer {
                    std::fs::create_dir_all(&path).map_err(|error| local_error("create", &path, &error))?;
                }
                Ok(Arc::new(Objects::in_directory(&path)?))
            }
        },
        #[cfg(feature = "cloud")]
        Address::Cloud(address) if address.prefix.ends_with(FILE_SUFFIX) => {
            let (dir, name) = address.prefix.rsplit_once('/').unwrap_or(("", &address.prefix));
            Ok(Arc::new(FileReader::open(
                cloud::open(&address, dir, &location.credentials, is_writer)?,
                name,
            )?))
        }
        #[cfg(feature = "cloud")]
        Address::Cloud(address) => {
            Ok(Arc::new(cloud::open(&address, &address.prefix, &location.credentials, is_writer)?))
        }
        #[cfg(not(feature = "cloud"))]
        Address::Cloud(_) => Err(crate::location::without_cloud()),
    }
}
