//! The client side of a connection.

use std::io;
use std::time::Instant;

use super::wire::{Call, Recipient, Reply};
use super::{Connection, Problems, Security};
use crate::Member;

/// A server. A call connects to it if necessary.
pub(crate) struct Peer {
    address: String,
    to: Option<Recipient>,
    members: Vec<Member>,
    security: Security,
    problems: Problems,
    connection: Option<Connection>,
}

impl Peer {
    pub(crate) fn new(
        address: &str,
        to: Option<Recipient>,
        security: &Security,
        problems: &Problems,
    ) -> Self {
        let (security, problems) = (security.clone(), problems.clone());
        Self { address: address.to_owned(), to, members: Vec::new(), security, problems, connection: None }
    }

    /// Sends these members with each call.
    pub(crate) fn among(self, members: &[Member]) -> Self {
        Self { members: members.to_vec(), ..self }
    }

    /// Sends a call and returns its first reply. The error is `InvalidData` if TLS or the server has rejected the call.
    pub(crate) fn call(&mut self, call: Call, deadline: Instant) -> io::Result<Reply> {
        self.exchange(Some(Call { to: self.to, members: self.members.clone(), ..call }), deadline)
    }

    /// The next reply of a stream.
    pub(crate) fn next(&mut self, deadline: Instant) -> io::Result<Reply> {
        self.exchange(None, deadline)
    }

    fn exchange(&mut self, call: Option<Call>, deadline: Instant) -> io::Result<Reply> {
        let reply = self.try_exchange(call, deadline);
        self.problems.note(&self.address, &reply);
        reply.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", self.address)))
    }

    fn try_exchange(&mut self, call: Option<Call>, deadline: Instant) -> io::Result<Reply> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.address, &self.security, deadline)?,
        };
        if let Some(call) = call {
            connection.send(&call, deadline)?;
        }
        let reply: Reply = connection.receive(deadline)?;
        self.connection = Some(connection);
        match reply.rejection {
            Some(rejection) if reply.first.is_none() => {
                Err(io::Error::new(io::ErrorKind::InvalidData, rejection))
            }
            _ => Ok(reply),
        }
    }
}
