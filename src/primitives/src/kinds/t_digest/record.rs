//! The stored digest.

use synod_proto::t_digest::v1::{Digest, Options};

use super::centroids::{self, COUNT_MAX, Centroid};
use crate::engine::context::{Context, Outcome, View};
use crate::features::sketch::option;
use crate::records::keys::Record;

/// How many new values are kept before they are combined with the centroids. All replicas must use the same number.
const NEW_MAX: usize = 256;

/// Maximum number of values in the centroids, so that new ones always have space.
const COMBINED_MAX: u64 = COUNT_MAX - NEW_MAX as u64;

/// The options and the new values. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Header {
    #[prost(uint32, tag = "1")]
    pub(super) compression: u32,
    /// Values that are not in the centroids yet, in the order in which they were added.
    #[prost(double, repeated, tag = "2")]
    new: Vec<f64>,
}

impl Header {
    /// An empty digest.
    pub(super) fn new(Options { compression }: Options) -> Outcome<Self> {
        let compression = option("compression", compression.into(), 100, (20, 500))?;
        Ok(Self { compression: u32::try_from(compression).unwrap_or(u32::MAX), new: Vec::new() })
    }

    pub(super) fn read(view: &View<'_>) -> Outcome<Self> {
        let found = view.read(Record::Header, b"", "t-digest")?;
        found.map_or_else(|| Self::new(Options::default()), Ok)
    }

    pub(super) fn has_data(&self, view: &View<'_>) -> Outcome<bool> {
        Ok(!self.new.is_empty() || view.get(Record::Item, b"")?.is_some())
    }

    /// All values as centroids, with those of another digest.
    fn centroids(&self, view: &View<'_>, others: Vec<Centroid>, count_max: u64) -> Outcome<Vec<Centroid>> {
        let stored: Digest = view.read(Record::Item, b"", "t-digest")?.unwrap_or_default();
        let mut all = centroids::decode(&stored);
        all.extend(self.new.iter().map(|value| Centroid { mean: *value, weight: 1 }));
        all.extend(others);
        centroids::combine(all, self.compression, count_max)
    }

    /// Adds values. They must be valid.
    pub(super) fn add(mut self, context: &mut Context<'_>, values: &[f64]) -> Outcome<()> {
        // Adding 0 removes the sign of 0.
        self.new.extend(values.iter().map(|value| value + 0.0));
        if self.new.len() > NEW_MAX {
            return self.merge(context, Vec::new());
        }
        Ok(context.write(Record::Header, b"", &self)?)
    }

    /// Adds the centroids of another digest. They must be valid.
    pub(super) fn merge(mut self, context: &mut Context<'_>, others: Vec<Centroid>) -> Outcome<()> {
        let all = self.centroids(&context.view(), others, COMBINED_MAX)?;
        self.new.clear();
        context.write(Record::Item, b"", &centroids::encode(&all))?;
        Ok(context.write(Record::Header, b"", &self)?)
    }
}

/// All values as centroids, for queries.
pub(super) fn read(view: &View<'_>) -> Outcome<Vec<Centroid>> {
    Header::read(view)?.centroids(view, Vec::new(), COUNT_MAX)
}
