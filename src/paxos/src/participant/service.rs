//! The calls that a participant serves.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Place;
use std::io;
use std::time::{Duration, Instant};

use prost::Message as _;

use super::Shared;
use super::entry::{ENTRY_BYTES_MAX, Entry};
use crate::message::decode;
use crate::rpc::wire::{Call, Method, Reply};
use crate::rpc::{Connection, MESSAGE_TIMEOUT};
use crate::{Acceptor, Error, lock};

/// Maximum time for one attempt of a remote proposer.
pub(super) const APPEND_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A stream without values ends after this time. Its client continues with another participant, as this one might be cut off.
const QUIET_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of acceptors that stay open.
const OPEN_MAX: usize = 4;

/// One acceptor for each list of members, by its first slot.
pub(super) struct Acceptors {
    open: BTreeMap<u64, Acceptor>,
    load: Box<dyn Fn(u64) -> io::Result<Acceptor> + Send>,
}

impl Acceptors {
    pub(super) fn new(load: impl Fn(u64) -> io::Result<Acceptor> + Send + 'static) -> Self {
        Self { open: BTreeMap::new(), load: Box::new(load) }
    }

    pub(super) fn get(&mut self, first_slot: u64) -> io::Result<&mut Acceptor> {
        if self.open.len() >= OPEN_MAX && !self.open.contains_key(&first_slot) {
            self.open.pop_first();
        }
        Ok(match self.open.entry(first_slot) {
            Place::Occupied(place) => place.into_mut(),
            Place::Vacant(place) => place.insert((self.load)(first_slot)?),
        })
    }
}

impl Shared {
    pub(super) fn serve(&self, call: &Call, connection: &mut Connection) -> io::Result<Reply> {
        let served = match call.method() {
            Method::Acceptor => {
                self.check_recipient(call)?;
                self.check_voter(call)?;
                return Reply::of_acceptor(
                    lock(&self.acceptors).get(call.slot)?,
                    &call.data,
                    ENTRY_BYTES_MAX,
                );
            }
            Method::Read => {
                self.check_recipient(call)?;
                return self.serve_read(call).map_err(io::Error::other);
            }
            Method::Append => self.serve_append(call),
            Method::Observe => self.stream(call.slot, connection),
            Method::Unknown => return Err(io::Error::other("unknown method: upgrade this participant")),
        };
        match served {
            // Another participant might succeed.
            Err(Error::Timeout | Error::Cancelled) => Ok(Reply::default()),
            Err(error @ Error::Compacted { first }) => {
                Ok(Reply { rejection: Some(error.to_string()), first: Some(first), ..Reply::default() })
            }
            served => served.map_err(io::Error::other),
        }
    }

    fn check_recipient(&self, call: &Call) -> io::Result<()> {
        let server = self.config.server;
        Err(io::Error::other(match call.to {
            None => "this is a participant: use `Remote` instead of `Rpc`".to_owned(),
            Some(to) if to.log != self.config.checksum() => {
                "this participant has other initial members: use the same list everywhere".to_owned()
            }
            Some(to) if to.server != server => {
                format!("this is server {server}, not {}: correct the address of the member", to.server)
            }
            Some(_) => return Ok(()),
        }))
    }

    /// Every failure must reach the sender, which takes an empty reply for the agreement of an earlier release.
    fn serve_read(&self, call: &Call) -> Result<Reply, Error> {
        if !call.members.is_empty() {
            self.check_candidate(&call.members)?;
        }
        let mut reply = Reply { abstains: self.is_voter().is_err(), ..Reply::default() };
        if let Some(sender) = call.from {
            reply.objects = !lock(&self.identity).recognize(sender)?;
        }
        let state = self.learned.state();
        match state.entries(call.slot) {
            Err(Error::Compacted { .. }) => reply.data = state.history.checkpoint().encode_to_vec(),
            records => reply.records = records?,
        }
        Ok(reply)
    }

    fn serve_append(&self, call: &Call) -> Result<Reply, Error> {
        let entry = Entry { members: None, trim: None, ..decode(&call.data)? };
        let timeout = Duration::from_millis(call.timeout_ms).min(APPEND_TIMEOUT_MAX);
        Ok(Reply { slot: Some(self.append(&entry, Instant::now() + timeout)?), ..Reply::default() })
    }

    fn stream(&self, mut next: u64, connection: &mut Connection) -> Result<Reply, Error> {
        loop {
            let records;
            (records, next) = self.learned.values(next, Instant::now() + QUIET_TIMEOUT)?;
            let reply = Reply { records, slot: Some(next), ..Reply::default() };
            connection.send(&reply, Instant::now() + MESSAGE_TIMEOUT)?;
        }
    }
}
