//! Converts responses of nodes to JSON of a bounded size.
//!
//! - Numbers of 64 bits are strings, because JavaScript would round them.
//! - Bytes are `{"size": …, "hex": …}`. `hex` can have only the first bytes.
//! - A list `NAME` that was cut has the number of the missing items in `NAMEOmitted`.

use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage as _, Value as Field};
use serde_json::{Map, Value, json};

/// Maximum length of a list.
pub(super) const LIST_MAX: usize = 100;

/// Maximum size of a string or key. Pages continue after a key, so this is more than the default limit of keys.
const KEY_BYTES_MAX: usize = 8 << 10;

/// Fields of bytes that are keys or continue a listing.
const KEYS: [&str; 3] = ["key", "next", "next_key"];

/// Lists end when the result has about this size.
const RESULT_BYTES_MAX: usize = 1 << 20;

/// What a field counts in addition to its content.
const FIELD_BYTES: usize = 24;

/// Converts the messages of one result.
pub(super) struct Converter {
    /// How many bytes of each value are kept.
    value_bytes: usize,
    used: usize,
}

impl Converter {
    pub(super) const fn new(value_bytes: usize) -> Self {
        Self { value_bytes, used: 0 }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.used >= RESULT_BYTES_MAX
    }

    pub(super) fn message(&mut self, message: &DynamicMessage) -> Map<String, Value> {
        let mut object = Map::new();
        for field in message.descriptor().fields() {
            if field.supports_presence() && !message.has_field(&field) {
                continue;
            }
            let value = message.get_field(&field);
            let converted = self.value(&field, &value);
            if let Some((all, kept)) = value.as_list().zip(converted.as_array())
                && all.len() > kept.len()
            {
                object.insert(format!("{}Omitted", field.json_name()), (all.len() - kept.len()).into());
            }
            object.insert(field.json_name().to_owned(), converted);
        }
        object
    }

    fn value(&mut self, field: &FieldDescriptor, value: &Field) -> Value {
        self.used += FIELD_BYTES;
        match value {
            Field::Bool(value) => (*value).into(),
            Field::I32(number) => (*number).into(),
            Field::U32(number) => (*number).into(),
            Field::F32(number) => (*number).into(),
            Field::F64(number) => (*number).into(),
            Field::I64(number) => number.to_string().into(),
            Field::U64(number) => number.to_string().into(),
            Field::EnumNumber(number) => {
                let named = field.kind().as_enum().and_then(|values| values.get_value(*number));
                named.map_or_else(|| number.to_string(), |named| named.name().to_owned()).into()
            }
            Field::String(text) => {
                let kept = text.get(..text.floor_char_boundary(KEY_BYTES_MAX)).unwrap_or_default();
                self.used += kept.len();
                if kept.len() < text.len() { format!("{kept}…").into() } else { kept.into() }
            }
            Field::Bytes(bytes) => {
                let max = if KEYS.contains(&field.name()) { KEY_BYTES_MAX } else { self.value_bytes };
                let digits = bytes.iter().take(max).flat_map(|byte| [byte >> 4, byte & 15]);
                let hex: String = digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect();
                self.used += hex.len();
                json!({"size": bytes.len(), "hex": hex})
            }
            Field::Message(message) => self.message(message).into(),
            Field::List(items) => {
                let items = items.iter().take(LIST_MAX);
                items.map_while(|item| (!self.is_full()).then(|| self.value(field, item))).collect()
            }
            // Only cursors have maps, and the pages do not use them.
            Field::Map(_) => Value::Null,
        }
    }
}
