//! The check of the header `Host`, on a port that is only for the programs of one machine.
//!
//! A foreign page can let its own DNS name resolve to a loopback address (DNS rebinding). The browser then treats the port as the
//! page's own origin, and sends reads without the header `Origin`.

use std::net::IpAddr;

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
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
        return false;
    };
    let address = authority.host().trim_matches(['[', ']']).parse::<IpAddr>();
    authority.host().eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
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
