//! Compiles the `.proto` files with protox, which does not need `protoc`.

#[path = "build/services.rs"]
mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use prost::Message as _;
use prost_build::Config;
use tonic_prost_build::FileDescriptorSet;

/// The packages of etcd's messages that others contain.
const ETCD_PACKAGES: [&str; 3] = ["authpb", "etcdserverpb", "mvccpb"];

/// The file with the operations of all primitive types. Their field numbers are 100 x primitive type + operation.
const COMMANDS: &str = "synod/primitive/v1/command.proto";

/// The type of the field that all requests for primitives have.
const REFERENCE: &str = ".synod.primitive.v1.PrimitiveReference";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile([files("proto/etcd")?, files("proto/synod")?].concat(), ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // The services of etcd have a port of their own.
    let mut own = descriptors.clone();
    own.file.iter_mut().filter(|file| is_etcd(file.name())).for_each(|file| file.service.clear());
    fs::write(out.join("descriptors.bin"), embedded(&own))?;
    let mut kinds = String::new();
    for message in
        descriptors.file.iter().filter(|file| file.name() == COMMANDS).flat_map(|file| &file.message_type)
    {
        // Each optional field has a oneof of its own, after the real one. The steps of a transfer have no type.
        let real = message.oneof_decl.first().filter(|oneof| !oneof.name().starts_with('_'));
        if let Some(oneof) = real.filter(|_| !message.name().starts_with("Transfer")) {
            let name = format!("{}::{}", message.name().to_lowercase(), pascal_case(oneof.name()));
            writeln!(kinds, "kinds! {{ {name}")?;
            for field in message.field.iter().filter(|field| field.oneof_index == Some(0)) {
                writeln!(kinds, "    {} = {},", pascal_case(field.name()), field.number())?;
            }
            writeln!(kinds, "}}")?;
        }
    }
    fs::write(out.join("kinds.rs"), kinds)?;
    // The options of primitives, as users see them in JSON.
    let serialize = "#[derive(serde::Serialize)] #[serde(rename_all = \"camelCase\")]";
    let mut synod = generator(true);
    synod
        .type_attribute("Options", serialize)
        .type_attribute("CollectionOptions", serialize)
        .type_attribute("TtlOptions", serialize)
        .type_attribute("Options.of_type", serialize)
        .field_attribute("Options.of_type", "#[serde(flatten)]")
        .field_attribute("Options.retention", "#[serde(serialize_with = \"crate::convert::retention\")]")
        .type_attribute("Eviction", serialize)
        .field_attribute("Eviction.policy", "#[serde(serialize_with = \"crate::options::policy\")]");
    let unless_unset = "#[serde(skip_serializing_if = \"crate::options::is_unset\")]";
    synod.field_attribute(".synod.stream.v1.Options.discard_old", unless_unset);
    // Few commands have this field.
    synod.boxed(".synod.primitive.v1.Command.expected_options");
    for field in ["max_rate", "rate_period_ms", "dead_max_age_ms"] {
        synod.field_attribute(format!(".synod.queue.v1.Options.{field}"), unless_unset);
    }
    for package in ETCD_PACKAGES {
        synod.extern_path(format!(".{package}"), format!("crate::etcd::{package}"));
    }
    fs::write(out.join("packages.rs"), packages(&own))?;
    let (fields, requests) = known_fields(&own);
    fs::write(out.join("fields.rs"), fields)?;
    fs::write(out.join("requests.rs"), requests)?;
    synod.compile_fds(own)?;
    // Replaces the files of these packages, which have no services.
    let etcd = descriptors.file.into_iter().filter(|file| is_etcd(file.name())).collect();
    let etcd = FileDescriptorSet { file: etcd };
    fs::write(out.join("etcd.bin"), embedded(&etcd))?;
    generator(true).compile_fds(etcd)?;
    generator(true).compile_fds(protox::compile(files("proto/atomix_2019")?, ["proto"])?)?;
    // The service `Runtime` has a method `connect`, like the clients with a transport.
    generator(false).compile_fds(protox::compile(files("proto/atomix_v4")?, ["proto"])?)?;
    Ok(())
}

/// The generator of messages and, with the feature `grpc`, of services.
fn generator(has_transport: bool) -> Config {
    let mut config = Config::new();
    config.bytes(["."]).enable_type_names();
    if env::var_os("CARGO_FEATURE_GRPC").is_some() {
        config.service_generator(Box::new(services::Services { has_transport }));
    }
    config
}

/// The `.proto` files in a directory and below it, in a fixed order.
fn files(directory: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(path)?);
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// The modules of Synod's packages.
fn packages(descriptors: &FileDescriptorSet) -> String {
    let files = descriptors.file.iter();
    let names: BTreeSet<_> =
        files.filter_map(|file| file.package().strip_prefix("synod.")?.strip_suffix(".v1")).collect();
    names.into_iter().flat_map(|name| ["package!(", name, ");\n"]).collect()
}

/// The two tables of `src/known_fields.rs`.
fn known_fields(descriptors: &FileDescriptorSet) -> (String, String) {
    let of_files = descriptors.file.iter().flat_map(|file| {
        file.message_type.iter().map(move |it| (format!(".{}.{}", file.package(), it.name()), it))
    });
    let mut messages: Vec<_> = of_files.collect();
    let mut next = 0_usize;
    while let Some((outer, message)) = messages.get(next).cloned() {
        messages.extend(message.nested_type.iter().map(|it| (format!("{outer}.{}", it.name()), it)));
        next += 1;
    }
    let ids: BTreeMap<&str, usize> = messages.iter().map(|(name, _)| name.as_str()).zip(1..).collect();
    let id = |name: &str| ids.get(name).copied().unwrap_or(0);
    let (mut fields, mut with_reference) = (BTreeSet::new(), BTreeSet::new());
    for (name, message) in &messages {
        fields.extend(message.field.iter().map(|field| (id(name), field.number(), id(field.type_name()))));
        if message.field.iter().any(|field| field.type_name() == REFERENCE) {
            with_reference.insert(name.as_str());
        }
    }
    let methods = descriptors.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let inputs = methods
        .map(|method| method.input_type())
        .filter(|input| with_reference.contains(input) || input.starts_with(".synod.group."));
    let requests: BTreeSet<_> =
        inputs.filter_map(|input| Some((input.strip_prefix('.')?.rsplit_once('.')?, id(input)))).collect();
    (format!("&{:?}", Vec::from_iter(fields)), format!("&{:?}", Vec::from_iter(requests)))
}

/// The descriptors for the binary: with comments, without the other positions in the source files.
fn embedded(descriptors: &FileDescriptorSet) -> Vec<u8> {
    let mut descriptors = descriptors.clone();
    for source in descriptors.file.iter_mut().filter_map(|file| file.source_code_info.as_mut()) {
        source.location.retain(|at| at.leading_comments.is_some() || at.trailing_comments.is_some());
    }
    descriptors.encode_to_vec()
}

fn is_etcd(file: &str) -> bool {
    file.starts_with("etcd/")
}

/// The Rust name of a variant or type: `map_put` becomes `MapPut`.
fn pascal_case(name: &str) -> String {
    let mut start = true;
    let letters = name.chars().filter_map(|letter| {
        let first = std::mem::replace(&mut start, letter == '_');
        (letter != '_').then(|| if first { letter.to_ascii_uppercase() } else { letter })
    });
    letters.collect()
}
