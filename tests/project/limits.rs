//! The page about limits matches the code.

use std::collections::BTreeMap;

use serde_json::Value;
use synod_replica::Options;
use synod_types::Limits;

use super::root;

/// The cells of all table rows of the page, by the first cell.
fn rows(page: &str) -> BTreeMap<&str, Vec<&str>> {
    page.lines()
        .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"))
        .map(|line| {
            let mut cells = line.split(" | ").map(|cell| cell.trim_matches('`'));
            (cells.next().unwrap_or_default(), cells.collect())
        })
        .collect()
}

#[test]
fn page_lists_every_limit_with_default_range_and_metric() {
    let page = std::fs::read_to_string(root().join("docs/limits.md")).unwrap();
    let rows = rows(&page);
    let crd = std::fs::read_to_string(root().join("crds/partitiongroups.yaml")).unwrap();
    let crd: Value = serde_yaml::from_str(&crd).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let fields = schema["spec"]["properties"]["limits"]["properties"].as_object().unwrap();
    let defaults =
        synod_controller::membership::BootstrapConfiguration::new(Vec::new(), 1, &Limits::default(), 0);
    let defaults = serde_json::to_value(defaults.unwrap().limits).unwrap();
    for (name, field) in fields {
        let row = rows.get(name.as_str()).unwrap_or_else(|| panic!("{name} is missing in limits.md"));
        let range = format!("{} to {}", field["minimum"], field["maximum"]);
        assert_eq!(row[..2], [defaults[name].to_string(), range], "{name}");
        let description = field["description"].as_str().unwrap();
        assert!(description.contains(&format!(" {}", defaults[name])), "{name}: {description}");
    }

    let options = Options::default();
    for (name, value) in [
        ("writes that wait for their commit", options.writes_in_flight_max),
        ("bytes of writes that wait for the log", options.writes_queued_bytes_max),
        ("reads that wait", options.reads_in_flight_max),
        ("reads that wait, per client", options.client_reads_in_flight_max),
        ("bytes of replies that wait for a client", options.client_reply_bytes_max),
        ("bytes of replies that wait for all clients", options.reply_bytes_max),
        ("watches", options.watches_max),
        ("bytes of events that wait for a client", options.events_in_flight_bytes_max),
        ("bytes of commands in a log entry", options.batch_bytes_max),
        ("timers per log entry", usize::try_from(options.timers_per_entry_max).unwrap()),
    ] {
        assert_eq!(rows[name][0], value.to_string(), "{name}");
    }

    let metrics = std::fs::read_to_string(root().join("src/node/src/metrics.rs")).unwrap();
    for metric in page.split('`').filter_map(|text| text.strip_prefix("synod_")) {
        let name =
            ["_total", "_bytes", "_seconds"].iter().fold(metric, |name, unit| name.trim_end_matches(unit));
        assert!(metrics.contains(&format!("\"{name}\"")), "there is no metric synod_{metric}");
    }
}
