//! A resolver that replaces how replicas are verified.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_types::Application;

use super::{Grant, Resolver, Topology};
use crate::connection::trust::Trust;
use crate::error::Result;

/// Returns the topologies of another resolver, but with the CA certificates that the program has configured.
#[derive(Debug)]
pub(crate) struct TrustOverride {
    resolver: Arc<dyn Resolver>,
    trust: Trust,
}

impl TrustOverride {
    pub(crate) const fn new(resolver: Arc<dyn Resolver>, trust: Trust) -> Self {
        Self { resolver, trust }
    }
}

impl Resolver for TrustOverride {
    fn watch(&self, namespace: &str, name: Option<&str>) -> BoxStream<'static, Result<Topology>> {
        let trust = self.trust.clone();
        let topologies = self.resolver.watch(namespace, name);
        topologies.map(move |topology| topology.map(|it| Topology { trust: trust.clone(), ..it })).boxed()
    }

    fn grant<'a>(
        &'a self,
        namespace: &'a str,
        name: &'a str,
        applications: &'a BTreeSet<Application>,
    ) -> BoxFuture<'a, Result<Option<Grant>>> {
        self.resolver.grant(namespace, name, applications)
    }
}
