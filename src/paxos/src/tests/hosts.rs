//! Three hosts with fixed addresses, whose participants stop, restart and lose their files.

use std::io;
use std::net::TcpListener;

use tempfile::TempDir;

use super::rpc::{TIMEOUT, listen};
use crate::rpc::Connection;
use crate::rpc::wire::Call;
use crate::{Config, FileLog, Member, Participant, RpcServer, Security, Submission};

pub(super) struct Host {
    pub(super) member: Member,
    initial: Vec<Member>,
    listener: TcpListener,
    participant: Option<Participant>,
    /// Rejects all calls while no participant runs. A closed port could pass to another test.
    stand_in: Option<RpcServer>,
    pub(super) volume: TempDir,
}

/// Hosts whose participants have never run.
pub(super) fn hosts() -> [Host; 3] {
    let ports = [0, 1, 2].map(|server| {
        let (listener, address) = listen();
        (listener, Member::new(server, address))
    });
    let initial: Vec<_> = ports.iter().map(|(_, member)| member.clone()).collect();
    ports.map(|(listener, member)| {
        let (initial, volume) = (initial.clone(), tempfile::tempdir().unwrap());
        let mut host = Host { member, initial, listener, participant: None, stand_in: None, volume };
        host.stop();
        host
    })
}

impl Host {
    pub(super) fn config(&self) -> Config {
        Config::new(self.member.server, self.initial.clone(), Security::plain_text()).unwrap()
    }

    pub(super) fn log(&self) -> FileLog {
        FileLog::open(&self.volume).unwrap()
    }

    /// Starts or restarts the participant.
    pub(super) fn start(&mut self) {
        self.start_with(create_and_open).unwrap();
    }

    pub(super) fn start_with(
        &mut self,
        start: impl FnOnce(Config, TcpListener, FileLog) -> io::Result<Participant>,
    ) -> io::Result<()> {
        (self.participant, self.stand_in) = (None, None);
        let started = start(self.config(), self.listener.try_clone()?, self.log());
        self.participant = Some(started.inspect_err(|_| self.stop())?);
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        self.participant = None;
        let reject = |_: Call, _: &mut Connection| Err(io::Error::other("stopped"));
        let listener = self.listener.try_clone().unwrap();
        self.stand_in = Some(RpcServer::with_handler(listener, Security::plain_text(), reject).unwrap());
    }

    pub(super) fn wipe(&mut self) {
        self.stop();
        self.volume = tempfile::tempdir().unwrap();
    }

    pub(super) fn participant(&self) -> &Participant {
        self.participant.as_ref().unwrap()
    }

    pub(super) fn append(&self, value: &str) -> u64 {
        self.participant().append(&Submission::new(value).unwrap(), TIMEOUT).unwrap()
    }

    pub(super) fn reports_data_loss(&self) -> bool {
        self.participant().problems().list().iter().any(|problem| problem.starts_with("voting: "))
    }
}

/// Starts a participant, also on an empty log. A program must not do that at each start: a loss of the log would look like a
/// first start.
pub(super) fn create_and_open(
    config: Config,
    listener: TcpListener,
    log: impl crate::PrefixedLog + 'static,
) -> io::Result<Participant> {
    Participant::create(&config, &log)?;
    Participant::open(config, listener, log)
}
