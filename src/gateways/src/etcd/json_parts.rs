//! Converts a large message to JSON while it arrives, one field at a time.

use bytes::{Buf as _, BytesMut};
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use tonic::Status;

use super::field::Field;
use super::json::json;

/// A larger message is converted in parts, unless it consists of scalars.
pub(super) const WHOLE_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };

/// A message whose JSON object is not closed yet.
struct Object {
    descriptor: MessageDescriptor,
    /// The size of the fields that have not begun.
    left: usize,
    /// The elements of a list must follow each other.
    last: Option<FieldDescriptor>,
}

impl Object {
    /// Writes what precedes the next value.
    fn begin(&mut self, field: &FieldDescriptor, text: &mut String) {
        match self.last.replace(field.clone()) {
            Some(last) if last == *field => return text.push(','),
            Some(last) => text.push_str(if last.is_list() { "]," } else { "," }),
            None => {}
        }
        text.push_str(&label(field));
    }
}

/// The text before the first value of a field.
fn label(field: &FieldDescriptor) -> String {
    format!("\"{}\":{}", field.name(), if field.is_list() { "[" } else { "" })
}

pub(super) struct Converter {
    /// The innermost one is last.
    open: Vec<Object>,
    text: String,
}

impl Converter {
    pub(super) fn new(descriptor: MessageDescriptor, length: usize) -> Self {
        Self { open: vec![Object { descriptor, left: length, last: None }], text: "{".to_owned() }
    }

    pub(super) const fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Takes the complete fields from the received bytes, and returns their text.
    pub(super) fn convert(&mut self, received: &mut BytesMut) -> Result<String, Status> {
        while let Some(object) = self.open.last_mut() {
            if object.left == 0 {
                self.text.push_str(if object.last.as_ref().is_some_and(FieldDescriptor::is_list) {
                    "]}"
                } else {
                    "}"
                });
                self.open.pop();
                continue;
            }
            let Some(Field { number, header_bytes, bytes }) = Field::first(received) else { break };
            let field =
                object.descriptor.get_field(number).filter(|_| bytes <= object.left).ok_or_else(invalid)?;
            let nested =
                field.kind().as_message().filter(|it| bytes > WHOLE_BYTES_MAX && has_messages(it)).cloned();
            if nested.is_none() && received.len() < bytes {
                break;
            }
            object.left -= bytes;
            object.begin(&field, &mut self.text);
            if let Some(descriptor) = nested {
                received.advance(header_bytes);
                self.text.push('{');
                self.open.push(Object { descriptor, left: bytes - header_bytes, last: None });
            } else {
                let alone = json(&object.descriptor, received.split_to(bytes).freeze())?;
                let value =
                    alone.get(1 + label(&field).len()..alone.len() - 1 - usize::from(field.is_list()));
                self.text.push_str(value.ok_or_else(invalid)?);
            }
        }
        Ok(std::mem::take(&mut self.text))
    }
}

fn has_messages(descriptor: &MessageDescriptor) -> bool {
    descriptor.fields().any(|field| field.kind().as_message().is_some())
}

fn invalid() -> Status {
    Status::internal("cannot convert the response: it has an invalid field")
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_reflect::DescriptorPool;
    use synod_proto::ETCD_DESCRIPTORS;
    use synod_proto::etcd::etcdserverpb::response_op::Response;
    use synod_proto::etcd::etcdserverpb::{RangeResponse, ResponseHeader, ResponseOp, TxnResponse};
    use synod_proto::etcd::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn parts_are_the_text_of_the_whole_message() {
        let header = Some(ResponseHeader { revision: 7, ..Default::default() });
        let key = |bytes| KeyValue {
            key: "k".into(),
            value: vec![1; bytes].into(),
            version: 1,
            ..Default::default()
        };
        let range = |sizes: &[usize]| {
            let kvs = sizes.iter().copied().map(key).collect();
            ResponseOp {
                response: Some(Response::ResponseRange(RangeResponse { header, kvs, more: true, count: 9 })),
            }
        };
        let transaction = |responses| TxnResponse { header, succeeded: true, responses };
        let nested = transaction(vec![range(&[]), range(&[3_000, 0, 1])]);
        let nested = ResponseOp { response: Some(Response::ResponseTxn(nested)) };
        let encoded = transaction(vec![range(&[1]), nested, range(&[600, 600])]).encode_to_vec();
        let pool = DescriptorPool::decode(ETCD_DESCRIPTORS).unwrap();
        let descriptor = pool.get_message_by_name("etcdserverpb.TxnResponse").unwrap();
        let expected = json(&descriptor, encoded.clone().into()).unwrap();
        for part_bytes in [1, 100, encoded.len()] {
            let mut converter = Converter::new(descriptor.clone(), encoded.len());
            let mut received = BytesMut::new();
            let mut text = String::new();
            for part in encoded.chunks(part_bytes) {
                assert!(!converter.is_done());
                received.extend_from_slice(part);
                text += &converter.convert(&mut received).unwrap();
            }
            assert!(converter.is_done());
            assert_eq!(text, expected, "{part_bytes}");
        }
    }
}
