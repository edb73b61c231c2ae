//! The RPC transport and TLS.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::{
    Acceptor, Cluster, Error, IdGenerator, MemoryLog, Observer, Proposer, RPC_VALUE_BYTES_MAX, Rpc,
    RpcServer, Security,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    pub(super) fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap())
    }

    /// A certificate and its key.
    fn sign(&self, host: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new([host.to_owned()]).unwrap().signed_by(&key, &self.0);
        (certificate.unwrap().pem(), key.serialize_pem())
    }

    /// Trusts this CA, and presents a certificate of the signer.
    pub(super) fn security(&self, signer: &Self, host: &str) -> Security {
        let (certificate, key) = signer.sign(host);
        Security::tls(self.0.pem().as_bytes(), certificate.as_bytes(), key.as_bytes()).unwrap()
    }
}

pub(super) fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

/// Waits until a condition holds.
pub(super) fn eventually(mut condition: impl FnMut() -> bool) {
    let deadline = std::time::Instant::now() + TIMEOUT;
    while !condition() {
        assert!(std::time::Instant::now() < deadline, "the condition never holds");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn serve(log: MemoryLog, security: &Security) -> (RpcServer, String) {
    let (listener, address) = listen();
    (RpcServer::start(listener, Acceptor::open(log).unwrap(), security.clone()).unwrap(), address)
}

fn proposer(transport: Rpc) -> Proposer {
    Proposer::new(Cluster::new(transport), IdGenerator::open(1, MemoryLog::default()).unwrap())
}

#[test]
fn large_value_is_chosen_over_tls_while_an_acceptor_is_silent() {
    let ca = Ca::new();
    let security = ca.security(&ca, "127.0.0.1");
    let (first, second) = (serve(MemoryLog::default(), &security), serve(MemoryLog::default(), &security));
    let silent = listen();
    let connect = || Rpc::new(&[&silent.1, &first.1, &second.1], &security).unwrap();
    let mut proposer = proposer(connect());
    assert!(proposer.proposal(vec![0; RPC_VALUE_BYTES_MAX]).is_ok());
    assert!(matches!(proposer.proposal(vec![0; RPC_VALUE_BYTES_MAX + 1]), Err(Error::TooLarge(_))));
    let value: Vec<u8> = (0..=250).cycle().take(300_000).collect();
    let mut proposal = proposer.proposal(value.clone()).unwrap();
    assert_eq!(proposer.append(&mut proposal, TIMEOUT).unwrap(), 0);
    assert!(Observer::new(Cluster::new(connect())).receive(TIMEOUT).unwrap() == (0, value));
}

#[test]
fn acceptor_stores_nothing_unless_both_certificates_are_valid() {
    let (ca, other, host) = (Ca::new(), Ca::new(), "127.0.0.1");
    for (case, server, client) in [
        ("client of another CA", ca.security(&ca, host), ca.security(&other, host)),
        ("server of another CA", ca.security(&other, host), ca.security(&ca, host)),
        ("server of another host", ca.security(&ca, "other.test"), ca.security(&ca, host)),
        ("client without TLS", ca.security(&ca, host), Security::plain_text()),
        ("server without TLS", Security::plain_text(), ca.security(&ca, host)),
    ] {
        let log = MemoryLog::default();
        let (_server, address) = serve(log.clone(), &server);
        let transport = Rpc::new(&[&address], &client).unwrap();
        let problems = transport.problems();
        let mut proposer = proposer(transport);
        let mut proposal = proposer.proposal("blue").unwrap();
        eventually(|| {
            let appended = proposer.append(&mut proposal, Duration::from_millis(20));
            assert!(matches!(appended, Err(Error::Timeout)), "{case}");
            problems.list().iter().any(|problem| problem.starts_with(&address))
        });
        assert!(log.records().is_empty(), "{case}");
    }
}

#[test]
fn invalid_tls_argument_is_named() {
    let ca = Ca::new();
    let (root, (certificate, key), (_, other_key)) = (ca.0.pem(), ca.sign("a.test"), ca.sign("a.test"));
    for (field, root, certificate, key) in [
        ("ca", "", &*certificate, &*key),
        ("certificate", &root, &key, &key),
        ("key", &root, &certificate, "text"),
        ("key", &root, &certificate, &other_key),
    ] {
        let error = Security::tls(root.as_bytes(), certificate.as_bytes(), key.as_bytes()).err().unwrap();
        assert_eq!(error.field, field, "{error}");
    }
}

#[test]
fn server_closes_a_connection_with_an_oversized_message_and_continues() {
    let (_server, address) = serve(MemoryLog::default(), &Security::plain_text());
    let mut tcp = TcpStream::connect(&address).unwrap();
    tcp.write_all(&u32::MAX.to_be_bytes()).unwrap();
    tcp.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(tcp.read(&mut [0]).unwrap(), 0);
    let mut proposer = proposer(Rpc::new(&[address], &Security::plain_text()).unwrap());
    let mut proposal = proposer.proposal("blue").unwrap();
    assert_eq!(proposer.append(&mut proposal, TIMEOUT).unwrap(), 0);
}
