//! The checks of the header `Host`.
//!
//! A foreign page can let its own DNS name resolve to the address of the port (DNS rebinding). The browser then treats the port as the
//! page's own origin, and sends reads without the header `Origin`.

use std::net::{IpAddr, Ipv4Addr};

use axum::extract::Request;
use axum::http::header;
use axum::http::uri::Authority;

/// The host and port that a request names.
pub(super) fn of(request: &Request) -> Option<&str> {
    let header = request.headers().get(header::HOST).map(|host| host.to_str().unwrap_or_default());
    header.or_else(|| request.uri().authority().map(Authority::as_str))
}

/// Whether a host, with or without a port, is `localhost` or a loopback address.
pub(super) fn is_loopback(host: &str) -> bool {
    address(host).is_some_and(|address| address.is_loopback() || address.is_unspecified())
}

/// Whether a host, with or without a port, is `localhost` or an IP address. No DNS server decides where those lead.
pub(super) fn is_fixed(host: &str) -> bool {
    address(host).is_some()
}

fn address(host: &str) -> Option<IpAddr> {
    let authority = host.parse::<Authority>().ok().filter(|_| !host.contains('@'))?;
    if authority.host().eq_ignore_ascii_case("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    authority.host().trim_matches(['[', ']']).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_its_addresses_are_loopback() {
        for host in ["localhost", "LocalHost:80", "127.0.0.1:2379", "[::1]:1", "0.0.0.0:2379"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in
            ["", "shop.example", "localhost.example", "127.0.0.1.example:1", "a@localhost", "192.0.2.1"]
        {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
