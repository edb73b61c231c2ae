//! The exact bytes of requests and responses, without the generated messages.

use bytes::{Buf as _, BufMut as _, Bytes};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::client::Synod;

/// Passes the bytes of messages on.
#[derive(Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

async fn send(channel: &Channel, path: &'static str, request: Vec<u8>) -> Bytes {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let response = grpc.unary(Request::new(request.into()), PathAndQuery::from_static(path), Raw).await;
    response.unwrap_or_else(|status| panic!("{path}: {status}")).into_inner()
}

fn varint(mut value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

/// A field with a number.
fn number(field: u8, value: u64) -> Vec<u8> {
    [vec![field << 3], varint(value)].concat()
}

/// A field with bytes.
fn data(field: u8, value: &[u8]) -> Vec<u8> {
    [vec![field << 3 | 2], varint(value.len() as u64), value.to_vec()].concat()
}

/// The header of a request to the primitive "p".
fn header(session: u64, sequence: u64) -> Vec<u8> {
    let name = data(1, b"p");
    let header = if session == 0 {
        data(1, &name)
    } else {
        [data(1, &name), number(2, session), number(3, session), number(4, sequence)].concat()
    };
    data(1, &header)
}

/// The fields of a message: the number, and either a number or bytes.
fn fields(mut message: Bytes) -> Vec<(u8, u64, Bytes)> {
    fn read(message: &mut Bytes) -> u64 {
        let (mut value, mut shift) = (0, 0);
        loop {
            let byte = message.get_u8();
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return value;
            }
            shift += 7;
        }
    }
    let mut fields = Vec::new();
    while message.has_remaining() {
        let key = message.get_u8();
        let value = read(&mut message);
        let is_number = key & 7 == 0;
        let bytes = if is_number { Bytes::new() } else { message.split_to(value as usize) };
        fields.push((key >> 3, if is_number { value } else { 0 }, bytes));
    }
    fields
}

/// The session and the index in the header of a response, and the other fields.
fn response(message: Bytes) -> (u64, u64, Vec<(u8, u64, Bytes)>) {
    let mut fields_of_response = fields(message);
    let (first, _, header) = fields_of_response.remove(0);
    assert_eq!(first, 1, "the header is the first field");
    let header = fields(header);
    let find = |field| header.iter().find(|(number, ..)| *number == field).map_or(0, |(_, value, _)| *value);
    (find(1), find(2), fields_of_response)
}

#[tokio::test]
async fn messages_have_the_exact_bytes() {
    let synod = Synod::start(1, 1).await;
    let channel = synod.partitions().await.remove(0);
    // 30 seconds, as the clients encode them: nanoseconds -64771072.
    let timeout = data(2, &[number(1, 30), number(2, (-64_771_072_i64).cast_unsigned())].concat());
    let created = send(&channel, "/atomix.map.MapService/Create", [header(0, 0), timeout].concat()).await;
    let (session, index, others) = response(created);
    assert_eq!((session, others.len()), (index, 0));
    assert!(session > 0);

    let put = [header(session, 1), data(2, b"k"), data(3, b"v")].concat();
    let (_, version, others) = response(send(&channel, "/atomix.map.MapService/Put", put).await);
    assert!(version > session && others.is_empty(), "status 0 is not encoded");
    let get = [header(session, 1), data(2, b"k")].concat();
    let (_, _, found) = response(send(&channel, "/atomix.map.MapService/Get", get).await);
    assert_eq!(found, [(2, 0, "v".into()), (3, version, Bytes::new())]);
    let wrong = [header(session, 2), data(2, b"k"), data(3, b"w"), number(4, 1)].concat();
    let (_, _, rejected) = response(send(&channel, "/atomix.map.MapService/Put", wrong).await);
    assert_eq!(rejected, [(2, 3, Bytes::new()), (3, 0, "v".into()), (4, version, Bytes::new())]);
    let remove = [header(session, 3), data(2, b"k"), number(4, version)].concat();
    let (_, _, removed) = response(send(&channel, "/atomix.map.MapService/Remove", remove).await);
    assert_eq!(removed, [(3, 0, "v".into()), (4, version, Bytes::new())]);
    let close = [header(session, 3), number(2, 1)].concat();
    response(send(&channel, "/atomix.map.MapService/Close", close).await);

    for (path, fields_of_request, expected) in [
        ("/atomix.set.SetService/Add", data(2, b"a"), (3, 1)),
        ("/atomix.set.SetService/Contains", data(2, b"a"), (2, 1)),
        ("/atomix.set.SetService/Size", Vec::new(), (2, 1)),
        ("/atomix.set.SetService/Remove", data(2, b"a"), (3, 1)),
        ("/atomix.set.SetService/Close", number(2, 1), (0, 0)),
        ("/atomix.counter.CounterService/Increment", number(2, 5), (3, 5)),
        ("/atomix.counter.CounterService/Decrement", number(2, 1), (3, 4)),
        ("/atomix.counter.CounterService/Get", Vec::new(), (2, 4)),
        ("/atomix.counter.CounterService/CheckAndSet", [number(2, 4), number(3, 9)].concat(), (2, 1)),
        ("/atomix.counter.CounterService/Set", number(2, 1), (2, 9)),
        ("/atomix.counter.CounterService/Close", number(2, 1), (0, 0)),
        ("/atomix.lock.LockService/IsLocked", Vec::new(), (0, 0)),
        ("/atomix.value.ValueService/Get", Vec::new(), (0, 0)),
        ("/atomix.election.LeaderElectionService/GetLeadership", Vec::new(), (0, 0)),
    ] {
        let request = [header(0, 0), fields_of_request].concat();
        let (_, _, others) = response(send(&channel, path, request).await);
        let last = others.last().map_or((0, 0), |(field, value, _)| (*field, *value));
        assert_eq!(last, expected, "{path}");
    }
}
