//! A [`Store`] on the crate `object_store`. Its requests run on one thread, which all stores of the process share.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error as StoreError, MultipartUpload, ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use synod_types::{Error, ErrorCode, Result};
use tokio::runtime::{Builder, Handle};

use super::{IsLast, Object, Store, TRANSFERS_AT_ONCE, directory, ended, local_error, missing, spawn};

/// Minimum size of the parts of a large upload.
const PART_BYTES_MIN: u64 = 8 << 20;

/// Half of the number of parts that S3 allows.
const PARTS: u64 = 5_000;

/// The time for a request, in addition to that for its bytes.
const TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_PER_SECOND_MIN: u64 = 100_000;

/// How long a request of a base or a restore is repeated. Its signature and credentials must last for this time.
#[cfg(feature = "cloud")]
pub(super) const PATIENCE: Duration = Duration::from_secs(240);

const MESSAGE_CHARS_MAX: usize = 700;

/// A client, and the time for which it repeats a request.
#[derive(Clone)]
struct Client {
    store: Arc<dyn ObjectStore>,
    patience: Duration,
}

pub(crate) struct Objects {
    /// For work whose caller repeats it anyway, and reports the error meanwhile.
    hasty: Client,
    patient: Client,
    /// Whether reads become patient with the first response. A wrong address fails at once.
    is_reader: bool,
    has_responded: AtomicBool,
    directory: Option<PathBuf>,
    /// What no message can contain.
    secrets: Vec<String>,
    /// If the checksum of uploads is optional: the same objects without it, and whether uploads use those.
    without_checksums: Option<(Box<Self>, Arc<AtomicBool>)>,
}

fn runtime() -> Result<Handle> {
    static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);
    let mut started = RUNTIME.lock();
    if let Some(handle) = &*started {
        return Ok(handle.clone());
    }
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::new(ErrorCode::ResourceExhausted, error.to_string()))?;
    let handle = runtime.handle().clone();
    spawn("backup store", move || runtime.block_on(std::future::pending()))?;
    Ok(started.insert(handle).clone())
}

/// The time for one attempt of a request that transfers this many bytes.
pub(super) const fn time_for(bytes: u64) -> Duration {
    TIMEOUT.saturating_add(Duration::from_secs(bytes / BYTES_PER_SECOND_MIN))
}

impl Client {
    /// Limits the time of a request that transfers this many bytes.
    async fn limited<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let time = time_for(bytes) + self.patience;
        tokio::time::timeout(time, request).await.unwrap_or_else(|_| {
            let source = format!("no response within {} seconds", time.as_secs()).into();
            Err(StoreError::Generic { store: "timeout", source })
        })
    }
}

impl Objects {
    pub(crate) fn new(store: impl ObjectStore, secrets: Vec<String>) -> Self {
        let hasty = Client { store: Arc::new(store), patience: Duration::ZERO };
        let (patient, has_responded) = (hasty.clone(), AtomicBool::new(false));
        Self {
            hasty,
            patient,
            is_reader: false,
            has_responded,
            directory: None,
            secrets,
            without_checksums: None,
        }
    }

    /// Adds a client for the same objects that repeats requests for [`PATIENCE`].
    #[cfg(feature = "cloud")]
    pub(super) fn with_patient(self, store: impl ObjectStore, is_reader: bool) -> Self {
        Self { patient: Client { store: Arc::new(store), patience: PATIENCE }, is_reader, ..self }
    }

    /// Uploads through `other` while `omission` is set.
    #[cfg(feature = "cloud")]
    pub(super) fn or_without_checksums(self, other: Self, omission: Arc<AtomicBool>) -> Self {
        Self { without_checksums: Some((Box::new(other), omission)), ..self }
    }

