//! Five acceptors, two proposers and an observer, over a transport that loses 30% of the messages.
//!
//! Run it with `cargo run --package synod-paxos --example lossy`.

use std::io::{Write as _, stdout};
use std::time::Duration;

use synod_paxos::{Acceptor, Cluster, Error, IdGenerator, Local, Lossy, MemoryLog, Observer, Proposer};

const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Error> {
    let acceptors = (0..5).map(|_| Acceptor::open(MemoryLog::default()));
    let network = Local::new(acceptors.collect::<Result<_, _>>()?);
    let cluster = |seed| Cluster::new(Lossy::new(network.connect(), 30, seed));
    // Any three acceptors are enough.
    network.replace(4, None);

    let mut first = Proposer::new(cluster(1), IdGenerator::open(1, MemoryLog::default())?);
    let mut second = Proposer::new(cluster(2), IdGenerator::open(2, MemoryLog::default())?);
    let mut observer = Observer::new(cluster(3));
    for round in 1..=3 {
        for (name, proposer) in [("first", &mut first), ("second", &mut second)] {
            let mut proposal = proposer.proposal(format!("value {round} of the {name} proposer"))?;
            proposer.append(&mut proposal, TIMEOUT)?;
            let (slot, value) = observer.receive(TIMEOUT)?;
            writeln!(stdout(), "slot {slot}: {}", String::from_utf8_lossy(&value))?;
        }
    }
    Ok(())
}
