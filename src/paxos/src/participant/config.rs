//! The configuration of a participant, and its validation.

use std::collections::BTreeSet;
use std::io;

use prost::Message as _;
use synod_types::shortened;

use crate::Security;

const MEMBERS_MAX: usize = 31;

/// The longest DNS name, and a port.
const ADDRESS_BYTES_MAX: usize = 259;

/// An invalid setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {field}: {problem}")]
#[non_exhaustive]
pub struct ConfigError {
    /// The name of the argument.
    pub field: &'static str,
    /// What is wrong, and what is allowed.
    pub problem: String,
}

impl ConfigError {
    pub(crate) fn new(field: &'static str, problem: impl Into<String>) -> Self {
        Self { field, problem: problem.into() }
    }
}

impl From<ConfigError> for io::Error {
    fn from(error: ConfigError) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error)
    }
}

/// A participant that votes. The field numbers are PERSISTED.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
#[non_exhaustive]
pub struct Member {
    /// Its server number.
    #[prost(uint64, tag = "1")]
    pub server: u64,
    /// The address at which the others reach it, as `HOST:PORT`.
    #[prost(string, tag = "2")]
    pub address: String,
}

impl Member {
    /// The member with this server number and address.
    pub fn new(server: u64, address: impl Into<String>) -> Self {
        Self { server, address: address.into() }
    }
}

/// A valid list of members, with its version. The initial members have version 0.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Membership(pub(super) Members);

/// The field numbers are PERSISTED.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Members {
    #[prost(uint64, tag = "1")]
    pub(super) version: u64,
    #[prost(message, repeated, tag = "2")]
    pub(super) list: Vec<Member>,
}

impl Membership {
    /// Validates a list. A later list must have a greater version, such as the resource version of the object that it comes from.
    ///
    /// # Errors
    /// Unless there are 1 to 31 members, with distinct server numbers and distinct, valid addresses.
    pub fn new(version: u64, members: impl IntoIterator<Item = Member>) -> Result<Self, ConfigError> {
        let mut list: Vec<_> = members.into_iter().collect();
        list.sort();
        check_addresses("members", list.iter().map(|member| member.address.as_str()))?;
        let mut servers = BTreeSet::new();
        if let Some(Member { server, .. }) = list.iter().find(|member| !servers.insert(member.server)) {
            let problem = format!("server {server} occurs twice: give each member its own number");
            return Err(ConfigError::new("members", problem));
        }
        Ok(Self(Members { version, list }))
    }

    /// The version of the list.
    pub const fn version(&self) -> u64 {
        self.0.version
    }

    /// The members, ordered by server number.
    pub fn members(&self) -> &[Member] {
        &self.0.list
    }
}

pub(crate) fn check_addresses<'a>(
    field: &'static str,
    addresses: impl ExactSizeIterator<Item = &'a str>,
) -> Result<(), ConfigError> {
    if !(1..=MEMBERS_MAX).contains(&addresses.len()) {
        return Err(ConfigError::new(field, format!("found {}: use 1 to {MEMBERS_MAX}", addresses.len())));
    }
    let mut known = BTreeSet::new();
    for address in addresses {
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let is_name =
            |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        let is_valid = address.len() <= ADDRESS_BYTES_MAX
            && port.parse::<u16>().is_ok_and(|port| port > 0)
            && ((!host.is_empty() && is_name(host)) || address.parse::<std::net::SocketAddr>().is_ok());
        let problem = match (is_valid, known.insert(address)) {
            (false, _) => "is no address: use HOST:PORT",
            (_, false) => "occurs twice: list each address once",
            _ => continue,
        };
        return Err(ConfigError::new(field, format!("\"{}\" {problem}", shortened(address))));
    }
    Ok(())
}

/// The valid settings of a [`Participant`](crate::Participant).
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    pub(super) server: u64,
    pub(super) initial: Members,
    pub(super) security: Security,
}

impl Config {
    /// Validates the settings.
    ///
    /// - `server` is unique among all participants that the log ever has. After the loss of its data, a process needs a new one.
    /// - `initial_members` are those with which the log has started. They identify it, so all participants have the same list,
    ///   also after the members have changed. A participant that is no member can append and observe, but does not vote.
    ///
    /// # Errors
    /// As for [`Membership::new`].
    pub fn new(
        server: u64,
        initial_members: impl IntoIterator<Item = Member>,
        security: Security,
    ) -> Result<Self, ConfigError> {
        let initial = Membership::new(0, initial_members)
            .map_err(|error| ConfigError { field: "initial_members", ..error })?;
        Ok(Self { server, initial: initial.0, security })
    }

    /// Identifies the log.
    pub(super) fn checksum(&self) -> u32 {
        crc32c::crc32c(&self.initial.encode_to_vec())
    }
}
