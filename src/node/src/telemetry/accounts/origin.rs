//! Who has sent a request.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use synod_proto::admin::v1::Account;
use synod_proto::session::v1::ClientFrame;
use synod_replica::Tag;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::service::access::Name;

/// The most requests of a frame that keep their callers.
const CALLERS_MAX: usize = 4_096;

/// The sender of requests. The connections of one program have the same key.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(super) key: u64,
    pub(crate) user: Option<Name>,
    address: Option<IpAddr>,
    program: Option<Arc<str>>,
    pub(crate) callers: Callers,
}

impl Origin {
    pub(crate) fn new(user: Option<Name>, address: Option<IpAddr>, program: Option<Arc<str>>) -> Self {
        let seed = user.as_ref().map_or(0, |user| xxh3_64(user.as_str().as_bytes()).rotate_left(1))
            ^ program.as_ref().map_or(0, |it| xxh3_64(it.as_bytes()));
        let key = xxh3_64_with_seed(&Callers::encode(address), seed);
        Self { key, user, address, program, callers: Callers::default() }
    }

    /// The caller for which this sender forwards a request, or else the sender itself.
    pub(super) fn of_request(&self, tag: Tag) -> Cow<'_, Self> {
        match self.callers.get(tag) {
            Some(address) => Cow::Owned(Self::new(self.user.clone(), Some(address), None)),
            None => Cow::Borrowed(self),
        }
    }

    pub(super) const fn is_this_node(&self) -> bool {
        self.address.is_none() && self.program.is_none()
    }

    pub(super) fn name(&self, application: String) -> Account {
        Account {
            application,
            program: self.program.as_deref().unwrap_or_default().to_owned(),
            user: self.user.as_ref().map(Name::to_string).unwrap_or_default(),
            address: self.address.map(|it| it.to_canonical().to_string()).unwrap_or_default(),
            ..Account::default()
        }
    }
}

/// The addresses of the callers of forwarded requests with consecutive tags.
#[derive(Clone, Debug, Default)]
pub(crate) struct Callers {
    first: Tag,
    addresses: Vec<[u8; 16]>,
}

impl Callers {
    /// An address as a frame has it.
    pub(crate) const fn encode(address: Option<IpAddr>) -> [u8; 16] {
        match address {
            Some(IpAddr::V4(address)) => address.to_ipv6_mapped().octets(),
            Some(IpAddr::V6(address)) => address.octets(),
            None => [0; 16],
        }
    }

    /// A copy, which does not keep the frame in memory.
    pub(crate) fn of(frame: &ClientFrame) -> Option<Self> {
        let first = frame.requests.first()?.tag;
        let addresses =
            frame.caller_addresses.as_chunks().0.iter().take(frame.requests.len().min(CALLERS_MAX));
        Some(Self { first, addresses: addresses.copied().collect() }).filter(|it| !it.addresses.is_empty())
    }

    pub(crate) fn get(&self, tag: Tag) -> Option<IpAddr> {
        let address =
            Ipv6Addr::from(*self.addresses.get(usize::try_from(tag.wrapping_sub(self.first)).ok()?)?);
        (!address.is_unspecified()).then_some(address.into())
    }
}