    /// Sends the first request of an upload, and repeats it if its rejection has changed the use of checksums. Also returns the
    /// client for the other requests.
    fn begin_upload<T>(
        &self,
        is_patient: bool,
        request: impl Fn(&Client) -> Result<T>,
    ) -> Result<(T, Client)> {
        let attempt = |objects: &Self| {
            let client = if is_patient { &objects.patient } else { &objects.hasty };
            request(client).map(|response| (response, client.clone()))
        };
        let Some((plain, omission)) = &self.without_checksums else { return attempt(self) };
        let omits = omission.load(Ordering::Relaxed);
        let (first, second, form) =
            if omits { (&**plain, self, "with") } else { (self, &**plain, "without") };
        match attempt(first) {
            Err(rejection) if omission.load(Ordering::Relaxed) != omits => attempt(second).map_err(|error| {
                let message = format!("{}; {form} a checksum: {}", rejection.message(), error.message());
                Error::new(error.code(), message)
            }),
            result => result,
        }
    }

    fn for_reads(&self) -> &Client {
        if self.is_reader && self.has_responded.load(Ordering::Relaxed) { &self.patient } else { &self.hasty }
    }

    pub(crate) fn in_directory(dir: &std::path::Path) -> Result<Self> {
        std::fs::read_dir(dir).map_err(|error| local_error("read the backup directory", dir, &error))?;
        let store = LocalFileSystem::new_with_prefix(dir);
        let store = store.map_err(|error| Error::new(ErrorCode::Unavailable, error.to_string()))?;
        Ok(Self { directory: Some(dir.to_owned()), ..Self::new(store.with_fsync(true), Vec::new()) })
    }

    /// The size of an object.
    pub(crate) fn size(&self, name: &str) -> Result<u64> {
        self.size_with(self.for_reads(), name)
    }

    fn size_with(&self, client: &Client, name: &str) -> Result<u64> {
        self.call(client, "read", name, |it, path| async move {
            Ok(it.limited(0, it.store.head(&path)).await?.size)
        })
    }

