//! Reads of objects that might not exist.
//!
//! Only the API server can say that an object does not exist. For `Api::get_opt`, the status 404 of a proxy says so, too,
//! and the operator would then delete claims or replace members for no reason.

use std::fmt::Debug;

use kube::core::PartialObjectMeta;
use kube::core::response::reason::NOT_FOUND;
use kube::{Api, Error, Resource, Result};
use serde::de::DeserializeOwned;

pub(super) trait Find<K> {
    /// The object with this name, if it exists.
    async fn find(&self, name: &str) -> Result<Option<K>>;

    /// As [`Find::find`], with only the metadata.
    async fn find_metadata(&self, name: &str) -> Result<Option<PartialObjectMeta<K>>>;
}

impl<K: Resource + Clone + DeserializeOwned + Debug> Find<K> for Api<K> {
    async fn find(&self, name: &str) -> Result<Option<K>> {
        if_exists(self.get(name).await)
    }

    async fn find_metadata(&self, name: &str) -> Result<Option<PartialObjectMeta<K>>> {
        if_exists(self.get_metadata(name).await)
    }
}

fn if_exists<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(Error::Api(status)) if status.reason == NOT_FOUND => Ok(None),
        read => read.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{Request, Response};
    use k8s_openapi::api::apps::v1::StatefulSet;
    use kube::Client;
    use kube::client::Body;

    use super::*;

    /// An API that answers each request with the status 404 and this body.
    fn answering(body: &'static str) -> Api<StatefulSet> {
        let server = tower::service_fn(move |_: Request<Body>| async move {
            let response = Response::builder().status(404).body(Body::from(body.as_bytes().to_vec()));
            Ok::<_, Infallible>(response.unwrap())
        });
        Api::default_namespaced(Client::new(server, "default"))
    }

    #[tokio::test]
    async fn bug_only_the_api_server_says_that_an_object_does_not_exist() {
        let server =
            answering(r#"{"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}"#);
        assert_eq!(server.find("a").await.unwrap(), None);
        assert!(server.find_metadata("a").await.unwrap().is_none());
        for body in ["", "<h1>404 Not Found</h1>", r#"{"code": 404}"#] {
            let proxy = answering(body);
            proxy.find("a").await.unwrap_err();
            proxy.find_metadata("a").await.unwrap_err();
        }
    }
}
