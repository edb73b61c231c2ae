//! The accounts of all replicas of a node, as they were published last, and their metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use synod_proto::admin::v1::{Account, TopResponse};

use super::Tables;
use super::sizes::Sizes;
use super::table::{Counts, Table};
use crate::telemetry::metrics::number;

/// How many applications and queues of a replica have series.
pub(super) const APPLICATIONS_MAX: usize = 32;
const QUEUES_MAX: usize = 100;

/// How many of the busiest and of the largest accounts a node returns.
const TOP_MAX: usize = 200;

/// A group and a partition.
pub(super) type Key = (String, u32);

/// The accounts of one replica at one moment.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) tables: Tables,
    /// The time that the rates cover.
    pub(super) span: Duration,
    pub(super) sizes: Arc<Sizes>,
}

/// Readers never wait for a replica, so they also get an answer during an overload.
#[derive(Debug, Default)]
pub(crate) struct Ledger(pub(super) Mutex<BTreeMap<Key, Arc<Report>>>);

impl Ledger {
    /// The accounts of a group, of the partitions and applications that a caller can see.
    pub(crate) fn top(
        &self,
        group: &str,
        has_partition: impl Fn(u32) -> bool,
        has_application: impl Fn(&str) -> bool,
    ) -> TopResponse {
        let reports = self.0.lock().clone();
        let reports =
            reports.into_iter().filter(|((of, partition), _)| of == group && has_partition(*partition));
        let parts = reports.map(|(_, report)| {
            let list = |table: &Table, sizes: &[Account]| {
                let all = table.rows().filter_map(|row| row.rates(report.span)).chain(sizes.iter().cloned());
                all.filter(|it| has_application(&it.application)).collect()
            };
            TopResponse {
                applications: list(&report.tables.applications, &report.sizes.applications),
                primitives: list(&report.tables.primitives, &report.sizes.primitives),
                clients: list(&report.tables.clients, &[]),
                nodes: Vec::new(),
            }
        });
        TopResponse::sum(parts, TOP_MAX)
    }

    /// Adds one series of each metric, for the reference.
    pub(in crate::telemetry) fn show_examples(&self) {
        let sizes = Sizes::of([Default::default()].into_iter());
        let mut report = Report { sizes: Arc::new(sizes), ..Report::default() };
        report.tables.applications.row(0, 0, Account::default);
        report.tables.jobs.row(0, 0, Account::default);
        self.0.lock().insert(Key::default(), Arc::new(report));
    }
}

/// The labels of a series in addition to those of its replica, and its value.
type Series<M> = (Vec<(&'static str, String)>, M);

fn application(account: &Account) -> Vec<(&'static str, String)> {
    vec![("application", account.application.clone())]
}

fn of_applications<M>(report: &Report, value: fn(&Counts) -> M) -> Vec<Series<M>> {
    let rows = report.tables.applications.first(APPLICATIONS_MAX);
    rows.into_iter().map(|row| (application(&row.name), value(&row.total))).collect()
}

struct Page<'a> {
    encoder: DescriptorEncoder<'a>,
    reports: BTreeMap<Key, Arc<Report>>,
}

impl Page<'_> {
    fn add<M: EncodeMetric>(
        &mut self,
        (name, kind): (&str, MetricType),
        help: &str,
        series: impl Fn(&Report) -> Vec<Series<M>>,
    ) -> fmt::Result {
        let mut family = self.encoder.encode_descriptor(name, help, None, kind)?;
        for ((group, partition), report) in &self.reports {
            for (own, metric) in series(report) {
                let labels =
                    [vec![("group", group.clone()), ("partition", partition.to_string())], own].concat();
                metric.encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

impl Collector for Ledger {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        use MetricType::{Counter, Gauge};
        let mut page = Page { encoder, reports: self.0.lock().clone() };
        let help = "Requests for the primitives of an application.";
        page.add(("application_requests", Counter), help, |report| {
            of_applications(report, |it| ConstCounter::new(it.requests))
        })?;
        let help = "Total size of the requests of an application.";
        page.add(("application_request_bytes", Counter), help, |report| {
            of_applications(report, |it| ConstCounter::new(it.bytes))
        })?;
        let help = "Requests of an application that the replica has rejected with RESOURCE_EXHAUSTED.";
        page.add(("application_rejections", Counter), help, |report| {
            of_applications(report, |it| ConstCounter::new(it.rejections))
        })?;
        let help =
            "Total time from the arrival of the requests of an application at the replica to their replies.";
        page.add(("application_waiting_seconds", Counter), help, |report| {
            of_applications(report, |it| ConstCounter::new(it.waited_us as f64 / 1e6))
        })?;
        let help = "On the leader: size of the primitives of an application, in memory and on disk.";
        page.add(("application_stored_bytes", Gauge), help, |report| {
            let largest = report.sizes.applications.iter().take(APPLICATIONS_MAX);
            largest.map(|it| (application(it), ConstGauge::new(number(it.stored_bytes)))).collect()
        })?;
        let help = "Messages of a queue that workers have acknowledged to this replica.";
        page.add(("finished_jobs", Counter), help, |report| {
            let queues = report.tables.jobs.first(QUEUES_MAX).into_iter();
            let labels = |it: &Account| [application(it), vec![("name", it.name.clone())]].concat();
            queues.map(|row| (labels(&row.name), ConstCounter::new(row.total.requests))).collect()
        })
    }
}
