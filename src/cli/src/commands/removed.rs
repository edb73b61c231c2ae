//! The line on standard error with which a command reports how much it has deleted in bulk.

use std::time::Duration;

use indicatif::HumanBytes;
use synod_client::controller::Controller;
use synod_client::{Group, PrimitiveKind};
use tokio::time::timeout;

use super::records::Cleared;
use crate::exit::Failure;
use crate::output::Printing;
use crate::progress::notice;

/// Maximum time by which reading a size delays a deletion.
const MEASURE_TIME: Duration = Duration::from_secs(2);

fn counted(count: u64, noun: &str) -> String {
    match (count, noun) {
        (1, _) => format!("1 {noun}"),
        (_, "entry") => format!("{count} entries"),
        _ => format!("{count} {noun}s"),
    }
}

pub(super) fn report(what: &str) {
    notice(&format!("removed {what}"));
}

/// `noun` is in the singular.
pub(super) fn report_count(count: u64, noun: &str) {
    report(&counted(count, noun));
}

/// Reports the count, and prints it as the result for JSON and YAML.
pub(super) fn print(removed: u64, noun: &str, printing: Printing) -> Result<(), Failure> {
    report_count(removed, noun);
    printing.printer().result(&Cleared { removed }, "")
}

/// Describes a primitive before a deletion that returns no count, or returns `None` if it does not exist. A size that cannot
/// be read is left out.
pub(super) async fn describe_primitive(group: &Group, kind: PrimitiveKind, name: &str) -> Option<String> {
    let what = format!("{kind} {name:?}");
    let Ok(Ok(found)) = timeout(MEASURE_TIME, group.primitive(kind, name)).await else { return Some(what) };
    let Some(usage) = found?.usage else { return Some(what) };
    let items = usage.length.map(|length| format!("{} in ", counted(length, "item"))).unwrap_or_default();
    Some(format!("{what}, which had {items}{}", HumanBytes(usage.bytes)))
}

pub(super) fn report_missing(kind: PrimitiveKind, name: &str) {
    report(&format!("nothing: {kind} {name:?} does not exist"));
}

/// As [`describe_primitive`], for a group. Leaves most of the time until `limit` for the deletion.
pub(super) async fn describe_group(
    controller: &Controller,
    namespace: &str,
    name: &str,
    limit: Duration,
) -> String {
    match timeout(MEASURE_TIME.min(limit / 4), controller.primitives(namespace, name, "")).await {
        Ok(Ok(all)) => format!("group {name:?}, which had {}", counted(all.len() as u64, "primitive")),
        _ => format!("group {name:?}"),
    }
}
