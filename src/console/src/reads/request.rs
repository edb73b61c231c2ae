//! Builds the request of a method from parameters.

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage as _, Value};
use synod_controller::service::GroupKey;
use synod_proto::primitive::v1::{MessageState, PrimitiveReference};
use synod_types::{DEFAULT_APPLICATION, Error, ErrorCode, PrimitiveKind, PrimitiveName, shortened};

use super::json::LIST_MAX;
use super::table::{self, Row};
use crate::parameters::{Parameters, invalid};

/// The `limit` of a request without this parameter.
const LIMIT_DEFAULT: u64 = 50;

/// A call to a node.
pub(super) struct Call {
    pub(super) group: GroupKey,
    pub(super) application: String,
    /// As in the table.
    pub(super) method: &'static str,
    pub(super) request: DynamicMessage,
}

impl Call {
    pub(super) fn of(&(_, method, fields): &Row, parameters: &mut Parameters) -> Result<Self, Error> {
        let group = parameters.group()?;
        let application = parameters.application()?.unwrap_or_else(|| DEFAULT_APPLICATION.to_owned());
        let name = parameters.required("name")?;
        PrimitiveName::new(name.as_str()).map_err(|error| invalid("name", error.message()))?;
        let primitive = PrimitiveReference {
            group: format!("{}/{}", group.0, group.1),
            application: application.clone(),
            name,
            ..PrimitiveReference::default()
        };
        let mut request = DynamicMessage::new(table::method(method)?.input());
        inner(&mut request, "primitive")?.transcode_from(&primitive).map_err(internal)?;
        for path in fields {
            match path.split_once('.') {
                Some((outer, name)) => set(inner(&mut request, outer)?, name, parameters)?,
                None => set(&mut request, path, parameters)?,
            }
        }
        Ok(Self { group, application, method, request })
    }

    pub(super) fn list_primitives(group: &GroupKey, application: &str) -> Result<Self, Error> {
        let method = table::LIST_PRIMITIVES;
        let mut request = DynamicMessage::new(table::method(method)?.input());
        for (name, text) in
            [("group", format!("{}/{}", group.0, group.1)), ("application", application.into())]
        {
            request.try_set_field_by_name(name, Value::String(text)).map_err(internal)?;
        }
        request.try_set_field_by_name("with_usage", Value::Bool(true)).map_err(internal)?;
        Ok(Self { group: group.clone(), application: application.to_owned(), method, request })
    }
}

fn internal(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorCode::Internal, format!("cannot build the request: {error}"))
}

fn inner<'a>(message: &'a mut DynamicMessage, name: &str) -> Result<&'a mut DynamicMessage, Error> {
    message.get_field_by_name_mut(name).and_then(Value::as_message_mut).ok_or_else(|| internal(name))
}

fn set(message: &mut DynamicMessage, name: &'static str, parameters: &mut Parameters) -> Result<(), Error> {
    match value(&message.descriptor(), name, parameters)? {
        Some(value) => message.try_set_field_by_name(name, value).map_err(internal),
        None => Ok(()),
    }
}

fn value(
    of: &MessageDescriptor,
    name: &'static str,
    parameters: &mut Parameters,
) -> Result<Option<Value>, Error> {
    let field = of.get_field_by_name(name).ok_or_else(|| internal(name))?;
    if field.is_list() {
        let texts: Vec<String> = serde_json::from_str(&parameters.required(name)?)
            .map_err(|_| invalid(name, "use a JSON array of strings"))?;
        return Ok(Some(Value::List(texts.into_iter().map(Value::String).collect())));
    }
    let kind = field.kind();
    if name == "limit" {
        let limit = parameters.number(name, 1..=LIST_MAX as u64)?.unwrap_or(LIMIT_DEFAULT);
        let limit = u32::try_from(limit).map_err(internal)?;
        return Ok(Some(if kind == Kind::Int64 { Value::I64(limit.into()) } else { Value::U32(limit) }));
    }
    match kind {
        Kind::String => Ok(parameters.text(name).map(Value::String)),
        Kind::Uint64 => Ok(parameters.number(name, 0..=u64::MAX)?.map(Value::U64)),
        Kind::Bool => Ok(parameters.number(name, 0..=1)?.map(|number| Value::Bool(number == 1))),
        Kind::Bytes => parameters.text(name).map(|text| bytes(name, &text)).transpose(),
        Kind::Enum(_) if name == "state" => parameters.text(name).map(|text| state(name, &text)).transpose(),
        Kind::Enum(_) => {
            let kind = parameters.required(name)?.parse::<PrimitiveKind>();
            let number = kind.map_err(|error| invalid(name, error.message()))?.number();
            Ok(Some(Value::EnumNumber(i32::try_from(number).map_err(internal)?)))
        }
        _ => Err(internal(name)),
    }
}

fn state(name: &str, text: &str) -> Result<Value, Error> {
    MessageState::from_str_name(&format!("MESSAGE_STATE_{}", text.to_ascii_uppercase()))
        .filter(|state| *state != MessageState::Unspecified)
        .map(|state| Value::EnumNumber(state.into()))
        .ok_or_else(|| invalid(name, "use one of ready, delayed, running, retrying, dead"))
}

/// Decodes hexadecimal digits.
fn bytes(name: &str, text: &str) -> Result<Value, Error> {
    let digit = |digit: &u8| u8::try_from(char::from(*digit).to_digit(16)?).ok();
    let decoded =
        text.as_bytes().chunks(2).map(|pair| Some(digit(pair.first()?)? << 4 | digit(pair.get(1)?)?));
    let decoded: Option<Vec<u8>> = decoded.collect();
    decoded
        .map(|bytes| Value::Bytes(bytes.into()))
        .ok_or_else(|| invalid(name, format!("\"{}\" is not pairs of hexadecimal digits", shortened(text))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_builds_a_request_and_only_reads() {
        let reading = "List Len Get Fields Range Info ListConsumers Backlog ListPending ListFailed Count Watch Follow GetOptions Ttl";
        for row in table::READS.iter().chain(table::WATCHES) {
            let mut parameters = Parameters::parse("namespace=a&group=b&name=c&kind=map&keys=[]").unwrap();
            let call = Call::of(row, &mut parameters).unwrap();
            let verb = call.method.split_once('/').unwrap().1;
            assert!(reading.split(' ').any(|known| known == verb), "{row:?}");
            let can_limit = call.request.descriptor().get_field_by_name("limit").is_some();
            assert_eq!(call.request.has_field_by_name("limit"), can_limit, "{row:?}");
        }
    }

    #[test]
    fn listings_encode_only_the_fields_that_differ_from_their_defaults() {
        let encoded = |read: &str, more: &str| {
            let mut parameters = Parameters::parse(&format!("namespace=a&group=b&name=c&{more}")).unwrap();
            let call = Call::of(table::find(table::READS, read).unwrap(), &mut parameters).unwrap();
            prost::Message::encode_to_vec(&call.request)
        };
        assert_eq!(encoded("stream-messages", "newest_first=0&since_ms=0"), encoded("stream-messages", ""));
        let with_state = [encoded("queue-messages", ""), vec![5 << 3, MessageState::Retrying as u8]].concat();
        assert_eq!(encoded("queue-messages", "state=retrying"), with_state);
    }
}
