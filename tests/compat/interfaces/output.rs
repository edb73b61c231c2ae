//! The JSON fields, table columns and exit codes of the client commands in `script.txt`.

use std::process::Stdio;
use std::time::Duration;

use serde_json::{Deserializer, Value};
use synod_tests::interface::{Interface, columns, lines};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::timeout;

use super::group::Group;

const SCRIPT: &str = include_str!("script.txt");
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test]
async fn output_fields_of_the_releases_exist() {
    let group = Group::start().await;
    let start = timeout(TIMEOUT, cursor(&group)).await.expect("a watch prints an event");
    let mut interface = Interface::default();
    for line in lines(SCRIPT) {
        let line = &line.replace("START", &start);
        // A command that a release does not have prints nothing.
        let text = timeout(TIMEOUT, run(&group, line)).await.unwrap_or_else(|_| panic!("timeout: {line}"));
        let name = line.split(" -").next().unwrap().split(' ').take(2).collect::<Vec<_>>().join(" ");
        for record in Deserializer::from_str(&text).into_iter() {
            describe(&format!("{name} "), &record.expect(line), &mut interface);
        }
    }
    interface.check("output");
}

#[tokio::test]
async fn columns_and_exit_codes_of_the_releases_exist() {
    let group = Group::start().await;
    let (mut tables, mut codes) = (Interface::default(), Interface::default());
    for line in lines(SCRIPT).filter(|line| !line.contains(" | head -") && !line.starts_with("bench ")) {
        let output = timeout(TIMEOUT, group.command(line).env_remove("SYNOD_OUTPUT").output()).await;
        let output = output.expect(line).unwrap();
        codes.add(line, output.status.code().map(|code| format!("code={code}")));
        let text = String::from_utf8(output.stdout).unwrap();
        let is_header = |row: &&str| row.starts_with(char::is_uppercase) && !row.contains(char::is_lowercase);
        if let Some(header) = text.lines().find(is_header) {
            tables.add(line, columns(header.split_whitespace()));
        }
    }
    tables.check("columns");
    codes.check("exit-codes");
}

/// The cursor of a new event.
async fn cursor(group: &Group) -> String {
    let changes = async {
        loop {
            assert!(group.command("counter increment start").output().await.unwrap().status.success());
        }
    };
    let event: Value = tokio::select! {
        event = run(group, "counter watch start | head -1") => serde_json::from_str(&event).unwrap(),
        never = changes => never,
    };
    format!("{}:{}", event["partition"], event["position"])
}

/// The standard output of a line of the script.
async fn run(group: &Group, line: &str) -> String {
    let Some((command, count)) = line.split_once(" | head -") else {
        return String::from_utf8(group.command(line).output().await.unwrap().stdout).unwrap();
    };
    let mut child = group.command(command).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut text = String::new();
    for _ in 0..count.parse::<usize>().unwrap() {
        text.extend(lines.next_line().await.unwrap());
    }
    text
}

/// Adds the type of a value and of everything in it.
fn describe(path: &str, value: &Value, interface: &mut Interface) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(items) => {
            items.iter().for_each(|item| describe(&format!("{path}[]"), item, interface));
            Some("array")
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(name, field)| describe(&format!("{path}.{name}"), field, interface));
            Some("object")
        }
    };
    interface.add(path.trim_end(), kind.map(str::to_owned));
}
