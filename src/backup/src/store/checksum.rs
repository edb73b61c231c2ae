//! Learns whether an S3 server accepts uploads with a checksum.
//!
//! Some servers reject the checksum, and a bucket with Object Lock rejects uploads without it. Their error codes differ, so each
//! rejected upload selects the other form for the next one, until the server has accepted a checksum. After that, a rejection can
//! mean that the upload was damaged. The signature covers the content in both forms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpService};
use parking_lot::Mutex;

use super::http::Http;
use crate::location::CloudAddress;

const BAD_REQUEST: u16 = 400;
const NOT_IMPLEMENTED: u16 = 501;

/// What the process has learned about a server.
#[derive(Debug, Default)]
pub(super) struct Support {
    /// Whether uploads omit the checksum.
    pub(super) omission: Arc<AtomicBool>,
    /// Whether the server has stored an upload in one piece with a checksum.
    is_proven: AtomicBool,
}

/// The process keeps this for each address, because a writer opens its store again after an error.
pub(super) fn support(address: &CloudAddress) -> Arc<Support> {
    static ALL: Mutex<BTreeMap<CloudAddress, Arc<Support>>> = Mutex::new(BTreeMap::new());
    ALL.lock().entry(address.clone()).or_default().clone()
}

/// An HTTP client for one form of uploads, which notes their rejection.
#[derive(Debug)]
pub(super) struct Observer {
    pub(super) http: Http,
    pub(super) has_checksum: bool,
    pub(super) support: Arc<Support>,
}

#[async_trait::async_trait]
impl HttpService for Observer {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // A request for credentials has no such header.
        let is_upload = matches!(request.method().as_str(), "PUT" | "POST")
            && request.headers().contains_key("x-amz-content-sha256");
        let is_multipart = request.uri().query().is_some_and(|query| query.contains("upload"));
        let mut response = self.http.call(request).await?;
        let status = response.status();
        let Support { omission, is_proven } = &*self.support;
        if is_upload && !is_multipart && self.has_checksum && status.is_success() {
            is_proven.store(true, Ordering::Relaxed);
        }
        if is_upload && matches!(status.as_u16(), BAD_REQUEST | NOT_IMPLEMENTED) {
            // A server can support checksums only for uploads in one piece.
            let checksum = !self.has_checksum || (is_proven.load(Ordering::Relaxed) && !is_multipart);
            if omission.swap(!checksum, Ordering::Relaxed) == checksum {
                tracing::warn!(%status, checksum, "the backup store rejected an upload, changing the use of checksums");
            }
            // After a server error, the library would repeat the same request for minutes.
            *response.status_mut() = BAD_REQUEST.try_into().unwrap_or(status);
        }
        Ok(response)
    }
}