    fn call<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        client: &Client,
        action: &str,
        name: &str,
        request: impl FnOnce(Client, Path) -> F,
    ) -> Result<T> {
        let (sender, receiver) = mpsc::channel();
        // A conversion would escape characters in the name of a portable file.
        let request = request(client.clone(), Path::parse(name).unwrap_or_else(|_| name.into()));
        runtime()?.spawn(async move { drop(sender.send(request.await)) });
        let result = receiver.recv().map_err(|_| ended())?;
        self.has_responded.fetch_or(result.is_ok(), Ordering::Relaxed);
        result.map_err(|error| {
            let cause = redacted(&error.to_string(), &self.secrets);
            let code = match error {
                // After an error that is not retryable, a restore would continue without the objects of this listing.
                _ if action == "list" => ErrorCode::Unavailable,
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
        client: &Client,
        name: &str,
        upload: &mut Option<Box<dyn MultipartUpload>>,
        mut parts: impl Iterator<Item = Result<Bytes>>,
    ) -> Result<()> {
        loop {
            let batch: Vec<_> = parts.by_ref().take(TRANSFERS_AT_ONCE).collect::<Result<_>>()?;
            if batch.is_empty() {
                break;
            }
            let bytes = batch.iter().map(|part| part.len() as u64).sum();
            // A directory would write at once outside of the runtime, and without a limit on the time.
            let requests = {
                let (runtime, upload) = (runtime()?, upload.as_mut().ok_or_else(ended)?);
                let _entered = runtime.enter();
                try_join_all(batch.into_iter().map(|part| upload.put_part(part.into())))
            };
            self.call(client, "write", name, |it, _| async move { it.limited(bytes, requests).await })?;
        }
        let mut upload = upload.take().ok_or_else(ended)?;
        self.call(client, "write", name, |it, _| async move {
            it.limited(PART_BYTES_MIN, upload.complete()).await.map(drop)
        })
    }
}

/// A message of the library without the queries of URLs, without the body of a response except for its code and its explanation, and
/// without secrets.
pub(crate) fn redacted(message: &str, secrets: &[String]) -> String {
    let element = |start: &str| Some(message.split_once(start)?.1.split_once('<')?.0);
    let member = |name: &str| message.split_once(name)?.1.split('"').nth(1);
    let explanation =
        element("<Message>").or_else(|| member("\"error_description\"")).or_else(|| member("\"message\""));
    let before_body = message.split(['<', '{']).next().unwrap_or_default();
    let words = [before_body].into_iter().chain(element("<Code>")).chain(explanation);
    let words = words.flat_map(str::split_whitespace).filter_map(|word| word.split('?').next());
    let text = words.collect::<Vec<_>>().join(" ");
    let text = secrets.iter().fold(text, |text, secret| text.replace(secret, "[secret]"));
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}

impl Store for Objects {
    fn list(&self, dir: &str) -> Result<Vec<Object>> {
        self.list_after(dir, "", Arc::new(|_| false))
    }

    fn list_after(&self, dir: &str, after: &str, is_last: IsLast) -> Result<Vec<Object>> {
        let (after, is_ordered) = ((!after.is_empty()).then(|| Path::from(after)), self.directory.is_none());
        self.call(self.for_reads(), "list", dir, |it, path| async move {
            let mut listing = match &after {
                Some(after) => it.store.list_with_offset(Some(&path), after),
                None => it.store.list(Some(&path)),
            };
            let mut objects = Vec::new();
            while !(is_ordered && objects.last().is_some_and(&*is_last))
                && let Some(found) = it.limited(0, listing.try_next()).await?
            {
                objects.push(Object { name: found.location.into(), bytes: found.size });
            }
            Ok(objects)
        })
    }

    fn children(&self, dir: &str) -> Result<Vec<String>> {
        self.call(self.for_reads(), "list", dir, |it, path| async move {
            let dirs = it.limited(0, it.store.list_with_delimiter(Some(&path))).await?.common_prefixes;
            Ok(dirs.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        let start = range.start;
        let read = self.call(self.for_reads(), "read", name, |it, path| async move {
            it.limited(range.end - range.start, it.store.get_range(&path, range)).await
        });
        // Stores reject a range after the end. The object is then truncated, which is no outage.
        let is_after_end = || self.size_with(&self.hasty, name).is_ok_and(|bytes| bytes <= start);
        read.or_else(
            |error| if error.is_retryable() && is_after_end() { Ok(Bytes::new()) } else { Err(error) },
        )
    }

    fn write(
        &self,
        name: &str,
        expected_bytes: u64,
        blocks: &mut dyn Iterator<Item = Result<Bytes>>,
    ) -> Result<()> {
        if let (Some(root), Some((id, rest))) = (&self.directory, name.split_once('/')) {
            directory::make_private(&root.join(id), rest.starts_with(crate::format::owner::DIR))?;
        }
        let is_patient = expected_bytes > 0;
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
            let put = |it: Client, path: Path| {
                let whole = first.clone();
                async move { it.limited(whole.len() as u64, it.store.put(&path, whole.into())).await }
            };
            return self.begin_upload(is_patient, |client| self.call(client, "write", name, put)).map(drop);
        }
        let begin =
            |it: Client, path: Path| async move { it.limited(0, it.store.put_multipart(&path)).await };
        let (upload, client) =
            self.begin_upload(is_patient, |client| self.call(client, "write", name, begin))?;
        let mut upload = Some(upload);
        let rest =
            std::iter::repeat_with(next_part).take_while(|part| !part.as_ref().is_ok_and(Bytes::is_empty));
        let written = self.write_parts(&client, name, &mut upload, std::iter::once(Ok(first)).chain(rest));
        if let Some(mut upload) = upload {
            // The first error is the cause.
            let _ = self
                .call(&self.hasty, "abort", name, |it, _| async move { it.limited(0, upload.abort()).await });
        }
        written
    }

    fn delete(&self, name: &str) -> Result<()> {
        let delete = |it: Client, path: Path| async move { it.limited(0, it.store.delete(&path)).await };
        match self.call(&self.hasty, "delete", name, delete) {
            Err(error) if error.code() == ErrorCode::NotFound => Ok(()),
            deleted => deleted,
        }
    }

    fn delete_unfinished(&self, dir: &str, age: Duration) -> Result<()> {
        self.directory.as_ref().map_or(Ok(()), |root| directory::delete_unfinished(&root.join(dir), age))
    }
}
