//! The page about limits matches the code.

use std::collections::BTreeMap;

use serde_json::Value;
use synod_replica::Options;
use synod_types::Limits;

use super::root;

fn page() -> String {
    std::fs::read_to_string(root().join("docs/reference/limits.md")).unwrap()
}

/// The cells of all table rows of the page, by the first cell.
fn rows(page: &str) -> BTreeMap<&str, Vec<&str>> {
    page.lines()
        .filter_map(|line| line.strip_prefix("| "))
        .map(|line| {
            let mut cells = line.split('|').map(|cell| cell.trim().trim_matches('`'));
            (cells.next().unwrap_or_default(), cells.collect())
        })
        .collect()
}

/// The value of a number with separators, or of a size with its unit.
fn amount(cell: &str) -> u64 {
    let (number, unit) = cell.split_once(' ').unwrap_or((cell, "B"));
    let power = ["B", "KiB", "MiB", "GiB", "TiB"].iter().position(|known| *known == unit).unwrap();
    number.replace(',', "").parse::<u64>().unwrap() << (10 * power)
}

#[test]
fn page_lists_every_limit_of_the_spec_with_default_and_range() {
    let page = page();
    let rows = rows(&page);
    let crd = std::fs::read_to_string(root().join("crds/partitiongroups.yaml")).unwrap();
    let crd: Value = serde_yaml::from_str(&crd).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let fields = schema["spec"]["properties"]["limits"]["properties"].as_object().unwrap();
    let defaults =
        synod_controller::membership::BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 0);
    let defaults = serde_json::to_value(defaults.unwrap().limits).unwrap();
    for (name, field) in fields {
        let description = field["description"].as_str().unwrap();
        if description.starts_with("Has no effect") {
            continue;
        }
        let row = rows.get(name.as_str()).unwrap_or_else(|| panic!("{name} is missing in limits.md"));
        if name == "messageBytes" || name == "applicationBytes" {
            // They have no fixed default.
            assert_eq!(
                [row[1], row[2]].map(amount),
                ["minimum", "maximum"].map(|it| field[it].as_u64().unwrap())
            );
            continue;
        }
        let expected = [&defaults[name], &field["minimum"], &field["maximum"]].map(|it| it.as_u64().unwrap());
        assert_eq!([row[0], row[1], row[2]].map(amount), expected, "{name}");
        assert!(description.contains(&format!(" {}", defaults[name])), "{name}: {description}");
    }
}

#[test]
fn page_has_the_fixed_limits_of_a_replica() {
    let (page, options) = (page(), Options::default());
    let rows = rows(&page);
    for (name, value) in [
        ("writes that wait for their commit", options.writes_in_flight_max),
        ("size of the writes that wait for the log", options.writes_queued_bytes_max),
        ("reads that wait", options.reads_in_flight_max),
        ("reads that wait, per client", options.client_reads_in_flight_max),
        ("size of the replies that wait for a client", options.client_reply_bytes_max),
        ("size of the replies that wait for all clients", options.reply_bytes_max),
        ("watches", options.watches_max),
        ("size of the events that wait for a client", options.events_in_flight_bytes_max),
        ("size of the commands in a log entry", options.batch_bytes_max),
        ("timers per log entry", usize::try_from(options.timers_per_entry_max).unwrap()),
    ] {
        assert_eq!(amount(rows[name][0].trim_end_matches(" *")), value as u64, "{name}");
    }
}

#[test]
fn metrics_of_the_page_exist() {
    let (page, metrics) = (page(), synod_node::sample_metrics());
    let series: Vec<_> = metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    let named: Vec<_> = page.split('`').filter(|text| text.starts_with("synod_")).collect();
    assert!(!named.is_empty());
    for metric in named {
        let exists = series.contains(&metric) || series.contains(&format!("{metric}_count").as_str());
        assert!(exists, "there is no metric {metric}");
    }
}
