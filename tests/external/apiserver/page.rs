//! Checks that `docs/monitoring.md` and `docs/troubleshooting.md` show what kubectl prints.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::control_plane::ControlPlane;

const PAGE: &str =
    concat!(include_str!("../../../docs/monitoring.md"), include_str!("../../../docs/troubleshooting.md"));
const SAMPLE: &str = include_str!("../../../config/samples/partitiongroup.yaml");
const PRIMITIVES: &str = include_str!("../../../config/samples/primitive.yaml");

/// The kubectl commands of the page with their documented output.
fn commands() -> Vec<(&'static str, Vec<&'static str>)> {
    let mut commands: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut is_console = false;
    for line in PAGE.lines() {
        match (line.strip_prefix("```"), line.strip_prefix("$ kubectl ")) {
            (Some(language), _) => is_console = language == "console",
            (None, Some(command)) => commands.push((command, Vec::new())),
            (None, None) if is_console => commands.last_mut().unwrap().1.push(line),
            (None, None) => {}
        }
    }
    commands
}

/// The names in the first column of the table with this header.
fn table(header: &str) -> Vec<&'static str> {
    let rows = PAGE.lines().skip_while(|line| !line.starts_with(&format!("| {header} |"))).skip(2);
    rows.map_while(|row| row.strip_prefix("| `")?.split('`').next()).collect()
}

/// The column names of the tables in the output of kubectl.
fn columns<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Vec<&'a str>> {
    lines.filter(|line| line.starts_with("NAME ")).map(|line| line.split_whitespace().collect()).collect()
}

/// The field names in the output of `kubectl describe`.
fn fields<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    lines.filter_map(|line| Some(line.split_once(": ")?.0.trim())).collect()
}

#[test]
fn page_shows_the_output_of_kubectl() {
    let plane = ControlPlane::from_pool();
    let _operator = plane.start_operator("only");
    plane.apply(SAMPLE);
    // Only such a group has the condition `BackedUp`.
    let backup = r#"{"spec": {"backup": {"destination": {"url": "file:///b", "volumeClaimName": "b"}}}}"#;
    plane.kubectl(&["patch", "partitiongroup/sample", "--type=merge", "--patch", backup]);
    plane.apply(PRIMITIVES);
    let conditions = |group: &Value| group["status"]["conditions"].as_array().cloned().unwrap_or_default();
    plane.wait("partitiongroup/sample", |group| conditions(group).iter().any(|it| it["type"] == "BackedUp"));

    let group = plane.find("partitiongroup/sample").unwrap();
    let types = conditions(&group).into_iter().map(|it| it["type"].as_str().unwrap().to_owned());
    assert_eq!(table("condition"), types.collect::<Vec<_>>());
    let mut verbs = BTreeSet::new();
    for (command, documented) in commands() {
        let arguments: Vec<_> = command.split_whitespace().collect();
        let printed = plane.kubectl(&arguments);
        match arguments[0] {
            "get" => assert_eq!(columns(documented.into_iter()), columns(printed.lines()), "{command}"),
            "describe" => {
                let (documented, printed) = (fields(documented.into_iter()), fields(printed.lines()));
                assert!(
                    documented.len() > 3 && documented.is_subset(&printed),
                    "{command}: {documented:?} {printed:?}"
                );
            }
            other => panic!("this test cannot check the output of `kubectl {other}`"),
        }
        verbs.insert(arguments[0]);
    }
    assert_eq!(verbs, BTreeSet::from(["describe", "get"]));
    let wide = plane.kubectl(&["get", "partitiongroups", "--output=wide"]);
    assert_eq!(table("column"), columns(wide.lines())[0][1..]);
}
