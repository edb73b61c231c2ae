//! Compiles the `.proto` files with protox, which does not need `protoc`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use prost::Message as _;
use tonic_prost_build::FileDescriptorSet;

/// The packages of etcd's messages that others contain.
const ETCD_PACKAGES: [&str; 3] = ["authpb", "etcdserverpb", "mvccpb"];

/// The file with the operations of all primitive types. Their field numbers are 100 x primitive type + operation.
const COMMANDS: &str = "synod/primitive/v1/command.proto";

/// The type of the field that all requests for primitives have.
const REFERENCE: &str = ".synod.primitive.v1.PrimitiveReference";

/// The start of each method in a generated server.
const METHOD_START: &str = "#[allow(non_camel_case_types)]";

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
        // Each optional field has a oneof of its own, after the real one.
        if let Some(oneof) = message.oneof_decl.first() {
            let name = format!("{}::{}", message.name().to_lowercase(), pascal_case(oneof.name()));
            writeln!(kinds, "kinds! {{ {name}")?;
            for field in message.field.iter().filter(|field| field.oneof_index == Some(0)) {
                writeln!(kinds, "    {} = {},", pascal_case(field.name()), field.number())?;
            }
            writeln!(kinds, "}}")?;
        }
    }
    fs::write(out.join("kinds.rs"), kinds)?;
    let services = env::var_os("CARGO_FEATURE_GRPC").is_some();
    let generator =
        || tonic_prost_build::configure().build_client(services).build_server(services).bytes(".");
    // The options of primitives, as users see them in JSON.
    let serialize = "#[derive(serde::Serialize)] #[serde(rename_all = \"camelCase\")]";
    let mut synod = generator()
        .type_attribute("Options", serialize)
        .type_attribute("CollectionOptions", serialize)
        .type_attribute("TtlOptions", serialize)
        .type_attribute("Options.of_type", serialize)
        .field_attribute("Options.of_type", "#[serde(flatten)]")
        .field_attribute("Options.retention", "#[serde(serialize_with = \"crate::convert::retention\")]")
        .type_attribute("Eviction", serialize)
        .field_attribute("Eviction.policy", "#[serde(serialize_with = \"crate::options::policy\")]");
    for package in ETCD_PACKAGES {
        synod = synod.extern_path(format!(".{package}"), format!("crate::etcd::{package}"));
    }
    fs::write(out.join("packages.rs"), packages(&own))?;
    let (fields, requests) = known_fields(&own);
    fs::write(out.join("fields.rs"), fields)?;
    synod.compile_fds(own)?;
    // Replaces the files of these packages, which have no services.
    let etcd = descriptors.file.into_iter().filter(|file| is_etcd(file.name())).collect();
    let etcd = FileDescriptorSet { file: etcd };
    fs::write(out.join("etcd.bin"), embedded(&etcd))?;
    generator().compile_fds(etcd)?;
    generator().compile_fds(protox::compile(files("proto/atomix_2019")?, ["proto"])?)?;
    // The service `Runtime` has a method `connect`, like the clients with a transport.
    generator().build_transport(false).compile_fds(protox::compile(files("proto/atomix_v4")?, ["proto"])?)?;
    share_server(&out, &requests)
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

/// The table of `src/known_fields.rs`, and the message ID of the request for the path of each method of a primitive.
fn known_fields(descriptors: &FileDescriptorSet) -> (String, BTreeMap<String, usize>) {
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
    let mut requests = BTreeMap::new();
    for file in &descriptors.file {
        for service in &file.service {
            for method in service.method.iter().filter(|it| with_reference.contains(it.input_type())) {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                requests.insert(path, id(method.input_type()));
            }
        }
    }
    (format!("&{:?}", Vec::from_iter(fields)), requests)
}

/// Makes the generated methods use `src/server.rs`. If tonic generates other code one day, that module is reported as unused.
fn share_server(out: &Path, requests: &BTreeMap<String, usize>) -> Result<(), Box<dyn Error>> {
    for file in fs::read_dir(out)? {
        let path = file?.path();
        if path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let generated = fs::read_to_string(&path)?;
        let mut parts = generated.split(METHOD_START);
        let mut code = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            // The last string before a method is its path.
            let request = code.rsplit('"').nth(1).and_then(|path| requests.get(path)).copied().unwrap_or(0);
            code.push_str(&shared_method(part, request).unwrap_or_else(|| streaming_method(part)));
        }
        fs::write(path, code)?;
    }
    Ok(())
}

/// Keeps the method at the start of `code`, which has a stream of requests. The session stream gets its own codec.
fn streaming_method(code: &str) -> String {
    let count = usize::from(code.contains("<T as Session>::stream("));
    let code = code.replacen("tonic_prost::ProstCodec::default()", "crate::server::SessionCodec", count);
    format!("{METHOD_START}{code}")
}

/// Replaces the method at the start of `code`. `None` if it has a stream of requests.
fn shared_method(code: &str, request: usize) -> Option<String> {
    let (method, rest) = code.split_once("Ok(res)")?;
    let rest = rest.split_once("Box::pin(fut)")?.1;
    let shape =
        ["unary", "server_streaming"].into_iter().find(|shape| method.contains(&format!("grpc.{shape}(")))?;
    let handler = method.split_once("<T as ")?.1.split_once('(')?.0;
    Some(format!(
        "let method = crate::server::Method::new(
            self.inner.clone(), |service, request| <T as {handler}(service, request), crate::server::encode_{shape});
        crate::server::{shape}(method, req, {request}, (self.max_decoding_message_size, self.max_encoding_message_size)){rest}"
    ))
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
