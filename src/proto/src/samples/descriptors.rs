//! Random requests of every operation, valid or not.
//!
//! They are built from the descriptors of the messages, so every operation is covered without code of its own. The names of
//! fields decide which values are likely: few keys, so that requests conflict, and versions that might exist.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost::bytes::BufMut as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use synod_types::PrimitiveKind;

use super::Samples;
use crate::DESCRIPTORS;
use crate::primitive::v1::{Command, Options, Query, command, options, query};

/// A source of random numbers: returns a number below the bound, or 0 if the bound is 0.
pub type Random<'a> = &'a mut dyn FnMut(u64) -> u64;

/// The first field that feature level 4 has added to each of these commands. 0: the whole command.
const LEVEL_4: [(&str, i32); 10] = [
    (".synod.queue.v1.PushRequest", 7),
    (".synod.queue.v1.ReceiveRequest", 8),
    (".synod.queue.v1.WithdrawRequest", 4),
    (".synod.queue.v1.RejectRequest", 5),
    (".synod.queue.v1.CancelRequest", 0),
    (".synod.queue.v1.RetryRequest", 0),
    (".synod.stream.v1.FetchRequest", 6),
    (".synod.stream.v1.WithdrawRequest", 4),
    (".synod.stream.v1.AcknowledgeRequest", 5),
    (".synod.stream.v1.RejectRequest", 6),
];

/// The commands that feature level 5 has added.
const LEVEL_5: [&str; 5] =
    ["map_expire", "map_put_keep_ttl", "map_update_keep_ttl", "queue_set_paused", "queue_add_windows"];

/// The fields that feature level 6 has added to commands and options, by the full name of their message.
const LEVEL_6: &[(&str, i32)] = &[
    (".synod.counter.v1.IncrementRequest", 3),
    (".synod.counter.v1.DecrementRequest", 3),
    (".synod.map.v1.IncrementRequest", 4),
    (".synod.stream.v1.Options", 11),
];

fn needs_level_4(message: &str, field: i32) -> bool {
    LEVEL_4.iter().any(|(name, first)| *name == message && field >= *first)
}

/// The first field of each request that samples leave out; 0: the whole request. A move or a freeze would block all other samples
/// of a keyspace, and its state describes the whole partition. The tests of the keyspace search these.
const OMITTED: [(&str, i32); 5] = [
    (".synod.keyspace.v1.ImportRequest", 6),
    (".synod.keyspace.v1.ImportRequest.Add", 2),
    (".synod.keyspace.v1.ImportRequest.Commit", 3),
    (".synod.keyspace.v1.FreezeRequest", 0),
    (".synod.keyspace.v1.StateRequest", 0),
];

fn is_omitted(message: &str, field: i32) -> bool {
    OMITTED.iter().any(|(name, first)| *name == message && field >= *first)
}

/// All messages by their full name.
pub(super) static MESSAGES: LazyLock<BTreeMap<String, DescriptorProto>> = LazyLock::new(|| {
    let mut messages = BTreeMap::new();
    for file in FileDescriptorSet::decode(DESCRIPTORS).unwrap_or_default().file {
        let package = format!(".{}", file.package());
        add_messages(&package, file.message_type, &mut messages);
    }
    messages
});

fn add_messages(scope: &str, found: Vec<DescriptorProto>, messages: &mut BTreeMap<String, DescriptorProto>) {
    for mut message in found {
        let name = format!("{scope}.{}", message.name());
        add_messages(&name, std::mem::take(&mut message.nested_type), messages);
        message.field.retain(|field| !is_omitted(&name, field.number()) && !is_omitted(field.type_name(), 0));
        messages.insert(name, message);
    }
}

/// The fields of an envelope, such as `Command`, that contain the operations of a primitive type.
pub(super) fn operations(envelope: &str, kind: PrimitiveKind) -> Vec<&'static FieldDescriptorProto> {
    let fields =
        MESSAGES.get(&format!(".synod.primitive.v1.{envelope}")).into_iter().flat_map(|it| &it.field);
    fields.filter(|field| u32::try_from(field.number()).unwrap_or(0) / 100 == kind.number()).collect()
}

impl Samples {
    /// A random command of a primitive type. `index` is that of the partition, near which versions and fencing tokens are.
    pub fn command(&self, kind: PrimitiveKind, index: u64, random: Random<'_>) -> Option<command::Operation> {
        Command::decode(&*self.operation("Command", kind, index, random)?).ok()?.operation
    }

    /// A random query of a primitive type, as for [`Samples::command`].
    pub fn query(&self, kind: PrimitiveKind, index: u64, random: Random<'_>) -> Option<query::Operation> {
        Query::decode(&*self.operation("Query", kind, index, random)?).ok()?.operation
    }

    /// Random options of a primitive type, or `None` if it has none.
    pub fn options(&self, kind: PrimitiveKind, random: Random<'_>) -> Option<options::OfType> {
        Options::decode(&*self.operation("Options", kind, 0, random)?).ok()?.of_type
    }

