//! Generates the gRPC clients and servers. Their interfaces are those of tonic. The code that tonic repeats for each method is
//! replaced with calls of `src/client.rs` and `src/server.rs`.

use prost_build::{Method, Service, ServiceGenerator};
use quote::ToTokens as _;
use syn::{Expr, File, ImplItem, ImplItemFn, Item, Stmt, parse_quote, parse_str};
use tonic_prost_build::Builder;

/// The service between nodes. Its messages carry whole log entries, so the limits of requests do not apply.
const PEER_PACKAGE: &str = "synod.peer.v1";

/// The services whose methods cannot be called in a batch.
const UNBATCHED: [&str; 3] = ["Admin", "Controller", "Session"];

pub(crate) struct Services {
    pub(crate) has_transport: bool,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, code: &mut String) {
        let tonic = tonic_prost_build::configure().build_transport(self.has_transport);
        if service.package == PEER_PACKAGE {
            return tonic.service_generator().generate(service, code);
        }
        for file in [client(tonic.clone(), &service), server(tonic, &service)] {
            code.push_str(
                &file.map_or_else(syn::Error::into_compile_error, File::into_token_stream).to_string(),
            );
        }
        if service.package.starts_with("synod.") && !UNBATCHED.contains(&service.proto_name.as_str()) {
            code.push_str(&by_name(&service));
        }
    }
}

fn client(tonic: Builder, service: &Service) -> syn::Result<File> {
    let mut file = generated(tonic.build_server(false), service)?;
    for function in functions(&mut file) {
        let Some(method) = unary(service).find(|method| function.sig.ident == method.name) else { continue };
        let path = path(service, method);
        function.block = parse_quote!({
            let request = crate::client::encoded(request.into_request());
            crate::client::decoded(crate::client::unary(&mut self.inner, #path, request).await)
        });
    }
    Ok(file)
}

fn server(tonic: Builder, service: &Service) -> syn::Result<File> {
    let mut file = generated(tonic.build_client(false).codec_path("crate::codec::ServerCodec"), service)?;
    for function in functions(&mut file).filter(|function| function.sig.ident == "call") {
        let [Stmt::Expr(Expr::Match(by_path), _)] = function.block.stmts.as_mut_slice() else {
            return Err(syn::Error::new_spanned(
                &function.sig,
                "tonic's code has changed: adapt build/services.rs",
            ));
        };
        for arm in &mut by_path.arms {
            let pattern = arm.pat.to_token_stream().to_string();
            let method = service.methods.iter().find(|it| pattern.trim_matches('"') == path(service, it));
            if let Some(method) = method.filter(|method| !method.client_streaming) {
                let handle = if method.server_streaming { "server_streaming" } else { "unary" };
                arm.body = parse_str(&format!("{{ handler().{handle}(req, {}) }}", over_bytes(method)))?;
            }
        }
        let handler = parse_quote! {
            let handler = || {
                let grpc = tonic::server::Grpc::new(crate::codec::BytesCodec)
                    .apply_compression_config(self.accept_compression_encodings, self.send_compression_encodings)
                    .apply_max_message_size_config(self.max_decoding_message_size, self.max_encoding_message_size);
                crate::server::Handler(self.inner.clone(), grpc)
            };
        };
        function.block.stmts.insert(0, handler);
    }
    Ok(file)
}

/// Implements `ByName` of `src/by_name.rs` for the server of a service with unary methods.
fn by_name(service: &Service) -> String {
    if unary(service).next().is_none() {
        return String::new();
    }
    let arms = unary(service).map(|method| format!("{:?} => {},", method.proto_name, over_bytes(method)));
    let (name, module) = (&service.name, snake_case(&service.name));
    format!(
        "impl<T: {module}_server::{name}> crate::ByName<T> for {module}_server::{name}Server<T> {{
            fn call_by_name<'a>(service: &'a T, method: &str, request: tonic::Request<::prost::bytes::Bytes>)
                -> Option<crate::EncodedCall<'a>> {{
                Some(crate::server::start(service, request, match method {{ {} _ => return None }}))
            }}
        }}",
        arms.collect::<String>()
    )
}

/// A `Method` of `src/server.rs`, for the service `T`.
fn over_bytes(method: &Method) -> String {
    let (name, encoded) = (&method.name, if method.server_streaming { "encoded_stream" } else { "encoded" });
    format!(
        "|service, request| Ok(crate::server::{encoded}(T::{name}(service, crate::server::decoded(request)?)))"
    )
}

fn generated(tonic: Builder, service: &Service) -> syn::Result<File> {
    let mut code = String::new();
    tonic.service_generator().generate(service.clone(), &mut code);
    parse_str(&code)
}

/// The functions in the `impl` blocks of a generated module.
fn functions(file: &mut File) -> impl Iterator<Item = &mut ImplItemFn> {
    file.items
        .iter_mut()
        .filter_map(|item| if let Item::Mod(module) = item { module.content.as_mut() } else { None })
        .flat_map(|(_, items)| items)
        .filter_map(|item| if let Item::Impl(block) = item { Some(&mut block.items) } else { None })
        .flatten()
        .filter_map(|item| if let ImplItem::Fn(function) = item { Some(function) } else { None })
}

fn unary(service: &Service) -> impl Iterator<Item = &Method> {
    service.methods.iter().filter(|method| !method.client_streaming && !method.server_streaming)
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name)
}

/// The Rust name of a module: `MultiMap` becomes `multi_map`.
fn snake_case(name: &str) -> String {
    let words =
        name.chars().flat_map(|letter| letter.is_uppercase().then_some('_').into_iter().chain([letter]));
    words.skip(1).collect::<String>().to_lowercase()
}
