//! `ttl`: the remaining time to live of a primitive, or of its keys.

use synod_proto::primitive::v1::ttl_response::Ttl;
use synod_proto::primitive::v1::{TtlRequest, TtlResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;
use crate::engine::state_machine::state_machine;
use crate::engine::{bounds, registry};

const KEYS_MAX: u64 = 1_000;

impl Execute for TtlRequest {
    type Response = TtlResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<TtlResponse> {
        bounds::number("keys", self.keys.len() as u64, 1, KEYS_MAX)?;
        let mut ttls = Vec::new();
        if let Some(kind) = registry::kind_of(view.store, view.primitive)? {
            for key in &self.keys {
                let deadline = match &self.of_key {
                    Some(of_key) => state_machine(kind).deadline_of_field(view, of_key, key)?,
                    None => state_machine(kind).deadline(view, key)?,
                };
                let left_ms =
                    deadline.map(|deadline| deadline.get().saturating_sub(view.environment.now.get()));
                ttls.extend(left_ms.map(|left_ms| Ttl { key: key.clone(), left_ms }));
            }
        }
        Ok(TtlResponse { ttls })
    }
}
