//! The swap of the probabilistic types.

use synod_proto::primitive::v1::event::Event;

use super::swap::Whole;
use super::times::{Times, Translation};
use crate::engine::context::{Context, Outcome, View};
use crate::features::sketch;

pub(super) enum Sketch {
    Bloom,
    HyperLogLog,
    CountMin,
    TopK,
    TDigest,
}

impl Times for Sketch {
    /// Only the alarm has a time.
    fn translate(&self, _: &mut Translation) -> Outcome<()> {
        Ok(())
    }
}

impl Whole for Sketch {
    fn has_data(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(sketch::version(view)? != 0)
    }

    fn arrive(&self, context: &mut Context<'_>, _: u64) -> Outcome<()> {
        let changed = match self {
            Self::Bloom => Event::Bloom(Default::default()),
            Self::HyperLogLog => Event::Hyperloglog(Default::default()),
            Self::CountMin => Event::CountMin(Default::default()),
            Self::TopK => Event::TopK(Default::default()),
            Self::TDigest => Event::TDigest(Default::default()),
        };
        if self.has_data(&context.view())? { sketch::changed(context, false, changed) } else { Ok(()) }
    }
}
