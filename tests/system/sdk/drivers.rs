//! The drivers of the clients.

use futures::future::join_all;
use serde_json::Value;
use synod_tests::running::{Dev, rust_driver};
pub(crate) use synod_tests::workload::driver::{Driver, Lines, Running};
use tokio::process::Command;

use super::cluster::Cluster;
use super::controller::TOKEN;

/// The shell commands of the drivers besides that of the Rust client, one in each line, as `name=command`.
const DRIVERS: &str = "SYNOD_DRIVERS";

/// The names of clients, each with the command of its driver.
type Commands = Vec<(String, String)>;

/// Starts all drivers, which must connect.
pub(crate) async fn connect(cluster: &Cluster) -> Vec<Driver> {
    connect_with(cluster, &[]).await
}

/// As [`connect`], with other environment variables.
pub(crate) async fn connect_with(cluster: &Cluster, variables: &[(&str, &str)]) -> Vec<Driver> {
    ready(start(cluster, variables).await)
}

/// As [`connect`], to the group of `synod dev`.
pub(crate) async fn connect_to_dev(dev: &Dev) -> Vec<Driver> {
    ready(start_with(&[("SYNOD_CONTROLLER", &dev.controller_address())], commands()).await)
}

/// Starts the driver of one client.
pub(crate) async fn connect_one(cluster: &Cluster, name: &str) -> Driver {
    let command = commands().into_iter().filter(|(client, _)| client == name).collect();
    ready(start_some(cluster, &[], command).await).remove(0)
}

/// The names of all clients.
pub(crate) fn names() -> Vec<String> {
    commands().into_iter().map(|(name, _)| name).collect()
}

fn ready(started: Vec<(Driver, Value)>) -> Vec<Driver> {
    started
        .into_iter()
        .map(
            |(driver, first)| {
                if first["ready"] == true { driver } else { panic!("{}: {first}", driver.name) }
            },
        )
        .collect()
}

/// Starts all drivers, and returns each with its first line.
pub(crate) async fn start(cluster: &Cluster, variables: &[(&str, &str)]) -> Vec<(Driver, Value)> {
    start_some(cluster, variables, commands()).await
}

async fn start_some(
    cluster: &Cluster,
    variables: &[(&str, &str)],
    commands: Commands,
) -> Vec<(Driver, Value)> {
    let (controller, ca_file) = (cluster.controller(), cluster.ca_file().display().to_string());
    let own = [("SYNOD_CONTROLLER", &*controller), ("SYNOD_CONTROLLER_CA", &ca_file), ("SYNOD_TOKEN", TOKEN)];
    start_with(&[&own, variables].concat(), commands).await
}

async fn start_with(variables: &[(&str, &str)], commands: Commands) -> Vec<(Driver, Value)> {
    join_all(commands.iter().map(|(name, command)| Driver::start(name, shell(variables, command)))).await
}

fn commands() -> Commands {
    let others = std::env::var(DRIVERS).unwrap_or_default();
    let others = others.lines().map(|line| line.split_once('=').unwrap());
    let rust = format!("{:?}", rust_driver());
    let all = [("rust", rust.as_str())].into_iter().chain(others);
    all.map(|(name, command)| (name.to_owned(), command.to_owned())).collect()
}

/// A request with more fields.
pub(crate) fn with(mut request: Value, fields: &Value) -> Value {
    request.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    request
}

fn shell(variables: &[(&str, &str)], command: &str) -> Command {
    let mut shell = Command::new("bash");
    shell.args(["-c", &format!("exec {command}")]).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    shell
        // A call that takes longer on a busy host has not failed.
        .env("SYNOD_TIMEOUT", "60s")
        .envs(variables.iter().copied());
    shell
}
