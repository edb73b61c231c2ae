//! The example of the manual: three participants append to a log and trim it.
//!
//! Run it with `cargo run --package synod-paxos --example replicated_log`.

use std::net::TcpListener;
use std::time::Duration;

use synod_paxos::{Config, Error, FileLog, Member, Participant, Security, Submission};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let (mut listeners, mut members, mut participants) = (Vec::new(), Vec::new(), Vec::new());
    for server in 0..3_u64 {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        members.push(Member::new(server, listener.local_addr()?.to_string()));
        listeners.push((server, listener));
    }
    for (server, listener) in listeners {
        let directory = data.path().join(server.to_string());

        let config = Config::new(server, members.clone(), Security::plain_text())?;
        let log = FileLog::open(directory)?;

        // Only in the setup of this server, never at a restart.
        Participant::create(&config, &log)?;

        let participant = Participant::open(config, listener, log)?;
        participants.push(participant);
    }
    let participant = participants.first().ok_or("no participant")?;

    let timeout = Duration::from_secs(60);
    let slot = participant.append(&Submission::new("blue")?, timeout)?;
    assert_eq!(participant.observe(0).receive(timeout)?, (slot, b"blue".to_vec()));

    participant.trim(slot + 1, timeout)?;
    let trimmed = participant.observe(0).receive(timeout);
    assert!(matches!(trimmed, Err(Error::Compacted { first }) if first == slot + 1));
    Ok(())
}
