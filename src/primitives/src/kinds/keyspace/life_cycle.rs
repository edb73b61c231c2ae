//! The states of a keyspace, and the requests that each accepts.
//!
//! | state | reads | writes | leases and history expire |
//! |---|---|---|---|
//! | unused, serving | yes | yes | yes |
//! | catching up, during a [move](super::moves) | no | no | no |
//! | frozen | yes | no | no |

use synod_proto::keyspace::v1::state_response::State;
use synod_proto::keyspace::v1::{FreezeRequest, FreezeResponse, StateRequest, StateResponse};
use synod_types::{ErrorCode, Feature, Reason};

use super::moves::{self, Move};
use super::record::Header;
use super::{age, long_write};
use crate::engine::apply::Apply;
use crate::engine::context::{Context, Failure, Outcome, View};
use crate::engine::query::Execute;
use crate::features::usage;
use crate::records::deadlines;
use crate::records::keys::Record;

impl Header {
    /// The header for a request that only reads.
    pub(super) fn readable(view: &View<'_>) -> Outcome<Self> {
        let header = Self::read(view)?;
        if header.contents == 0 && Move::read(view)?.is_some() {
            return Err(moves::in_progress());
        }
        Ok(header)
    }

    /// The header for a request that can write.
    pub(super) fn writable(view: &View<'_>) -> Outcome<Self> {
        let header = Self::readable(view)?;
        if header.is_frozen {
            return Err(Failure::because(
                Reason::KeyspaceFrozen,
                "to allow writes, run `synod keyspace unfreeze`",
            ));
        }
        Ok(header)
    }
}

impl Apply for FreezeRequest {
    type Response = FreezeResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<FreezeResponse> {
        let (mut header, now) = (Header::readable(&context.view())?, context.now());
        let response = FreezeResponse { revision: header.revision };
        if header.is_frozen == self.frozen {
            return Ok(response);
        }
        if header.contents == 0 {
            let message = "the keyspace was never written, so it cannot be frozen: check its name";
            return Err(Failure::rejected(ErrorCode::Conflict, message));
        }
        long_write::check_idle(&header)?;
        header.is_frozen = self.frozen;
        if self.frozen {
            deadlines::disarm(&mut context.within(header.contents))?;
            age::stop(context, &mut header)?;
        } else {
            header.leases_restarted_ms = now.get();
            deadlines::arm(&mut context.within(header.contents), now)?;
            age::start(context, &mut header)?;
        }
        header.write(context)?;
        Ok(response)
    }
}

impl Execute for StateRequest {
    type Response = StateResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<StateResponse> {
        let (header, found) = (Header::read(view)?, Move::read(view)?);
        let (state, header) = match &found {
            Some(found) => (State::CatchingUp, found.hidden_header()),
            None if header.contents == 0 => (State::Unused, header),
            None if header.is_frozen => (State::Frozen, header),
            None => (State::Serving, header),
        };
        Ok(StateResponse {
            state: state.into(),
            revision: header.revision,
            keys: usage::records(&view.within(header.contents), Record::Item),
            progress: found.map(|found| found.progress),
            moved_from: header.moved_from,
            limits: Some(view.limits().into()),
            used_bytes: view.store.bytes(),
            supports_moves: true,
            is_provisional: state == State::Unused && header.is_provisional,
            supports_provisional: view.environment.has(Feature::ProvisionalRevisions),
        })
    }
}