    /// An encoded message with only one operation of a primitive type.
    fn operation(
        &self,
        message: &str,
        kind: PrimitiveKind,
        index: u64,
        random: Random<'_>,
    ) -> Option<Vec<u8>> {
        let mut of_kind = operations(message, kind);
        // A step of a transfer needs a second partition, which ends it.
        of_kind.retain(|field| !field.name().ends_with("_transfer"));
        of_kind.retain(|field| !(self.is_below(4) && needs_level_4(field.type_name(), 0)));
        of_kind.retain(|field| !(self.is_below(5) && LEVEL_5.contains(&field.name())));
        let field = of_kind.get(usize::try_from(random(of_kind.len() as u64)).ok()?)?;
        let mut encoded = Vec::new();
        self.field(field, index, random, &mut encoded);
        Some(encoded)
    }

    fn message(&self, name: &str, index: u64, random: Random<'_>) -> Vec<u8> {
        let mut encoded = Vec::new();
        let Some(message) = MESSAGES.get(name) else { return encoded };
        let is_choice =
            |field: &&FieldDescriptorProto| field.oneof_index.is_some() && !field.proto3_optional();
        let choices: Vec<_> = message.field.iter().filter(is_choice).collect();
        let chosen = random(choices.len() as u64 + 1);
        let chosen = usize::try_from(chosen).ok().and_then(|at| choices.get(at)).map(|field| field.number());
        for field in &message.field {
            // The partition comes from the enclosing message.
            if field.name() == "partition" || (is_choice(&field) && chosen != Some(field.number())) {
                continue;
            }
            if self.is_below(6) && LEVEL_6.contains(&(name, field.number())) {
                continue;
            }
            // Most requests must also work on a partition whose level is held.
            let is_added = needs_level_4(name, field.number()) && !needs_level_4(name, 0);
            if is_added && (self.is_below(4) || random(3) != 0) {
                continue;
            }
            // An expected number is seldom right, so most requests have none.
            let one_in = if field.name().starts_with("expected") { 8 } else { 2 };
            if field.proto3_optional() && random(one_in) != 0 {
                continue;
            }
            let count = if field.label() == Label::Repeated { random(4) } else { 1 };
            for _ in 0..count {
                self.field(field, index, random, &mut encoded);
            }
        }
        encoded
    }

    /// Encodes a field with a random value. The primitive comes from the enclosing message.
    fn field(&self, field: &FieldDescriptorProto, index: u64, random: Random<'_>, encoded: &mut Vec<u8>) {
        let number = u32::try_from(field.number()).unwrap_or(0);
        let name = field.name();
        let mut bytes = |value: Vec<u8>| {
            encode_key(number, WireType::LengthDelimited, encoded);
            encode_varint(value.len() as u64, encoded);
            encoded.extend(value);
        };
        match field.r#type() {
            Type::Message if name != "primitive" => bytes(self.message(field.type_name(), index, random)),
            Type::Message => {}
            Type::String => bytes(text(name, random).into()),
            Type::Bytes => bytes(value(random)),
            Type::Double => {
                encode_key(number, WireType::SixtyFourBit, encoded);
                encoded.put_f64_le(random(9) as f64 / 4.0 - 0.5);
            }
            kind => {
                let value = match kind {
                    Type::Bool => random(2),
                    Type::Enum => random(3),
                    _ => number_for(name, index, random),
                };
                encode_key(number, WireType::Varint, encoded);
                encode_varint(value, encoded);
            }
        }
    }
}

fn pick<T: Copy + Default>(from: &[T], random: Random<'_>) -> T {
    usize::try_from(random(from.len() as u64)).ok().and_then(|at| from.get(at)).copied().unwrap_or_default()
}

fn text(name: &str, random: Random<'_>) -> &'static str {
    if name == "request_id" {
        return pick(&["r1", "r2", "r3", "r4"], random);
    }
    pick(&["a", "ab", "b", "a", "ab", "b", "c", ""], random)
}

fn value(random: Random<'_>) -> Vec<u8> {
    match random(8) {
        0 => Vec::new(),
        1..5 => vec![b'0' + u8::try_from(random(3)).unwrap_or(0)],
        5 | 6 => b"same".to_vec(),
        _ => vec![b'x'; usize::try_from(random(700)).unwrap_or(0)],
    }
}

fn number_for(name: &str, index: u64, random: Random<'_>) -> u64 {
    let recent = index.saturating_sub(random(6));
    match name {
        "receipt" | "receipts" => recent * 1_024 + random(3),
        _ if name.contains("version") || name.contains("fence") => pick(&[0, 0, recent], random),
        "begun_at" => recent,
        _ if name.ends_with("_ms") => pick(&[0, 1, 50, 100, 100, 300, 2_000], random),
        _ => random(6),
    }
}
