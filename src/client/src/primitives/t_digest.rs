//! The t-digest: estimates the distribution of numbers.

use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::t_digest::v1 as wire;

pub use super::sketch::Change;
use super::sketch::expires;
use super::versions::versioned;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

handle! {
    /// Estimates the distribution of numbers, for example latencies, most precisely for the lowest and highest ones.
    ///
    /// By default, the estimated rank of quantile q is typically wrong by less than 4% x q x (1 - q) of all values. The
    /// smallest and the largest value are exact. One call accepts at most 1,000 numbers, from -1e300 to 1e300.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let latencies = group.t_digest("latency-ms");
    /// latencies.add([1.5, 2.0, 70.0]).await?;
    /// if let Some(p99) = latencies.quantile(0.99).await? {
    ///     println!("99% of the requests took at most {p99} ms");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    TDigest, TDigest
}

/// Options of a t-digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// 20 to 500. Errors are inversely proportional to the compression, and the size is proportional to it.
    pub compression: u32,
}

impl Default for Options {
    /// A compression of 100.
    fn default() -> Self {
        Self { compression: 100 }
    }
}

/// The number and the range of the values.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Info {
    /// Number of values.
    pub count: u64,
    /// The smallest value, or `None` if there are no values.
    pub min: Option<f64>,
    /// The largest value, or `None` if there are no values.
    pub max: Option<f64>,
}

expires!(TDigest, TDigestExpire);

versioned!(TDigest, TDigestVersion);

impl TDigest {
    /// Creates the digest with these options. Without this call, it has the default options.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if an option is out of its range, or the digest has values
    /// and other options. See also [`Error`](crate::Error).
    pub async fn configure(&self, Options { compression }: Options) -> Result<()> {
        self.handle.configure(OfType::TDigest(wire::Options { compression })).await
    }

    /// Adds values.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if a value is not a number or out of the range. See also
    /// [`Error`](crate::Error).
    pub async fn add(&self, values: impl IntoIterator<Item = f64>) -> Result<()> {
        self.add_counted(values.into_iter().collect(), Vec::new()).await
    }

    /// Adds each value several times, for example from a histogram.
    ///
    /// # Errors
    /// As [`TDigest::add`].
    pub async fn add_repeated(&self, values: impl IntoIterator<Item = (f64, u64)>) -> Result<()> {
        let (values, counts) = values.into_iter().unzip();
        self.add_counted(values, counts).await
    }

    async fn add_counted(&self, values: Vec<f64>, counts: Vec<u64>) -> Result<()> {
        let add = Write::TDigestAdd(wire::AddRequest { primitive: None, values, counts });
        self.handle.write::<wire::AddResponse>(self.handle.name_partition(), add).await.map(drop)
    }

    /// Returns the value at a quantile: 0 is the smallest value, 0.5 the median and 1 the largest value. `None` if there are no
    /// values.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the quantile is not from 0 to 1. See also
    /// [`Error`](crate::Error).
    pub async fn quantile(&self, quantile: f64) -> Result<Option<f64>> {
        Ok(self.quantiles([quantile]).await?.pop())
    }

    /// Returns the values at several quantiles, as of the same moment. Empty if there are no values.
    ///
    /// # Errors
    /// As [`TDigest::quantile`].
    pub async fn quantiles(&self, quantiles: impl IntoIterator<Item = f64>) -> Result<Vec<f64>> {
        let quantiles = quantiles.into_iter().collect();
        let quantile = Read::TDigestQuantile(wire::QuantileRequest { primitive: None, quantiles });
        let response: Option<wire::QuantileResponse> =
            self.handle.read(self.handle.name_partition(), quantile).await?;
        Ok(response.unwrap_or_default().values)
    }

    /// Returns the estimated value at a position in ascending order, where 0 is the smallest value. `None` if there are not so
    /// many values.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn value_at(&self, rank: u64) -> Result<Option<f64>> {
        let values = Read::TDigestValues(wire::ValuesRequest { primitive: None, ranks: vec![rank] });
        let response: Option<wire::ValuesResponse> =
            self.handle.read(self.handle.name_partition(), values).await?;
        Ok(response.unwrap_or_default().values.pop())
    }

    /// Returns the estimated number of values that are at most `value`.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn rank(&self, value: f64) -> Result<u64> {
        Ok(self.rank_of(value).await?.unwrap_or_default().rank)
    }

    /// Returns the estimated share of the values that are at most `value`, from 0 to 1: the cumulative distribution
    /// function. It is 0.5 if all values are equal to `value`, and `None` if there are no values.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn cdf(&self, value: f64) -> Result<Option<f64>> {
        Ok(self.rank_of(value).await?.map(|rank| rank.share))
    }

    async fn rank_of(&self, value: f64) -> Result<Option<wire::Rank>> {
        let rank = Read::TDigestRank(wire::RankRequest { primitive: None, values: vec![value] });
        let response: Option<wire::RankResponse> =
            self.handle.read(self.handle.name_partition(), rank).await?;
        Ok(response.unwrap_or_default().ranks.pop())
    }

    /// Returns the mean of the values between two quantiles, or `None` if there are no values. 0 and 1 give the mean of all
    /// values.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) unless 0 <= `from` < `to` <= 1. See also [`Error`](crate::Error).
    pub async fn trimmed_mean(&self, from: f64, to: f64) -> Result<Option<f64>> {
        let request = wire::TrimmedMeanRequest { primitive: None, from_quantile: from, to_quantile: to };
        let response: Option<wire::TrimmedMeanResponse> =
            self.handle.read(self.handle.name_partition(), Read::TDigestTrimmedMean(request)).await?;
        Ok(response.unwrap_or_default().mean)
    }

    /// Returns the number of values, the smallest and the largest one. All of them are exact.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn info(&self) -> Result<Info> {
        let info = Read::TDigestInfo(wire::InfoRequest::default());
        let found: Option<wire::InfoResponse> = self.handle.read(self.handle.name_partition(), info).await?;
        let wire::InfoResponse { count, min, max, .. } = found.unwrap_or_default();
        Ok(Info { count, min, max })
    }

    /// Adds all values of another digest, which does not change and can be in another group.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn merge(&self, other: &Self) -> Result<()> {
        let export = Read::TDigestExport(wire::ExportRequest::default());
        let found: Option<wire::ExportResponse> =
            other.handle.read(other.handle.name_partition(), export).await?;
        let Some(digest) = found.and_then(|found| found.digest) else { return Ok(()) };
        let merge = Write::TDigestMerge(wire::MergeRequest { primitive: None, digest: Some(digest) });
        self.handle.write::<wire::MergeResponse>(self.handle.name_partition(), merge).await.map(drop)
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::TDigest(wire::Event { deleted }) => Some(Change::new(deleted)),
            _ => None,
        })
    }
}
