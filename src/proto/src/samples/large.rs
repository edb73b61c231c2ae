//! Random requests at the default limits: many items, large values, long filters and high numbers.
//!
//! They are built from the descriptors of the messages, so a new operation is covered without code of its own.

use prost::Message as _;
use prost::bytes::BufMut as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use synod_types::PrimitiveKind;

use super::SeededRandom;
use super::descriptors::{MESSAGES, operations};
use crate::primitive::v1::{Command, Options, Query, command, options, query};

/// The size of a request, with space for its envelope.
const REQUEST_BYTES: usize = 1_400_000;

/// The shapes of requests: the number of items in a list, and the size of a value.
const SHAPES: [(u64, usize); 7] =
    [(1, 1 << 20), (1, 1 << 20), (1, 8), (64, 16 << 10), (128, 8 << 10), (128, 8), (1_000, 8)];

/// A request. With the same seed and another round, it has the same shape and other keys.
#[derive(Clone, Copy, Debug)]
pub struct Large {
    kind: PrimitiveKind,
    seed: u64,
    round: u64,
}

impl Large {
    /// A request of a primitive type.
    pub const fn new(kind: PrimitiveKind, seed: u64, round: u64) -> Self {
        Self { kind, seed, round }
    }

    /// The request as a command.
    pub fn command(self) -> Option<command::Operation> {
        let mut operation = Command::decode(&*self.encode("Command")?).ok()?.operation?;
        if let command::Operation::QueuePush(push) = &mut operation {
            super::queue::fit_records(push);
        }
        Some(operation)
    }

    /// The request as a query.
    pub fn query(self) -> Option<query::Operation> {
        Query::decode(&*self.encode("Query")?).ok()?.operation
    }

    /// The request as options, or `None` if the type has none.
    pub fn options(self) -> Option<options::OfType> {
        Options::decode(&*self.encode("Options")?).ok()?.of_type
    }

    fn encode(self, envelope: &str) -> Option<Vec<u8>> {
        let mut random = SeededRandom::new(self.seed);
        let (operation, (items, value_bytes)) =
            (random.pick(&operations(envelope, self.kind))?, random.pick(&SHAPES)?);
        let text_bytes = random.pick(&[1, 1, 120, 250])?;
        let mut writer =
            Writer { random, items, value_bytes, text_bytes, item: self.round * items, left: REQUEST_BYTES };
        let mut encoded = Vec::new();
        writer.field(operation, &mut encoded);
        Some(encoded)
    }
}

struct Writer {
    random: SeededRandom,
    items: u64,
    value_bytes: usize,
    text_bytes: usize,
    /// The number of the current item, from which its keys are made.
    item: u64,
    /// How many bytes the request can still have.
    left: usize,
}

impl Writer {
    fn message(&mut self, name: &str) -> Vec<u8> {
        let mut encoded = Vec::new();
        let fields = MESSAGES.get(name).map_or(&[][..], |message| &message.field);
        let is_choice =
            |field: &&FieldDescriptorProto| field.oneof_index.is_some() && !field.proto3_optional();
        let chosen = self.random.pick(&fields.iter().filter(is_choice).collect::<Vec<_>>());
        for field in fields {
            let is_content = matches!(field.r#type(), Type::String | Type::Bytes | Type::Message);
            let is_condition =
                ["primitive", "partition", "identity", "expected", "version", "fence", "lease", "ignore"]
                    .iter()
                    .any(|word| field.name().contains(word));
            if is_choice(&field) {
                if chosen == Some(field) {
                    self.field(field, &mut encoded);
                }
            } else if field.label() == Label::Repeated {
                self.list(field, &mut encoded);
            } else if !is_condition && (self.random.one_in(2) || (is_content && !field.proto3_optional())) {
                self.field(field, &mut encoded);
            }
        }
        encoded
    }

    /// Items of the same shape. Lists in them are short.
    fn list(&mut self, field: &FieldDescriptorProto, encoded: &mut Vec<u8>) {
        let (items, first, shape) = (self.items, self.item, self.random.split());
        let count = if self.random.one_in(4) { 0 } else { items };
        let after = std::mem::replace(&mut self.random, shape.clone());
        self.items = u64::from(items > 1);
        for item in first..first + count {
            (self.random, self.item) = (shape.clone(), item);
            self.field(field, encoded);
        }
        (self.random, self.items, self.item) = (after, items, first);
    }

    fn field(&mut self, field: &FieldDescriptorProto, encoded: &mut Vec<u8>) {
        let number = u32::try_from(field.number()).unwrap_or(0);
        let content = match field.r#type() {
            Type::Message => self.message(field.type_name()),
            Type::String | Type::Bytes => self.text(field.name()),
            Type::Double => {
                encode_key(number, WireType::SixtyFourBit, encoded);
                let fraction = (self.item.wrapping_mul(0x9e37_79b9) % 1_000_000) as f64 / 1e6;
                return encoded.put_f64_le(self.random.pick(&[fraction, fraction, 1e-4, 1e3]).unwrap_or(0.0));
            }
            kind => {
                encode_key(number, WireType::Varint, encoded);
                return encode_varint(self.number(kind, field.name()), encoded);
            }
        };
        encode_key(number, WireType::LengthDelimited, encoded);
        encode_varint(content.len() as u64, encoded);
        encoded.extend(content);
    }

    fn text(&mut self, name: &str) -> Vec<u8> {
        let (filler, bytes) = match name {
            "range_end" => return vec![0; usize::from(self.random.one_in(2))],
            "prefix" | "start" | "end" | "after" => return Vec::new(),
            "consumer" => return b"0".to_vec(),
            "value" | "values" | "payload" | "data" => ("x", self.value_bytes),
            "subject" | "subjects" | "filter" | "filters" => ("a.", self.text_bytes),
            _ => ("x", self.text_bytes),
        };
        // The number is at the end, so a comparison must read everything.
        let text =
            filler.repeat((bytes.min(self.left) / filler.len()).saturating_sub(4)) + &self.item.to_string();
        self.left = self.left.saturating_sub(text.len());
        text.into()
    }

    fn number(&mut self, kind: Type, name: &str) -> u64 {
        let choices: &[u64] = match kind {
            Type::Bool => &[0, 1],
            Type::Enum => &[0, 1, 1, 2, 3, 4],
            _ if name.ends_with("_ms") => &[1_000, 60_000],
            _ if name.contains("sequence") || name.contains("revision") => &[self.item + 1],
            _ => &[1, 16, 128, 128, 1_000, 10_000, 65_536, 10_000_000],
        };
        self.random.pick(choices).unwrap_or(0)
    }
}
