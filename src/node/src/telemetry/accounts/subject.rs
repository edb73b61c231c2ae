//! Finds the primitive of a request without decoding the request.

use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use synod_proto::primitive::v1::Create;
use synod_proto::session::v1::in_chosen_session::Request as InSession;
use synod_proto::session::v1::{InChosenSession, Request, Watch, request};
use synod_types::{Application, PrimitiveId, PrimitiveKind, PrimitiveName};

/// The numbers of fields in `Command`. `Query` and `Scan` have the first one, too.
const PRIMITIVE: u32 = 1;
const CREATE: u32 = 2;
const FIRST_USE: u32 = 4;
const QUEUE_ACKNOWLEDGE: u32 = 1_104;

/// The key of the field `PRIMITIVE`.
const PRIMITIVE_KEY: u8 = 0x09;

/// A request that concerns a primitive.
#[derive(Clone, Copy)]
pub(in crate::telemetry) enum Subject<'a> {
    Command(&'a [u8]),
    Read(&'a [u8]),
    Watch(&'a Watch),
}

impl<'a> Subject<'a> {
    pub(super) fn of(request: &'a Request) -> Option<Self> {
        match request.body.as_ref()? {
            request::Body::Propose(propose)
            | request::Body::InChosenSession(InChosenSession {
                request: Some(InSession::Propose(propose)),
                ..
            }) => Some(Self::Command(&propose.command)),
            request::Body::Query(query) => Some(Self::Read(&query.query)),
            request::Body::Scan(scan) => Some(Self::Read(&scan.scan)),
            request::Body::Watch(watch) => Some(Self::Watch(watch)),
            _ => None,
        }
    }

    pub(in crate::telemetry) fn primitive(self) -> PrimitiveId {
        let id = match self {
            Self::Watch(watch) => return PrimitiveId(watch.primitive),
            Self::Command([PRIMITIVE_KEY, id @ ..]) | Self::Read([PRIMITIVE_KEY, id @ ..]) => Some(id),
            Self::Command(encoded) | Self::Read(encoded) => field(encoded, PRIMITIVE),
        };
        PrimitiveId(id.and_then(<[u8]>::first_chunk).copied().map_or(0, u64::from_le_bytes))
    }

    pub(super) const fn bytes(self) -> usize {
        match self {
            Self::Command(encoded) | Self::Read(encoded) => encoded.len(),
            Self::Watch(_) => 0,
        }
    }

    pub(super) fn acknowledges_jobs(self, primitive: PrimitiveId) -> bool {
        primitive.has_kind(PrimitiveKind::Queue)
            && matches!(self, Self::Command(encoded) if field(encoded, QUEUE_ACKNOWLEDGE).is_some())
    }

    /// The names in the request, if they are valid and belong to its primitive.
    pub(super) fn names(self) -> Option<Create> {
        let create = match self {
            Self::Command(encoded) => {
                let create = field(encoded, FIRST_USE).or_else(|| field(encoded, CREATE))?;
                // The options can be large.
                let text = |number| Some(str::from_utf8(field(create, number)?).ok()?.to_owned());
                let kind = u32::try_from(decode_varint(&mut field(create, 2)?).ok()?).ok()?;
                Create { application: text(1)?, kind, name: text(3)?, options: None }
            }
            Self::Read(_) => return None,
            Self::Watch(watch) => watch.description.clone()?,
        };
        let application = Application::new(create.application.as_str()).ok()?;
        let name = PrimitiveName::new(create.name.as_str()).ok()?;
        let id =
            PrimitiveId::of(application.as_str(), PrimitiveKind::from_number(create.kind)?, name.as_str());
        (id == self.primitive()).then_some(create)
    }
}

/// The number of jobs that an acknowledgment has finished.
pub(super) fn finished_jobs(response: &[u8]) -> u64 {
    synod_proto::queue::v1::AcknowledgeResponse::decode(response).map_or(0, |it| it.acknowledged)
}

/// The content of a field among the first ones of a message. A valid request has no more.
fn field(mut message: &[u8], wanted: u32) -> Option<&[u8]> {
    for _ in 0..8 {
        if message.is_empty() {
            break;
        }
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let start = message;
        skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
        if number == wanted {
            let mut content = start.get(..start.len() - message.len())?;
            if wire_type == WireType::LengthDelimited {
                decode_varint(&mut content).ok()?;
            }
            return Some(content);
        }
    }
    None
}
