//! Compiles the `.proto` files with protox, which does not need `protoc`.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use prost::Message as _;
use tonic_prost_build::FileDescriptorSet;

const FILES: &[&str] = &[
    "etcd/kv.proto",
    "etcd/auth.proto",
    "etcd/rpc.proto",
    "etcd/lock.proto",
    "etcd/election.proto",
    "synod/types/v1/types.proto",
    "synod/access/v1/access.proto",
    "synod/primitive/v1/reference.proto",
    "synod/primitive/v1/cache.proto",
    "synod/primitive/v1/command.proto",
    "synod/counter/v1/counter.proto",
    "synod/value/v1/value.proto",
    "synod/map/v1/map.proto",
    "synod/set/v1/set.proto",
    "synod/lock/v1/lock.proto",
    "synod/election/v1/election.proto",
    "synod/multimap/v1/multimap.proto",
    "synod/hash/v1/hash.proto",
    "synod/list/v1/list.proto",
    "synod/indexed_map/v1/indexed_map.proto",
    "synod/queue/v1/queue.proto",
    "synod/semaphore/v1/semaphore.proto",
    "synod/keyspace/v1/users.proto",
    "synod/keyspace/v1/keyspace.proto",
    "synod/stream/v1/stream.proto",
    "synod/bloom/v1/bloom.proto",
    "synod/hyperloglog/v1/hyperloglog.proto",
    "synod/count_min/v1/count_min.proto",
    "synod/top_k/v1/top_k.proto",
    "synod/t_digest/v1/t_digest.proto",
    "synod/objects/v1/objects.proto",
    "synod/session/v1/session.proto",
    "synod/log/v1/log.proto",
    "synod/peer/v1/peer.proto",
    "synod/admin/v1/admin.proto",
    "synod/controller/v1/controller.proto",
];

/// The protocol of Atomix clients of 2019.
const ATOMIX_2019_FILES: &[&str] = &[
    "atomix_2019/headers.proto",
    "atomix_2019/controller.proto",
    "atomix_2019/counter.proto",
    "atomix_2019/election.proto",
    "atomix_2019/lock.proto",
    "atomix_2019/log.proto",
    "atomix_2019/map.proto",
    "atomix_2019/set.proto",
    "atomix_2019/value.proto",
];

/// The runtime API of Atomix v4, which has its own server.
const ATOMIX_V4: &[&str] = &[
    "atomix_v4/runtime.proto",
    "atomix_v4/counter.proto",
    "atomix_v4/counter_map.proto",
    "atomix_v4/election.proto",
    "atomix_v4/indexed_map.proto",
    "atomix_v4/list.proto",
    "atomix_v4/lock.proto",
    "atomix_v4/map.proto",
    "atomix_v4/multimap.proto",
    "atomix_v4/set.proto",
    "atomix_v4/topic.proto",
    "atomix_v4/value.proto",
];

/// The packages of etcd's messages that others contain.
const ETCD_PACKAGES: [&str; 3] = ["authpb", "etcdserverpb", "mvccpb"];

/// The file with the operations of all primitive types. Their field numbers are 100 x primitive type + operation.
const COMMANDS: &str = "synod/primitive/v1/command.proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // The services of etcd have a port of their own.
    let mut own = descriptors.clone();
    own.file.iter_mut().filter(|file| is_etcd(file.name())).for_each(|file| file.service.clear());
    fs::write(out.join("descriptors.bin"), embedded(&own))?;
    let mut kinds = String::new();
    for message in
        descriptors.file.iter().filter(|file| file.name() == COMMANDS).flat_map(|file| &file.message_type)
    {
        for oneof in &message.oneof_decl {
            let name = format!("{}::{}", message.name().to_lowercase(), pascal_case(oneof.name()));
            writeln!(kinds, "kinds! {{ {name}")?;
            for field in message.field.iter().filter(|field| field.oneof_index.is_some()) {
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
        .type_attribute("Options.of_type", serialize)
        .field_attribute("Options.of_type", "#[serde(flatten)]")
        .field_attribute("Options.retention", "#[serde(serialize_with = \"crate::convert::retention\")]")
        .type_attribute("Eviction", serialize)
        .field_attribute("Eviction.policy", "#[serde(serialize_with = \"crate::options::policy\")]");
    for package in ETCD_PACKAGES {
        synod = synod.extern_path(format!(".{package}"), format!("crate::etcd::{package}"));
    }
    synod.compile_fds(own)?;
    // Replaces the files of these packages, which have no services.
    let etcd = descriptors.file.into_iter().filter(|file| is_etcd(file.name())).collect();
    let etcd = FileDescriptorSet { file: etcd };
    fs::write(out.join("etcd.bin"), embedded(&etcd))?;
    generator().compile_fds(etcd)?;
    generator().compile_fds(protox::compile(ATOMIX_2019_FILES, ["proto"])?)?;
    // The service `Runtime` has a method `connect`, like the clients with a transport.
    generator().build_transport(false).compile_fds(protox::compile(ATOMIX_V4, ["proto"])?)?;
    share_server(&out)
}

/// Makes the generated methods use `src/server.rs`. If tonic generates other code one day, that module is reported as unused.
fn share_server(out: &Path) -> Result<(), Box<dyn Error>> {
    const METHOD_START: &str = "#[allow(non_camel_case_types)]";
    for file in fs::read_dir(out)? {
        let path = file?.path();
        if path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let generated = fs::read_to_string(&path)?;
        let mut parts = generated.split(METHOD_START);
        let mut code = parts.next().unwrap_or_default().to_owned();
        code.extend(parts.map(|part| shared_method(part).unwrap_or_else(|| format!("{METHOD_START}{part}"))));
        fs::write(path, code)?;
    }
    Ok(())
}

/// Replaces the method at the start of `code`. `None` if it has a stream of requests.
fn shared_method(code: &str) -> Option<String> {
    let (method, rest) = code.split_once("Ok(res)")?;
    let rest = rest.split_once("Box::pin(fut)")?.1;
    let shape =
        ["unary", "server_streaming"].into_iter().find(|shape| method.contains(&format!("grpc.{shape}(")))?;
    let handler = method.split_once("<T as ")?.1.split_once('(')?.0;
    Some(format!(
        "let method = crate::server::Method::new(
            self.inner.clone(), |service, request| <T as {handler}(service, request), crate::server::encode_{shape});
        crate::server::{shape}(method, req, (self.max_decoding_message_size, self.max_encoding_message_size)){rest}"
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
