//! A [`Store`] on the crate `object_store`. Its requests run on one thread, which all stores of the process share.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt as _;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error as StoreError, MultipartUpload, ObjectStore, ObjectStoreExt as _};
use synod_types::{Error, ErrorCode, Result};
use tokio::runtime::{Builder, Handle};

use super::{Object, Store, ended, local_error, missing, spawn};

/// Minimum size of the parts of a large upload.
const PART_BYTES_MIN: u64 = 8 << 20;

/// Half of the number of parts that S3 allows.
const PARTS: u64 = 5_000;

/// The time for a request, in addition to that for its bytes.
const TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_PER_SECOND_MIN: u64 = 100_000;

const MESSAGE_CHARS_MAX: usize = 500;

pub(crate) struct Objects {
    store: Arc<dyn ObjectStore>,
    /// What no message can contain.
    secrets: Vec<String>,
}

fn runtime() -> Result<Handle> {
    static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);
    let mut started = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(handle) = &*started {
        return Ok(handle.clone());
    }
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::new(ErrorCode::ResourceExhausted, error.to_string()))?;
    let handle = runtime.handle().clone();
    spawn("backup store", move || runtime.block_on(std::future::pending()))?;
    Ok(started.insert(handle).clone())
}

/// Limits the time of a request that transfers this many bytes.
async fn limited<T>(
    bytes: u64,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let time = TIMEOUT + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    tokio::time::timeout(time, request).await.unwrap_or_else(|_| {
        let source = format!("no response within {} seconds", time.as_secs()).into();
        Err(StoreError::Generic { store: "timeout", source })
    })
}

impl Objects {
    pub(crate) fn new(store: impl ObjectStore, secrets: Vec<String>) -> Self {
        Self { store: Arc::new(store), secrets }
    }

    pub(crate) fn in_directory(dir: &std::path::Path) -> Result<Self> {
        std::fs::read_dir(dir).map_err(|error| local_error("read the backup directory", dir, &error))?;
        let store = LocalFileSystem::new_with_prefix(dir);
        let store = store.map_err(|error| Error::new(ErrorCode::Unavailable, error.to_string()))?;
        Ok(Self::new(store.with_fsync(true), Vec::new()))
    }

    /// The size of an object.
    pub(crate) fn size(&self, name: &str) -> Result<u64> {
        self.call("read", name, |store, path| async move { Ok(limited(0, store.head(&path)).await?.size) })
    }

    fn call<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        action: &str,
        name: &str,
        request: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Result<T> {
        let (sender, receiver) = mpsc::channel();
        // A conversion would escape characters in the name of a portable file.
        let request = request(self.store.clone(), Path::parse(name).unwrap_or_else(|_| name.into()));
        runtime()?.spawn(async move { drop(sender.send(request.await)) });
        receiver.recv().map_err(|_| ended())?.map_err(|error| {
            let cause = redacted(&error.to_string(), &self.secrets);
            let code = match error {
                StoreError::NotFound { .. } if action == "read" => return missing(name),
                StoreError::NotFound { .. } => ErrorCode::NotFound,
                StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. } => {
                    ErrorCode::Forbidden
                }
                _ => ErrorCode::Unavailable,
            };
            Error::new(code, format!("cannot {action} \"{name}\" in the backup store: {cause}"))
        })
    }

    fn write_parts(
        &self,
        name: &str,
        upload: &mut Option<Box<dyn MultipartUpload>>,
        parts: impl Iterator<Item = Result<Bytes>>,
    ) -> Result<()> {
        for part in parts {
            let part = part?;
            let (bytes, request) = (part.len() as u64, upload.as_mut().ok_or_else(ended)?);
            // A directory would write at once outside of the runtime, and without a limit on the time.
            let request = {
                let runtime = runtime()?;
                let _entered = runtime.enter();
                request.put_part(part.into())
            };
            self.call("write", name, |_, _| limited(bytes, request))?;
        }
        let mut upload = upload.take().ok_or_else(ended)?;
        self.call(
            "write",
            name,
            |_, _| async move { limited(PART_BYTES_MIN, upload.complete()).await.map(drop) },
        )
    }
}

/// A message of the library without the queries of URLs, without the body of a response except for its code, and without secrets.
pub(crate) fn redacted(message: &str, secrets: &[String]) -> String {
    let code = message.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<')).map(|(code, _)| code);
    let before_body = message.split(['<', '{']).next().unwrap_or_default();
    let words = before_body.split_whitespace().filter_map(|word| word.split('?').next());
    let text = words.chain(code).collect::<Vec<_>>().join(" ");
    let text = secrets.iter().fold(text, |text, secret| text.replace(secret, "[secret]"));
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}

impl Store for Objects {
    fn list(&self, dir: &str) -> Result<Vec<Object>> {
        self.call("list", dir, |store, path| async move {
            let (mut listing, mut objects) = (store.list(Some(&path)), Vec::new());
            while let Some(found) = limited(0, listing.try_next()).await? {
                objects.push(Object { name: found.location.into(), bytes: found.size });
            }
            Ok(objects)
        })
    }

    fn children(&self, dir: &str) -> Result<Vec<String>> {
        self.call("list", dir, |store, path| async move {
            let dirs = limited(0, store.list_with_delimiter(Some(&path))).await?.common_prefixes;
            Ok(dirs.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let bytes = range.end - range.start;
        self.call(
            "read",
            name,
            |store, path| async move { limited(bytes, store.get_range(&path, range)).await },
        )
    }

    fn write(
        &self,
        name: &str,
        expected_bytes: u64,
        blocks: &mut dyn Iterator<Item = Result<Bytes>>,
    ) -> Result<()> {
        // Some stores require that all parts except the last have the same size.
        let part_bytes = PART_BYTES_MIN.max(expected_bytes / PARTS) as usize;
        let (mut blocks, mut buffer) = (blocks.fuse(), BytesMut::new());
        let mut next_part = || {
            while buffer.len() < part_bytes
                && let Some(block) = blocks.next()
            {
                buffer.extend_from_slice(&block?);
            }
            Ok::<_, Error>(buffer.split_to(part_bytes.min(buffer.len())).freeze())
        };
        let first = next_part()?;
        if first.len() < part_bytes {
            return self.call("write", name, |store, path| async move {
                limited(first.len() as u64, store.put(&path, first.into())).await.map(drop)
            });
        }
        let begin = |store: Arc<dyn ObjectStore>, path: Path| async move {
            limited(0, store.put_multipart(&path)).await
        };
        let mut upload = Some(self.call("write", name, begin)?);
        let rest =
            std::iter::repeat_with(next_part).take_while(|part| !part.as_ref().is_ok_and(Bytes::is_empty));
        let written = self.write_parts(name, &mut upload, std::iter::once(Ok(first)).chain(rest));
        if let Some(mut upload) = upload {
            // The first error is the cause.
            let _ = self.call("abort", name, |_, _| async move { limited(0, upload.abort()).await });
        }
        written
    }

    fn delete(&self, name: &str) -> Result<()> {
        match self.call("delete", name, |store, path| async move { limited(0, store.delete(&path)).await }) {
            Err(error) if error.code() == ErrorCode::NotFound => Ok(()),
            deleted => deleted,
        }
    }
}
