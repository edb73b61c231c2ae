//! Tests of the t-digest.

use prost::Message as _;
use synod_effort::by_effort;
use synod_proto::primitive::v1::command::Operation;
use synod_proto::primitive::v1::query::Operation as Query;
use synod_proto::t_digest::v1 as wire;
use synod_types::{ErrorCode, PrimitiveId, PrimitiveKind};

use crate::features::sketch::Numbers;
use crate::testing::Machine;

struct TDigest {
    machine: Machine,
    id: PrimitiveId,
}

impl TDigest {
    fn new() -> Self {
        let mut machine = Machine::new();
        let id = machine.create(PrimitiveKind::TDigest, "t");
        Self { machine, id }
    }

    fn of(values: &[f64]) -> Self {
        let mut new = Self::new();
        for some in values.chunks(100) {
            new.add(some).unwrap();
        }
        new
    }

    fn add(&mut self, values: &[f64]) -> Result<(), ErrorCode> {
        self.add_counted(values, &[])
    }

    fn add_counted(&mut self, values: &[f64], counts: &[u64]) -> Result<(), ErrorCode> {
        let add = wire::AddRequest { primitive: None, values: values.to_vec(), counts: counts.to_vec() };
        self.machine.apply::<wire::AddResponse>(self.id, Operation::TDigestAdd(add)).map(drop)
    }

    fn merge(&mut self, digest: wire::Digest) -> Result<(), ErrorCode> {
        let merge = wire::MergeRequest { primitive: None, digest: Some(digest) };
        self.machine.apply::<wire::MergeResponse>(self.id, Operation::TDigestMerge(merge)).map(drop)
    }

    fn quantiles(&mut self, quantiles: &[f64]) -> Vec<f64> {
        let request = wire::QuantileRequest { primitive: None, quantiles: quantiles.to_vec() };
        let response: wire::QuantileResponse =
            self.machine.query(self.id, Query::TDigestQuantile(request)).unwrap();
        response.values
    }

    /// The ranks of values, and their shares.
    fn ranks(&mut self, values: &[f64]) -> Vec<(u64, f64)> {
        let request = wire::RankRequest { primitive: None, values: values.to_vec() };
        let response: wire::RankResponse = self.machine.query(self.id, Query::TDigestRank(request)).unwrap();
        response.ranks.into_iter().map(|rank| (rank.rank, rank.share)).collect()
    }

    fn trimmed_mean(&mut self, from_quantile: f64, to_quantile: f64) -> Result<Option<f64>, ErrorCode> {
        let request = wire::TrimmedMeanRequest { primitive: None, from_quantile, to_quantile };
        let response: Result<wire::TrimmedMeanResponse, _> =
            self.machine.query(self.id, Query::TDigestTrimmedMean(request));
        response.map(|response| response.mean)
    }

    fn info(&mut self) -> wire::InfoResponse {
        self.machine.query(self.id, Query::TDigestInfo(wire::InfoRequest::default())).unwrap()
    }

    fn export(&mut self) -> wire::Digest {
        let export = Query::TDigestExport(wire::ExportRequest::default());
        self.machine.query::<wire::ExportResponse>(self.id, export).unwrap().digest.unwrap()
    }
}

fn uniform(count: usize) -> Vec<f64> {
    let mut random = Numbers::seeded(3);
    (0..count).map(|_| (random.below(1 << 53) as f64 + 0.5) / (1_u64 << 53) as f64).collect()
}

fn normal(count: usize) -> Vec<f64> {
    let pairs = uniform(2 * count);
    let pairs = pairs.as_chunks::<2>().0.iter();
    pairs.map(|[one, other]| (-2.0 * one.ln()).sqrt() * (std::f64::consts::TAU * other).cos()).collect()
}

