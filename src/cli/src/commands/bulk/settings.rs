//! The column `primitive_options`: the options of a primitive with the names of the protocol, and the pause of a queue.

use prost::Name as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use synod_client::ErrorCode;
use synod_client::controller::Options;
use synod_client::internal::store_options;
use synod_proto::primitive::v1::options::OfType;

use super::Collection;
use crate::commands::verbs::Call;
use crate::exit::{Exit, Failure};
use crate::progress::notice;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Settings {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) paused: bool,
    /// At most one field, whose name is the type.
    #[serde(flatten)]
    options: Map<String, Value>,
}

fn descriptor() -> Result<MessageDescriptor, Failure> {
    let pool = DescriptorPool::decode(synod_proto::DESCRIPTORS).unwrap_or_default();
    pool.get_message_by_name(&Options::full_name()).ok_or_else(|| fault("their type is unknown"))
}

fn fault(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot convert the options: {error}"))
}

impl Settings {
    /// `None` if the primitive has no options and is not paused.
    pub(super) async fn read(collection: &Collection, call: Call<'_>) -> Result<Option<Self>, Failure> {
        let mut settings = Self::default();
        if let Some(mut options) = call.stored_options().await? {
            // A stream that was created below level 6 can discard without saying so. Its copy would get today's default, and reject.
            let mut with_default = options.of_type.clone();
            with_default.iter_mut().for_each(|options| options.protect_unread(None));
            if with_default != options.of_type
                && let Some(OfType::Stream(stream)) = &mut options.of_type
            {
                stream.discard_old = true;
            }
            let mut message = DynamicMessage::new(descriptor()?);
            message.transcode_from(&options).map_err(fault)?;
            let style = SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false);
            let json = message.serialize_with_options(serde_json::value::Serializer, &style);
            settings = json.and_then(serde_json::from_value).map_err(fault)?;
            settings.options.retain(|_, options| *options != json!({}));
        }
        if let Collection::Queue(queue) = collection {
            settings.paused = queue.status().await?.paused;
        }
        Ok((settings.paused || !settings.options.is_empty()).then_some(settings))
    }

    /// Converts the settings in an export of 0.1.3.
    pub(super) fn of_queue(mut fields: Map<String, Value>) -> Result<Self, String> {
        let paused = fields.remove("paused").unwrap_or(false.into());
        // The file has 0 for each option that is not set.
        fields.retain(|_, value| *value != 0);
        let all = if fields.is_empty() {
            json!({ "paused": paused })
        } else {
            json!({ "paused": paused, "queue": fields })
        };
        serde_json::from_value(all).map_err(|error| error.to_string())
    }

    /// Checks and returns the options.
    pub(super) fn options(self, call: Call<'_>) -> Result<Option<OfType>, Failure> {
        let invalid = |problem: String| {
            Failure::usage(format!("invalid options in the file: {problem}"))
                .hint("remove the entry that has them")
        };
        if let Some(other) = self.options.keys().find(|kind| kind.replace('_', "-") != call.kind.as_str()) {
            return Err(invalid(format!("they are for the type {other:?}")));
        }
        if self.options.is_empty() {
            return Ok(None);
        }
        let message = DynamicMessage::deserialize(descriptor()?, Value::Object(self.options));
        let message = message.map_err(|error| invalid(error.to_string()))?;
        Ok(message.transcode_to::<Options>().map_err(fault)?.of_type)
    }
}

pub(super) fn note_kept(call: Call<'_>, why: &str) {
    notice(&format!(
        "note: {} {:?} gets none of the options of the file, because {why}",
        call.kind, call.name
    ));
}

pub(super) async fn store(call: Call<'_>, options: Option<OfType>) -> synod_client::Result<()> {
    let Some(options) = options else { return Ok(()) };
    if call.access.existing {
        call.check_exists().await?;
    }
    match store_options(call.group, call.kind, call.name, options).await {
        Err(error) if error.code() == ErrorCode::Conflict => {
            note_kept(call, "it has got its own meanwhile");
            Ok(())
        }
        stored => stored,
    }
}
