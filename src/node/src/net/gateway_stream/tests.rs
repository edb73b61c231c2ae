//! Tests of delayed pings, overwritten authorities and collected writes.

use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::{Instant, timeout};

use super::pings::{DELAY, PING, PREFACE, WRITTEN_BYTES_MAX};
use super::*;

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

fn connect(capacity: usize) -> (DuplexStream, GatewayStream<DuplexStream>) {
    let (client, server) = duplex(capacity);
    (client, GatewayStream::new(server))
}

/// All bytes that arrive without waiting.
fn available(stream: &mut (impl AsyncRead + Unpin)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 << 20);
    while tokio::task::unconstrained(stream.read_buf(&mut bytes)).now_or_never().is_some() {}
    bytes
}

#[tokio::test(start_paused = true)]
async fn ping_of_the_go_client_arrives_after_the_delay_and_other_frames_at_once() {
    let (mut client, mut server) = connect(1_000);
    let (data, keep_alive) = (frame(0, 0, &PING), frame(6, 0, &[0; 8]));
    client.write_all(&[PREFACE, &data, &PING, &keep_alive, &frame(4, 0, &[]), &PING].concat()).await.unwrap();
    assert_eq!(available(&mut server), [PREFACE, &data, &keep_alive, &frame(4, 0, &[]), &PING].concat());
    for _ in 0..2 {
        let (started, mut ping) = (Instant::now(), [0; 17]);
        server.read_exact(&mut ping).await.unwrap();
        assert_eq!((ping, started.elapsed()), (PING, DELAY));
        client.write_all(&PING).await.unwrap();
    }
    drop(client);
    assert_eq!(server.read(&mut [0; 17]).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn large_transfer_ends_the_delay_of_a_ping() {
    let (mut client, mut server) = connect(1 << 20);
    client.write_all(&[PREFACE, &PING].concat()).await.unwrap();
    assert_eq!(available(&mut server), PREFACE);
    server.write_all(&[0; WRITTEN_BYTES_MAX - 1]).await.unwrap();
    assert_eq!(available(&mut server), b"");
    server.write_all(&[0]).await.unwrap();
    assert_eq!(available(&mut server), PING);
}

#[tokio::test(start_paused = true)]
async fn delayed_ping_never_splits_a_frame_or_a_header_block() {
    let block = [frame(1, 0, b"first"), frame(9, 0, b""), frame(9, 4, b"last")].concat();
    for cut in 1..block.len() {
        let (mut client, mut server) = connect(1_000);
        client.write_all(&[PREFACE, &PING, &block[..cut]].concat()).await.unwrap();
        let mut read = available(&mut server);
        assert!(timeout(2 * DELAY, server.read_buf(&mut read)).await.is_err(), "{cut}");
        client.write_all(&block[cut..]).await.unwrap();
        read.extend(available(&mut server));
        assert_eq!(read, [PREFACE, &block, &PING].concat(), "{cut}");
    }
}

#[tokio::test]
async fn only_the_authority_changes_wherever_frames_and_reads_end() {
    // An indexed field, a size of the table, a long value, a similar name, and three forms of the authority.
    let block = |plain: &[u8], coded: &[u8]| {
        let others = [&b"\x83\x3f\xe1\x1f\x44\x7f\x01"[..], &[0x41; 128], b"\0\x0a:authoritx\x01#"].concat();
        let coded_name = b"\x10\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x02";
        [&others[..], b"\x41\x83", coded, b"\0\x0a:authority\x02", plain, coded_name, plain].concat()
    };
    let (sent, expected) = (block(b"#/", b"123"), block(b"aa", b"\xff\xef\xef"));
    for cut in 0..=sent.len() {
        let frames = |block: &[u8]| {
            // With padding and a priority.
            let first = frame(1, 0x28, &[b"\x03\x41\x01#\x41\x01", &block[..cut], b"\x41\x01#"].concat());
            [PREFACE, &first, &frame(9, 4, &block[cut..]), &frame(0, 0, b"\x41\x01#")].concat()
        };
        let ((mut client, mut server), mut read) = (connect(1_000), Vec::new());
        for part in frames(&sent).chunks(cut + 1) {
            client.write_all(part).await.unwrap();
            read.extend(available(&mut server));
        }
        assert_eq!(read, frames(&expected), "{cut}");
    }
}

#[tokio::test]
async fn bytes_of_other_protocols_are_not_changed() {
    for padding in 0..40 {
        let (mut client, mut server) = connect(1_000);
        let request = [&b"POST / HTTP/1.1\r\n\r\n"[..], &vec![0; padding], &PING].concat();
        client.write_all(&request).await.unwrap();
        assert_eq!(available(&mut server), request);
    }
}

#[tokio::test]
async fn frames_with_data_wait_for_the_second_flush_or_another_frame() {
    let (mut client, mut server) = connect(1_000);
    for (end, expected) in [(&b""[..], &b"abcd"[..]), (b"e", b"abcde")] {
        for (header, data) in [(b"a", b"b"), (b"c", b"d")] {
            assert_eq!(server.write_vectored(&[IoSlice::new(header), IoSlice::new(data)]).await.unwrap(), 2);
            server.flush().await.unwrap();
        }
        assert_eq!(available(&mut client), b"");
        server.write_all(end).await.unwrap();
        server.flush().await.unwrap();
        assert_eq!(available(&mut client), expected);
    }
}

#[tokio::test]
async fn slow_client_receives_all_bytes_in_order_and_few_are_collected() {
    let (mut client, mut server) = connect(5_000);
    let sizes = [10, 16_384, 16_384, 60_000, 200_000, 1, 30_000];
    let expected: Vec<u8> = (0..sizes.iter().sum::<usize>()).map(|number| (number % 251) as u8).collect();
    let write = async {
        let mut rest = &expected[..];
        for size in sizes {
            let (header, data) = rest.split_off(..size).unwrap().split_at(1);
            server.write_all_buf(&mut bytes::Buf::chain(header, data)).await.unwrap();
            assert!(server.collected.len() <= COLLECTED_BYTES_MAX);
        }
        server.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    tokio::join!(write, client.read_to_end(&mut received)).1.unwrap();
    assert!(received == expected);
}