/// Compares quantiles and ranks with the exact ones.
fn assert_accurate(name: &str, digest: &mut TDigest, mut values: Vec<f64>) {
    values.sort_by(f64::total_cmp);
    let count = values.len() as f64;
    let quantiles = [0.0, 0.0001, 0.001, 0.01, 0.1, 0.25, 0.5, 0.75, 0.9, 0.99, 0.999, 0.9999, 1.0];
    let found = digest.quantiles(&quantiles);
    assert_eq!((found[0], found[12]), (values[0], values[values.len() - 1]), "{name}: smallest and largest");
    let ranks = digest.ranks(&found);
    for ((quantile, value), (rank, _)) in quantiles.into_iter().zip(found).zip(ranks) {
        let exact = values.partition_point(|other| *other <= value) as f64;
        let max = count * 4.0 * quantile * (1.0 - quantile) / 100.0 + 1.0;
        assert!((exact - quantile * count).abs() <= max, "{name}: quantile {quantile} has rank {exact}");
        assert!((exact - rank as f64).abs() <= max, "{name}: rank {rank} instead of {exact}");
    }
    let info = digest.info();
    assert_eq!(
        (info.count, info.min, info.max),
        (values.len() as u64, Some(values[0]), values.last().copied())
    );
    assert!(digest.export().encoded_len() < 16 << 10, "{name}: {} bytes", digest.export().encoded_len());
}

#[test]
fn estimates_are_accurate_for_all_distributions_and_orders() {
    let count = by_effort(20_000, 100_000);
    let normal = normal(count);
    let mut sorted = normal.clone();
    sorted.sort_by(f64::total_cmp);
    let reversed = sorted.iter().rev().copied().collect();
    for (name, values) in [
        ("uniform", uniform(count)),
        ("lognormal", normal.iter().map(|value| (3.0 * value).exp()).collect()),
        ("normal", normal),
        ("sorted", sorted),
        ("reversed", reversed),
    ] {
        assert_accurate(name, &mut TDigest::of(&values), values);
    }
}

#[test]
fn merge_of_many_digests_is_accurate() {
    let (values, mut merged) = (normal(100_000), TDigest::new());
    for part in values.chunks(1_000) {
        merged.merge(TDigest::of(part).export()).unwrap();
    }
    assert_accurate("merged", &mut merged, values);
}

#[test]
fn few_values_are_exact() {
    let mut digest = TDigest::new();
    assert_eq!((digest.quantiles(&[0.5]), digest.ranks(&[1.0])), (vec![], vec![]));
    assert_eq!((digest.trimmed_mean(0.0, 1.0), digest.info().min), (Ok(None), None));
    digest.add(&[2.0]).unwrap();
    assert_eq!(digest.ranks(&[1.0, 2.0, 3.0]), [(0, 0.0), (1, 0.5), (1, 1.0)]);
    assert_eq!(digest.quantiles(&[0.0, 0.5, 1.0]), [2.0; 3]);
    digest.add(&[4.0, 1.0, 3.0]).unwrap();
    assert_eq!(digest.quantiles(&[1.0, 0.5, 0.0]), [4.0, 2.5, 1.0]);
    let ranks: Vec<_> = digest.ranks(&[0.9, 1.0, 2.0, 2.5, 4.0]).into_iter().map(|(rank, _)| rank).collect();
    assert_eq!(ranks, [0, 1, 2, 2, 4]);
    assert_eq!(digest.trimmed_mean(0.25, 0.75), Ok(Some(2.5)));
    assert_eq!(digest.trimmed_mean(0.0, 0.5), Ok(Some(1.5)));
    assert_eq!(digest.trimmed_mean(0.5, 0.5), Err(ErrorCode::Invalid));
}

#[test]
fn values_are_found_by_rank() {
    let mut digest = TDigest::new();
    let values = |ranks: &[u64], digest: &mut TDigest| {
        let request = wire::ValuesRequest { primitive: None, ranks: ranks.to_vec() };
        let found: wire::ValuesResponse =
            digest.machine.query(digest.id, Query::TDigestValues(request)).unwrap();
        found.values
    };
    assert!(values(&[0], &mut digest).is_empty());
    digest.add(&[4.0, 1.0, 3.0, 2.0]).unwrap();
    assert_eq!(values(&[3, 0, 1, 2, 4], &mut digest), [4.0, 1.0, 2.0, 3.0]);
    let mut digest = TDigest::of(&uniform(10_000));
    let [median] = values(&[5_000], &mut digest)[..] else { panic!("no value") };
    assert!((0.49..0.51).contains(&median), "{median}");
}

