//! The t-digest: the estimated distribution of numbers. Its name determines the partition that stores it.
//!
//! Close values are stored as centroids: their mean and their number. A centroid around the quantile q has at most the share
//! 4 q (1 - q) / compression of all values, so the smallest and the largest value are exact. (Dunning and Ertl, Computing
//! extremely accurate quantiles using t-digests, 2019.)
//!
//! Written here, because centroids must be the same on every platform and in every version, which existing crates do not promise:
//! some use logarithms, whose last digits can differ.
//!
//! Floating-point numbers are equal on every replica:
//! - Only addition, subtraction, multiplication, division and comparisons are used. Sizes are compared as integers.
//! - Values are finite, and 0 has no sign.
//! - New values are combined after a fixed number of them, in a stable order. Queries use a copy.
//!
//! Records: `Header`, the compression and the new values; `Item`, the centroids of all others.

mod add;
mod centroids;
mod estimate;
mod export;
mod info;
mod merge;
mod quantile;
mod rank;
mod record;
mod trimmed_mean;
mod values;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use synod_proto::primitive::v1::command::Operation as Command;
use synod_proto::primitive::v1::event;
use synod_proto::primitive::v1::options::OfType as Options;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::t_digest::v1::Event;

use self::record::Header;
use crate::engine::apply::Apply as _;
use crate::engine::context::{Context, Outcome, View};
use crate::engine::query::Execute as _;
use crate::engine::state_machine::{StateMachine, encode, not_supported};
use crate::features::sketch;
use crate::records::keys::{Record, Timer};

fn emit(context: &mut Context<'_>, deleted: bool) -> Outcome<()> {
    sketch::changed(context, deleted, event::Event::TDigest(Event { deleted }))
}

/// The state machine.
pub(crate) struct TDigest;

impl StateMachine for TDigest {
    fn apply(&self, context: &mut Context<'_>, command: Command) -> Outcome<Bytes> {
        match command {
            Command::TDigestAdd(request) => encode(request.apply(context)),
            Command::TDigestMerge(request) => encode(request.apply(context)),
            Command::TDigestExpire(request) => encode(sketch::expire(context, self, &request)),
            _ => Err(not_supported()),
        }
    }

    fn query(&self, view: &View<'_>, query: &Query) -> Outcome<Bytes> {
        match query {
            Query::TDigestVersion(request) => crate::features::versions::query(view, self, request),
            Query::TDigestQuantile(request) => encode(request.execute(view)),
            Query::TDigestRank(request) => encode(request.execute(view)),
            Query::TDigestValues(request) => encode(request.execute(view)),
            Query::TDigestTrimmedMean(request) => encode(request.execute(view)),
            Query::TDigestInfo(request) => encode(request.execute(view)),
            Query::TDigestExport(request) => encode(request.execute(view)),
            _ => Err(not_supported()),
        }
    }

    fn configure(&self, context: &mut Context<'_>, _: Option<&Options>, options: &Options) -> Outcome<()> {
        let Options::TDigest(options) = options else { return Err(not_supported()) };
        let (found, new) = (Header::read(&context.view())?, Header::new(*options)?);
        let has_data = found.has_data(&context.view())?;
        sketch::configure(context, &new, has_data, found.compression == new.compression)
    }

    fn work_per_byte(&self) -> u64 {
        8
    }

    fn adds_data(&self, command: &Command) -> bool {
        !matches!(command, Command::TDigestExpire(_))
    }

    fn is_in_use(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(view.get(Record::Header, b"")?.is_some() || sketch::expires(view)?)
    }

    fn version(&self, view: &View<'_>, _: &str) -> Outcome<u64> {
        sketch::version(view)
    }

    fn renew_version(&self, context: &mut Context<'_>, _: &str) -> Outcome<()> {
        sketch::renew_version(context)
    }

    fn delete(&self, context: &mut Context<'_>) -> Outcome<()> {
        sketch::disarm(context)?;
        let had_data = Header::read(&context.view())?.has_data(&context.view())?;
        context.delete(Record::Header, b"")?;
        context.delete(Record::Item, b"")?;
        if had_data {
            emit(context, true)?;
        }
        Ok(())
    }
    fn timer_fired(&self, context: &mut Context<'_>, timer: Timer, _: Vec<u8>) -> Outcome<()> {
        sketch::timer_fired(context, self, timer)
    }
}
