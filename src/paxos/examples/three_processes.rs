//! Three processes keep a log. One is killed while a client uses it, and returns with its data at another address.
//!
//! Run it with `cargo run --package synod-paxos --example three_processes`. It fails if a value is lost or repeated.

use std::io::{BufRead as _, BufReader, Write as _, stdin, stdout};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use synod_paxos::{Config, FileLog, Member, Membership, Participant, Remote, Security, Submission};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    match &std::env::args().collect::<Vec<_>>()[..] {
        [_, role, server, directory, is_new] if role == "--participant" => {
            participate(server.parse()?, directory, is_new.parse()?)
        }
        _ => demonstrate(),
    }
}

/// Prints its address, and runs until its input ends. Each line lists the members: the first one the initial members.
fn participate(server: u64, directory: &str, is_new: bool) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    writeln!(stdout(), "{}", listener.local_addr()?)?;
    let members =
        |line: &str| (0..).zip(line.split(' ')).map(|(n, at)| Member::new(n, at)).collect::<Vec<_>>();
    let mut lines = stdin().lines();
    let initial = members(&lines.next().ok_or("no members")??);
    let config = Config::new(server, initial, Security::plain_text())?;
    let log = FileLog::open(directory)?;
    if is_new {
        Participant::create(&config, &log)?;
    }
    let mut participant = Participant::open(config, listener, log)?;
    let (feed, changes) = mpsc::channel();
    participant.follow(changes)?;
    for (version, line) in (1..).zip(lines) {
        feed.send(Membership::new(version, members(&line?))?)?;
    }
    Ok(())
}

/// A participant. Dropping it kills its process.
struct Process {
    child: Child,
    address: String,
}

impl Process {
    fn start(server: u64, data: &Path, is_new: bool) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--participant", &server.to_string()]).arg(data.join(server.to_string()));
        command.arg(is_new.to_string());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("no output")?);
        Ok(Self { child, address: output.lines().next().ok_or("no address")?? })
    }

    fn tell(&mut self, members: &[String]) -> Result<()> {
        Ok(writeln!(self.child.stdin.as_mut().ok_or("no input")?, "{}", members.join(" "))?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn demonstrate() -> Result<()> {
    let data = tempfile::tempdir()?;
    let start = |server| Process::start(server, data.path(), true);
    let (mut first, mut second, mut third) = (start(0)?, start(1)?, start(2)?);
    let initial = [&first, &second, &third].map(|process| process.address.clone());
    [&mut first, &mut second, &mut third].into_iter().try_for_each(|process| process.tell(&initial))?;

    let mut remote = Remote::new(&initial, Security::plain_text())?;
    let mut observation = remote.observe(0)?;
    let mut log = Vec::new();
    let mut append = |text: &str| -> Result<()> {
        let slot = remote.append(&Submission::new(text)?, TIMEOUT)?;
        log.push(observation.receive(TIMEOUT)?);
        assert_eq!(log.last(), Some(&(slot, text.into())));
        Ok(writeln!(stdout(), "slot {slot}: {text}")?)
    };
    append("three processes run")?;
    drop(first);
    append("the first one was killed")?;

    let mut first = Process::start(0, data.path(), false)?;
    first.tell(&initial)?;
    first.tell(&[&first, &second, &third].map(|process| process.address.clone()))?;
    append("the first one has restarted")?;

    let mut restarted = Remote::new(&[&first.address], Security::plain_text())?.observe(0)?;
    for value in log {
        assert_eq!(restarted.receive(TIMEOUT)?, value);
    }
    Ok(writeln!(stdout(), "the restarted process has all values")?)
}