#[test]
fn values_are_added_with_counts() {
    let mut digest = TDigest::new();
    digest.add_counted(&[3.0, 1.0, 2.0, 9.0], &[10, 1, 2, 0]).unwrap();
    let info = digest.info();
    assert_eq!((info.count, info.min, info.max), (13, Some(1.0), Some(3.0)));
    assert_eq!((digest.quantiles(&[0.5]), digest.ranks(&[2.0])[0].0), (vec![3.0], 3));
    assert!((digest.trimmed_mean(0.0, 1.0).unwrap().unwrap() - 35.0 / 13.0).abs() < 1e-12);
    let copy = digest.export();
    digest.merge(copy).unwrap();
    assert_eq!(digest.info().count, 26);
    assert_eq!(digest.add_counted(&[1.0], &[1, 2]), Err(ErrorCode::Invalid));
    assert_eq!(digest.add_counted(&[1.0, 1.0], &[1 << 53, 1]), Err(ErrorCode::Invalid));
    assert_eq!(digest.add_counted(&[1.0, 1.0], &[u64::MAX, 1]), Err(ErrorCode::Invalid));
}

/// Other bits would mean that replicas on different platforms disagree: this test never changes.
#[test]
fn digest_has_the_same_bits_on_every_platform() {
    let digest = TDigest::of(&uniform(10_000)).export();
    let bits = digest.means.iter().map(|mean| mean.to_bits()).chain(digest.weights);
    let hash = bits.fold(0, |hash: u64, bits| hash.rotate_left(5).wrapping_add(Numbers::seeded(bits).draw()));
    assert_eq!(hash, 0x0768_186c_2b63_b3d3);
}

#[test]
fn queries_change_nothing() {
    let mut digest = TDigest::of(&uniform(1_000));
    let hash = digest.machine.hash();
    digest.quantiles(&[0.5]);
    digest.export();
    assert_eq!(digest.machine.hash(), hash);
}

#[test]
fn values_that_are_not_finite_or_too_large_are_rejected() {
    let mut digest = TDigest::new();
    for value in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1.1e300] {
        assert_eq!(digest.add(&[1.0, value]), Err(ErrorCode::Invalid), "{value}");
    }
    digest.add(&[1e300, -1e300, -0.0, 0.0]).unwrap();
    assert!(digest.trimmed_mean(0.0, 1.0).unwrap().unwrap().abs() < 1e290);
    let ranks: Vec<_> = digest.ranks(&[-0.0, 5e299]).into_iter().map(|(rank, _)| rank).collect();
    assert_eq!(ranks, [3, 3]);
    assert!(digest.export().means.iter().all(|mean| mean.to_bits() != (-0.0_f64).to_bits()));
}

#[test]
fn full_digest_can_be_read() {
    for count in [1_u64 << 53, (1 << 53) - 256] {
        let mut digest = TDigest::new();
        let _ = digest.merge(wire::Digest { means: vec![0.0, 1.0, 2.0], weights: vec![1, count - 2, 1] });
        for _ in 0..300 {
            let _ = digest.add(&[1.0]);
        }
        assert!(digest.quantiles(&[0.5])[0] >= 0.0);
    }
}

#[test]
fn merge_rejects_invalid_digest() {
    let mut digest = TDigest::new();
    let of =
        |means: &[f64], weights: &[u64]| wire::Digest { means: means.to_vec(), weights: weights.to_vec() };
    for invalid in [
        of(&[1.0], &[]),
        of(&[1.0, 0.0], &[1, 1]),
        of(&[1.0, f64::NAN], &[1, 1]),
        of(&[1.0, 2.0], &[1, 2]),
        of(&[1.0, 2.0, 3.0], &[1, 0, 1]),
        of(&[1.0, 2.0, 3.0], &[1, u64::MAX, 1]),
        of(&[1.0; 20_001], &[1; 20_001]),
    ] {
        assert_eq!(digest.merge(invalid), Err(ErrorCode::Invalid));
    }
    digest.merge(of(&[], &[])).unwrap();
    let largest = of(&[1.0, 2.0, 3.0], &[1, (1 << 53) - 258, 1]);
    digest.merge(largest.clone()).unwrap();
    assert_eq!(digest.merge(largest), Err(ErrorCode::ResourceExhausted));
}
