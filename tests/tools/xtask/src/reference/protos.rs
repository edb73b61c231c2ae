//! The messages and services of the `.proto` files, with their comments.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
};

/// All messages, enums and services.
#[derive(Default)]
pub(super) struct Protos {
    /// By full name, for example `.synod.map.v1.PutRequest`.
    messages: BTreeMap<String, Message>,
    /// The values of each enum except the unspecified one, by full name.
    enums: BTreeMap<String, Vec<(String, String)>>,
    /// The comment of each enum, by full name.
    enum_comments: BTreeMap<String, String>,
    /// By package.
    services: BTreeMap<String, Service>,
}

pub(super) struct Service {
    pub(super) comment: String,
    pub(super) methods: Vec<Method>,
}

pub(super) struct Method {
    pub(super) name: String,
    pub(super) comment: String,
    /// Full names of messages.
    pub(super) request: String,
    pub(super) response: String,
}

#[derive(Clone, Default)]
pub(super) struct Message {
    pub(super) comment: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) is_list: bool,
    pub(super) is_optional: bool,
    /// One of several fields, of which a message has only one.
    pub(super) is_choice: bool,
    /// Full name, for messages and enums.
    pub(super) type_name: String,
}

/// The comments of a file by the path of their element, as in `SourceCodeInfo`.
type Comments<'a> = BTreeMap<&'a [i32], &'a str>;

// The numbers of the fields that contain elements, for paths.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SERVICES: i32 = 6;
const MESSAGE_FIELDS: i32 = 2;
const MESSAGE_MESSAGES: i32 = 3;
const MESSAGE_ENUMS: i32 = 4;
const ENUM_VALUES: i32 = 2;
const SERVICE_METHODS: i32 = 2;

fn comment(comments: &Comments<'_>, path: &[i32]) -> String {
    let lines = comments.get(path).copied().unwrap_or_default().lines().map(str::trim);
    lines.collect::<Vec<_>>().join("\n").trim().to_owned()
}

impl Protos {
    pub(super) fn decode() -> anyhow::Result<Self> {
        let mut protos = Self::default();
        for file in FileDescriptorSet::decode(synod_proto::DESCRIPTORS)?.file {
            protos.add_file(&file);
        }
        Ok(protos)
    }

    fn add_file(&mut self, file: &FileDescriptorProto) {
        let locations = file.source_code_info.iter().flat_map(|info| &info.location);
        let comments = locations.map(|at| (at.path.as_slice(), at.leading_comments())).collect();
        let scope = format!(".{}", file.package());
        for (number, message) in (0..).zip(&file.message_type) {
            self.add_message(&scope, message, &comments, &[FILE_MESSAGES, number]);
        }
        for (number, values) in (0..).zip(&file.enum_type) {
            self.add_enum(&scope, values, &comments, &[FILE_ENUMS, number]);
        }
        for (number, service) in (0..).zip(&file.service) {
            let path = [FILE_SERVICES, number];
            let method = |(number, method): (i32, &prost_types::MethodDescriptorProto)| Method {
                name: method.name().to_owned(),
                comment: comment(&comments, &[&path[..], &[SERVICE_METHODS, number]].concat()),
                request: method.input_type().to_owned(),
                response: method.output_type().to_owned(),
            };
            let methods = (0..).zip(&service.method).map(method).collect();
            let service = Service { comment: comment(&comments, &path), methods };
            self.services.insert(file.package().to_owned(), service);
        }
    }

    fn add_message(&mut self, scope: &str, found: &DescriptorProto, comments: &Comments<'_>, path: &[i32]) {
        let name = format!("{scope}.{}", found.name());
        let of = |field, number| [path, &[field, number]].concat();
        for (number, nested) in (0..).zip(&found.nested_type) {
            self.add_message(&name, nested, comments, &of(MESSAGE_MESSAGES, number));
        }
        for (number, values) in (0..).zip(&found.enum_type) {
            self.add_enum(&name, values, comments, &of(MESSAGE_ENUMS, number));
        }
        let field = |(number, field): (i32, &FieldDescriptorProto)| Field {
            name: field.name().to_owned(),
            comment: comment(comments, &of(MESSAGE_FIELDS, number)),
            is_list: field.label() == Label::Repeated,
            is_optional: field.proto3_optional(),
            is_choice: field.oneof_index.is_some() && !field.proto3_optional(),
            type_name: match field.r#type() {
                Type::Message | Type::Enum => field.type_name().to_owned(),
                _ => String::new(),
            },
        };
        let fields = (0..).zip(&found.field).map(field).collect();
        self.messages.insert(name, Message { comment: comment(comments, path), fields });
    }

    fn add_enum(&mut self, scope: &str, found: &EnumDescriptorProto, comments: &Comments<'_>, path: &[i32]) {
        let values = (0..).zip(&found.value).filter(|(_, value)| !value.name().ends_with("UNSPECIFIED"));
        let values = values.map(|(number, value)| {
            (value.name().to_owned(), comment(comments, &[path, &[ENUM_VALUES, number]].concat()))
        });
        let name = format!("{scope}.{}", found.name());
        self.enum_comments.insert(name.clone(), comment(comments, path));
        self.enums.insert(name, values.collect());
    }

    pub(super) fn service(&self, package: &str) -> Option<&Service> {
        self.services.get(package)
    }

    pub(super) fn message(&self, name: &str) -> Option<&Message> {
        self.messages.get(name)
    }

    /// The comment of an enum. Empty for other types.
    pub(super) fn enum_comment(&self, name: &str) -> &str {
        self.enum_comments.get(name).map_or("", String::as_str)
    }

    /// The values of an enum and their comments.
    pub(super) fn values(&self, name: &str) -> &[(String, String)] {
        self.enums.get(name).map(Vec::as_slice).unwrap_or_default()
    }
}
