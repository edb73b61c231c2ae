//! The service `Runtime`, with which the controllers of Atomix configure a sidecar.
//!
//! All primitives are in the group of the gateway, so stores and routes have no effect. The service responds as if they had.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use synod_proto::atomix_v4::v1::runtime_server::Runtime;
use synod_proto::atomix_v4::v1::*;
use tonic::{Request, Response, Status};

use super::{Answer, Gateway};

/// Maximum number of stores.
const STORES_MAX: usize = 1_000;

/// What controllers have configured.
#[derive(Default)]
pub(super) struct Stores(Mutex<Configured>);

#[derive(Default)]
struct Configured {
    has_routes: bool,
    /// Namespaces and names.
    stores: BTreeSet<(String, String)>,
}

fn key(id: Option<StoreId>) -> (String, String) {
    let StoreId { namespace, name } = id.unwrap_or_default();
    (namespace, name)
}

fn not_connected() -> Status {
    Status::not_found("the store is not connected")
}

#[synod_proto::service]
impl Runtime for Gateway {
    async fn program(&self, _: Request<ProgramRequest>) -> Answer<ProgramResponse> {
        if std::mem::replace(&mut self.stores.0.lock().has_routes, true) {
            return Err(Status::permission_denied("the routes are already set"));
        }
        tracing::info!(
            "ignored the routes of a controller of Atomix: all primitives are in the group of this gateway"
        );
        Ok(Response::new(ProgramResponse {}))
    }

    async fn connect(&self, request: Request<ConnectRequest>) -> Answer<ConnectResponse> {
        let mut configured = self.stores.0.lock();
        if configured.stores.len() >= STORES_MAX {
            return Err(Status::resource_exhausted("too many stores: disconnect some"));
        }
        if !configured.stores.insert(key(request.into_inner().store_id)) {
            return Err(Status::already_exists("the store is already connected"));
        }
        Ok(Response::new(ConnectResponse {}))
    }

    async fn configure(&self, request: Request<ConfigureRequest>) -> Answer<ConfigureResponse> {
        let is_connected = self.stores.0.lock().stores.contains(&key(request.into_inner().store_id));
        if is_connected { Ok(Response::new(ConfigureResponse {})) } else { Err(not_connected()) }
    }

    async fn disconnect(&self, request: Request<DisconnectRequest>) -> Answer<DisconnectResponse> {
        let was_connected = self.stores.0.lock().stores.remove(&key(request.into_inner().store_id));
        if was_connected { Ok(Response::new(DisconnectResponse {})) } else { Err(not_connected()) }
    }
}
