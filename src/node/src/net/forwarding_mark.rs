//! Recognizes the connections of other nodes on the port for clients, where they have a reserve.
//!
//! A node marks its connections with an unusual value in its HTTP/2 settings. These come before the first call, and any server
//! accepts them.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The value of `SETTINGS_MAX_HEADER_LIST_SIZE` that a node sends. Nodes of all versions must agree on it.
pub(super) const HEADER_LIST_BYTES: u32 = (16 << 10) + 5_678;

const SETTING_ID: [u8; 2] = [0, 6];

/// The preface of a client, and the header of its first frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;

/// Reads the start of a connection, and returns it if it is that of a node.
pub(super) async fn read_marked(connection: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut start = [0; PREFACE.len() + FRAME_HEADER_BYTES];
    connection.read_exact(&mut start).await?;
    // The length has 3 bytes, and 4 is the type SETTINGS.
    let Some([0, 0, length, 4, ..]) = start.strip_prefix(PREFACE) else { return Ok(None) };
    let mut settings = vec![0; usize::from(*length)];
    connection.read_exact(&mut settings).await?;
    let mark = [&SETTING_ID[..], &HEADER_LIST_BYTES.to_be_bytes()].concat();
    Ok(settings.chunks(mark.len()).any(|setting| setting == mark).then(|| [&start[..], &settings].concat()))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tonic::Code;
    use tonic::transport::{Channel, Endpoint};
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use crate::net::accept::Acceptor;
    use crate::net::dialer::Dialer;
    use crate::net::tls::{Port, serve};

    async fn call(channel: &Channel) -> Result<(), Code> {
        let response = HealthClient::new(channel.clone()).check(HealthCheckRequest::default()).await;
        response.map(drop).map_err(|status| status.code())
    }

    #[tokio::test]
    async fn only_nodes_get_the_reserve_of_a_full_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let acceptor = Acceptor::new(listener, 1, Default::default()).with_reserve(1);
        let (_reporter, health) = tonic_health::server::health_reporter();
        let incoming = serve(acceptor, None, Port::Clients, Default::default());
        tokio::spawn(crate::grpc_server().add_service(health).serve_with_incoming(incoming));
        let client = || Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy();
        let first = client();
        assert_eq!(call(&first).await, Ok(()));
        assert_eq!(call(&client()).await, Err(Code::ResourceExhausted));
        let connect = async || {
            let node = Dialer::new(None).connect(&address).await.ok()?;
            call(&node).await.ok().map(|()| node)
        };
        let node = synod_harness::eventually("a node connects", connect).await;
        assert!(connect().await.is_none(), "the reserve is limited");
        drop(node);
        synod_harness::eventually("its place is free again", connect).await;
    }
}
