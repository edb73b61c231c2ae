//! Groups on plain machines with small volumes and the default settings.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use synod_effort::by_effort;
use synod_harness::{check, eventually_blocking};
use synod_tests::running::{Host, binary};
use tempfile::TempDir;

/// The nodes a and b on the loopback of one isolated host. Fields are dropped in this order.
struct Machines {
    nodes: Vec<Child>,
    host: Host,
    dir: TempDir,
}

impl Machines {
    /// A group on the node a, which has a volume of 1 GiB.
    fn new(spec: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut machines = Self { nodes: Vec::new(), host: Host::start(dir.path(), None), dir };
        machines.shell("ip link set lo up");
        machines.write(&["a"], spec);
        machines.start("a", "1G");
        eventually_blocking("the group starts", || machines.synod("group init"));
        machines
    }

    fn write(&self, nodes: &[&str], spec: &str) {
        let nodes = nodes.iter().zip([5678, 5688]).map(|(name, port)| format!("{name}: '127.0.0.1:{port}'"));
        let nodes = nodes.collect::<Vec<_>>().join(", ");
        let text = format!("{{group: main, tls: false, nodes: {{{nodes}}}, {spec}}}");
        fs::write(self.dir.path().join("group.yaml"), text).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.host.command("sh".as_ref());
        command.arg("-c").arg(format!("cd \"$DIR\" && exec {line}")).stdin(Stdio::null());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        command.env("DIR", self.dir.path()).env("SYNOD", binary());
        command.env("SYNOD_CONFIG", "group.yaml").env("SYNOD_TIMEOUT", "60s");
        command
    }

    fn shell(&self, line: &str) {
        assert!(self.command(line).status().unwrap().success(), "{line}");
    }

    fn start(&mut self, node: &str, volume: &str) {
        fs::create_dir(self.dir.path().join(node)).unwrap();
        self.shell(&format!("mount -t tmpfs -o size={volume} synod {node}"));
        let line =
            format!("\"$SYNOD\" node --listen 127.0.0.1 --name {node} --data-dir {node}/data 2>{node}.log");
        self.nodes.push(self.command(&line).spawn().unwrap());
    }

    /// Returns all that the command prints.
    fn synod(&self, line: &str) -> Result<String, String> {
        let output = self.command(&format!("\"$SYNOD\" {line} 2>&1")).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// Uploads an object. In a group with two partitions, it is on the second one.
    fn upload(&self, name: &str, mebibytes: u64) -> Result<String, String> {
        File::create(self.dir.path().join("file")).unwrap().set_len(mebibytes << 20).unwrap();
        self.synod(&format!("objects put o1 {name} file"))
    }

    /// Imports 50 MB into a map.
    fn import(&self, map: &str) -> Result<String, String> {
        let rows: Vec<_> = (0..500).map(|key| format!("k{key},{}\n", "x".repeat(100_000))).collect();
        fs::write(self.dir.path().join("rows.csv"), format!("key,value\n{}", rows.concat())).unwrap();
        self.synod(&format!("map import {map} rows.csv"))
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn logs_of_a_group_with_little_data_do_not_fill_its_volume() {
    for spec in ["partitions: 4", "partitions: 20, sets: [[a]]"] {
        let machines = Machines::new(&format!("{spec}, limits: {{stateBytes: 2Gi}}"));
        for round in 0..by_effort(8, 30) {
            machines.import("m").unwrap_or_else(|error| panic!("{spec}, round {round}: {error}"));
            machines.synod("map clear m").unwrap();
        }
        machines.synod("map put users alice 1").unwrap();
    }
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn full_group_accepts_data_again_after_it_was_emptied() {
    let machines = Machines::new("partitions: 4");
    let import = |number: u32| machines.import(&format!("m{number}"));
    let (fitted, error) = (0..30).find_map(|number| Some((number, import(number).err()?))).unwrap();
    assert!(fitted >= 6 && error.contains("volume"), "{fitted}: {error}");
    let status = || machines.synod("status").unwrap_or_else(|text| text);
    eventually_blocking("the status warns", || check(status(), |it| it.contains("the volume of a")));
    for number in 0..=fitted {
        machines.synod(&format!("map clear m{number}")).unwrap();
    }
    // Each write waits for its space only for some seconds.
    for number in 0..fitted / 2 {
        import(number).unwrap();
    }
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn replaced_objects_give_way_on_a_full_volume() {
    let machines = Machines::new("partitions: 1");
    for round in 0..25 {
        machines.upload("nightly", 40).unwrap_or_else(|error| panic!("round {round}: {error}"));
    }
}

#[test]
#[cfg_attr(short_effort, ignore = "needs the full effort")]
fn move_starts_only_if_it_fits_its_target_and_can_be_reversed() {
    let mut machines = Machines::new("partitions: 2, sets: [[a]]");
    machines.upload("large", 120).unwrap();
    machines.write(&["a", "b"], "partitions: 2, sets: [[a], [b]]");
    machines.start("b", "250M");
    let refusal = machines.synod("group apply").unwrap_err();
    assert!(refusal.contains("does not fit on the volume of b"), "{refusal}");
    machines.upload("refused", 1).unwrap();

    // The size of this volume would not suffice for both partitions.
    machines.shell("mount -o remount,size=350M b");
    eventually_blocking("the partition moves", || machines.synod("group apply"));
    machines.upload("moved", 1).unwrap();
    machines.write(&["a", "b"], "partitions: 2, sets: [[a]]");
    machines.synod("group apply").unwrap();
    machines.upload("back", 1).unwrap();
}
