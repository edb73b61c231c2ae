//! The check of the header `Host`.
//!
//! A foreign page can let its own DNS name resolve to the address of the console, and then read from it (DNS rebinding). Its
//! requests have that name as their host.

use std::net::IpAddr;

use hyper::http::uri::Authority;
use synod_types::{Error, ErrorCode, shortened};

/// The hosts that requests can name. Each port is accepted, because port forwarding changes it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hosts {
    /// `localhost` and loopback addresses.
    Loopback,
    /// `localhost` and all IP addresses.
    Addresses,
    /// All hosts. A foreign page has no token.
    Any,
}

impl Hosts {
    /// The hosts for a listener. `is_open` means that viewers need no token.
    pub(crate) const fn of(is_loopback: bool, is_open: bool) -> Self {
        match (is_loopback, is_open) {
            (true, _) => Self::Loopback,
            (false, true) => Self::Addresses,
            (false, false) => Self::Any,
        }
    }

    pub(crate) fn check(self, header: &str) -> Result<(), Error> {
        let authority = header.parse::<Authority>().ok().filter(|_| !header.contains('@'));
        let host = authority.as_ref().map_or("", Authority::host);
        let address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().ok();
        let (is_accepted, other) = match self {
            Self::Any => return Ok(()),
            Self::Loopback => (address.is_some_and(|address| address.is_loopback()), "127.0.0.1"),
            Self::Addresses => (address.is_some(), "an IP address"),
        };
        if is_accepted || host.eq_ignore_ascii_case("localhost") {
            return Ok(());
        }
        let message = format!(
            "invalid header Host \"{}\": open the console at localhost or {other}",
            shortened(header)
        );
        Err(Error::new(ErrorCode::Forbidden, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_accepted_only_from_other_hosts_with_tokens() {
        let accepted = |host| {
            [(true, true), (true, false), (false, true), (false, false)]
                .map(|(is_loopback, is_open)| Hosts::of(is_loopback, is_open).check(host).is_ok())
        };
        for host in ["localhost", "LocalHost:80", "127.0.0.1:5676", "[::1]:1"] {
            assert_eq!(accepted(host), [true; 4], "{host}");
        }
        assert_eq!(accepted("192.0.2.1:5676"), [false, false, true, true]);
        for host in ["", "console.example", "localhost.example", "127.0.0.1.example:1", "a@localhost", "a b"]
        {
            assert_eq!(accepted(host), [false, false, false, true], "{host}");
        }
    }
}
