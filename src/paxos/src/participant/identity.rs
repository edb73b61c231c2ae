//! Whose data a log has, and whether its participant can vote.
//!
//! PERSISTED: record 0 is the [`Recipient`], and record 1 the [`Register`]. Earlier releases use only record 0.

use std::collections::BTreeMap;
use std::io;

use prost::Message as _;

use super::{Config, ConfigError, random};
use crate::Log;
use crate::message::decode;
use crate::rpc::wire::{Incarnation, Recipient};

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Register {
    /// Chosen at random when the log is created.
    #[prost(fixed64, tag = "1")]
    pub(super) incarnation: u64,
    /// A majority of the members has stored the incarnation.
    #[prost(bool, tag = "2")]
    pub(super) is_admitted: bool,
    /// A member knows another incarnation of this server. Permanent.
    #[prost(bool, tag = "3")]
    pub(super) is_barred: bool,
    /// The first known incarnation of each other server.
    #[prost(btree_map = "uint64, fixed64", tag = "4")]
    pub(super) others: BTreeMap<u64, u64>,
}

pub(super) struct Identity {
    log: Box<dyn Log>,
    /// As in the log.
    pub(super) register: Register,
}

impl Identity {
    /// Changes nothing if the log has an identity.
    pub(super) fn create(config: &Config, mut log: impl Log) -> io::Result<()> {
        if log.get(0)?.is_some() {
            return Ok(());
        }
        // In this order, because record 0 alone counts as admitted.
        log.record(1, &Register { incarnation: random(), ..Register::default() }.encode_to_vec())?;
        log.record(0, &Recipient { server: config.server, log: config.checksum() }.encode_to_vec())
    }

    /// Prevents that votes count for another server, or in another log.
    pub(super) fn open(config: &Config, mut log: impl Log + 'static) -> io::Result<Self> {
        let empty = "the log is empty: call `Participant::create`, with a new server number if this one has run before";
        let stored: Recipient =
            decode(&log.get(0)?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, empty))?)?;
        if stored.server != config.server {
            let problem =
                format!("the log belongs to server {}: use that number, or an empty log", stored.server);
            return Err(ConfigError::new("server", problem).into());
        }
        if stored.log != config.checksum() {
            let problem =
                "the log has started with other members: use those, and change them with `reconfigure`";
            return Err(ConfigError::new("initial_members", problem).into());
        }
        let register = if let Some(record) = log.get(1)? {
            decode(&record)?
        } else {
            let register = Register { incarnation: random(), is_admitted: true, ..Register::default() };
            log.record(1, &register.encode_to_vec())?;
            register
        };
        Ok(Self { log: Box::new(log), register })
    }

    pub(super) fn update(&mut self, change: impl FnOnce(&mut Register)) -> io::Result<()> {
        let mut register = self.register.clone();
        change(&mut register);
        if register != self.register {
            self.log.record(1, &register.encode_to_vec())?;
            self.register = register;
        }
        Ok(())
    }

    /// Stores the first incarnation of a server. Returns whether it is this one.
    pub(super) fn recognize(&mut self, other: Incarnation) -> io::Result<bool> {
        if let Some(known) = self.register.others.get(&other.server) {
            return Ok(*known == other.id);
        }
        self.update(|register| {
            register.others.insert(other.server, other.id);
        })?;
        Ok(true)
    }
}
