//! The Rust client has every operation of every type. The tests of the SDKs check the same against `src/sdk/omitted.txt`.
//!
//! An operation counts if code outside of tests constructs it. The compiler reports such code unless a public function reaches it.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{
    Attribute, ExprPath, Ident, ImplItemFn, ItemFn, ItemImpl, ItemMod, Macro, PatTupleStruct, Path, Token,
};

use super::{files_below, root};

/// The users of a keyspace are those of the etcd gateway, whose clients manage them. Only that gateway scans a keyspace: other
/// clients read it in pages.
const OMITTED: [&str; 8] = [
    "List::KeyspaceRange",
    "List::KeyspaceTransact",
    "Write::KeyspaceChangeUsers",
    "Read::KeyspaceCheckIdentity",
    "Read::KeyspaceGetCredentials",
    "Read::KeyspaceGetRole",
    "Read::KeyspaceGetUser",
    "Read::KeyspaceListUsers",
];

/// The messages of `command.proto`, with the names under which the client imports their enums.
const ENUMS: [(&str, &str); 4] =
    [("Command", "Write"), ("Query", "Read"), ("Scan", "List"), ("Event", "WireEvent")];

/// The macros of the client that construct a variant of an enum. Their second argument is its name.
const MACROS: [(&str, &str); 2] = [("expires", "Write"), ("versioned", "Read")];

/// The operations and events of all types, such as `Write::MapPut`.
fn declared() -> BTreeSet<String> {
    let files = FileDescriptorSet::decode(synod_proto::DESCRIPTORS).unwrap().file;
    let file = files.iter().find(|file| file.name() == "synod/primitive/v1/command.proto").unwrap();
    let capitalized = |word: &str| word[..1].to_uppercase() + &word[1..];
    let variants = ENUMS.into_iter().flat_map(|(message, name)| {
        let fields = &file.message_type.iter().find(|it| it.name() == message).unwrap().field;
        // The operations of the types have the numbers from 100.
        let of_types = fields.iter().filter(|field| field.number() >= 100);
        of_types.map(move |field| {
            format!("{name}::{}", String::from_iter(field.name().split('_').map(capitalized)))
        })
    });
    variants.collect()
}

/// The paths that code uses as values, and the events that it matches.
#[derive(Default)]
struct Uses(BTreeSet<String>);

fn used_by(source: &str) -> BTreeSet<String> {
    let mut uses = Uses::default();
    uses.visit_file(&syn::parse_file(source).unwrap());
    uses.0
}

fn text(path: &Path) -> String {
    Vec::from_iter(path.segments.iter().map(|segment| segment.ident.to_string())).join("::")
}

/// Skips the items that only some builds have, such as tests.
macro_rules! unconditional {
    ($($method:ident: $Item:ty),+) => {$(
        fn $method(&mut self, item: &$Item) {
            if !item.attrs.iter().map(Attribute::path).any(|path| path.is_ident("cfg")) {
                visit::$method(self, item);
            }
        }
    )+};
}

impl Visit<'_> for Uses {
    unconditional!(visit_item_mod: ItemMod, visit_item_impl: ItemImpl, visit_item_fn: ItemFn, visit_impl_item_fn: ImplItemFn);

    fn visit_expr_path(&mut self, value: &ExprPath) {
        self.0.insert(text(&value.path));
    }

    fn visit_pat_tuple_struct(&mut self, pattern: &PatTupleStruct) {
        self.0.extend(Some(text(&pattern.path)).filter(|path| path.starts_with("WireEvent::")));
        visit::visit_pat_tuple_struct(self, pattern);
    }

    fn visit_macro(&mut self, call: &Macro) {
        if let Some((_, name)) = MACROS.iter().find(|(known, _)| call.path.is_ident(known)) {
            let arguments = call.parse_body_with(Punctuated::<Ident, Token![,]>::parse_terminated).unwrap();
            self.0.extend(arguments.get(1).map(|variant| format!("{name}::{variant}")));
        }
    }
}

#[test]
fn rust_client_uses_every_operation() {
    let files =
        ["src/client/src", "src/transactions/src"].into_iter().flat_map(|dir| files_below(&root().join(dir)));
    let files = files.filter(|path| !path.strip_prefix(root()).unwrap().to_string_lossy().contains("tests"));
    let used = files.flat_map(|path| used_by(&std::fs::read_to_string(path).unwrap())).collect();
    let operations = declared();
    assert!(operations.contains("Write::MapPut"), "{operations:?}");
    assert_eq!(BTreeSet::from_iter(operations.difference(&used).map(String::as_str)), OMITTED.into());
}

#[test]
fn operation_in_a_comment_string_pattern_or_test_does_not_count() {
    let source = r#"
        /// Write::Documented
        fn send() {
            // Write::Comment
            if let Write::Matched(_) = Write::Sent("Write::Text") {}
        }
        versioned!(Queue, QueueVersion);
        #[cfg(test)]
        mod tests { fn test() { Write::Tested(1); } }
    "#;
    assert_eq!(Vec::from_iter(used_by(source)), ["Read::QueueVersion", "Write::Sent"]);
}
