//! Finds every public path of a workspace, through re-exports and type aliases, and the facts about its item.
//!
//! The documentation must include the hidden items. They are not listed, but a visible path can lead into a hidden module, and
//! a hidden member makes a type grow like any other.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use public_api::tokens::Token;
use rustdoc_types::{
    Attribute, Crate, Id, Impl, Item, ItemEnum, ItemKind, StructKind, Type, Use, VariantKind,
};

use crate::signature::{after, after_name, shorten, with_self};

/// The crate with the generated code. It re-exports the crates whose names start with its own and `_`.
const PROTO: &str = "synod_proto";

/// The public API.
#[derive(Default)]
pub(crate) struct Api {
    /// The facts about each path.
    pub(crate) items: BTreeMap<String, BTreeSet<String>>,
    /// The item at each path, unless it is generated: its crate and its ID. An item can have several paths.
    pub(crate) written: BTreeMap<String, (String, Id)>,
    /// Pairs of an alias and the name of its type.
    pub(crate) aliases: BTreeSet<(String, String)>,
}

/// The documentation of all library crates, by name.
pub(crate) struct Workspace(BTreeMap<String, Library>);

struct Library {
    docs: Crate,
    rendered: HashMap<Id, Vec<Token>>,
    /// The items by the path of their definition, which is how other crates refer to them.
    defined: HashMap<(Vec<String>, ItemKind), Id>,
}

impl Library {
    fn read(file: &Path) -> Result<Self> {
        let docs: Crate = serde_json::from_slice(&std::fs::read(file)?)?;
        let api = public_api::Builder::from_rustdoc_json(file).omit_blanket_impls(true).build()?;
        let rendered = api.items().map(|item| (item.id(), item.tokens().cloned().collect())).collect();
        let own = docs.paths.iter().filter(|(_, summary)| summary.crate_id == 0);
        let defined = own.map(|(id, summary)| ((summary.path.clone(), summary.kind), *id)).collect();
        Ok(Self { docs, rendered, defined })
    }

    fn items<'a>(&'a self, ids: &'a [Id]) -> impl Iterator<Item = &'a Item> {
        ids.iter().filter_map(|id| self.docs.index.get(id))
    }

    fn root(&self) -> &Item {
        &self.docs.index[&self.docs.root]
    }

    fn tokens(&self, item: &Item) -> &[Token] {
        self.rendered.get(&item.id).map_or(&[], Vec::as_slice)
    }
}

impl Workspace {
    /// Reads the JSON files that rustdoc has written to a directory.
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let mut libraries = BTreeMap::new();
        for entry in directory.read_dir().with_context(|| format!("cannot read {}", directory.display()))? {
            let file = entry?.path();
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            if let Some(name) = name.strip_suffix(".json") {
                let library = Library::read(&file).with_context(|| {
                    format!("cannot read {}: after an update of Rust, update public-api", file.display())
                })?;
                libraries.insert(name.to_owned(), library);
            }
        }
        ensure!(!libraries.is_empty(), "no rustdoc JSON in {}", directory.display());
        Ok(Self(libraries))
    }

    /// The API of all crates, except the internal ones.
    pub(crate) fn api(&self) -> Api {
        let mut walk = Walk { workspace: self, api: Api::default(), root: "" };
        for (name, library) in &self.0 {
            if !is_hidden(library.root()) && !name.starts_with(&format!("{PROTO}_")) {
                walk.root = name;
                walk.item(library, library.root(), name, "");
            }
        }
        walk.api
    }

    /// The item that `from` refers to, if a crate of the workspace defines it.
    fn resolve<'a>(&'a self, from: &'a Library, id: Id) -> Option<(&'a Library, &'a Item)> {
        if let Some(item) = from.docs.index.get(&id).filter(|item| item.crate_id == 0) {
            return Some((from, item));
        }
        let summary = from.docs.paths.get(&id)?;
        let library = self.0.get(summary.path.first()?)?;
        let id = library.defined.get(&(summary.path.clone(), summary.kind))?;
        Some((library, library.docs.index.get(id)?))
    }
}

struct Walk<'a> {
    workspace: &'a Workspace,
    api: Api,
    /// The crate whose paths are being listed.
    root: &'a str,
}

impl<'a> Walk<'a> {
    fn fact(&mut self, path: &str, fact: impl Into<String>) {
        self.api.items.entry(path.to_owned()).or_default().insert(fact.into());
    }

    /// Lists an item at `path`. `owner` is the name of the type that it is a member of.
    fn item(&mut self, library: &'a Library, item: &'a Item, path: &str, owner: &str) {
        let tokens = library.tokens(item);
        let name = item.name.as_deref().unwrap_or_default();
        let is_module = matches!(item.inner, ItemEnum::Module(_));
        let is_package = is_module && self.root == PROTO;
        if !is_generated(item) && !is_package {
            let home = library.root().name.clone().unwrap_or_default();
            self.api.written.insert(path.to_owned(), (home, item.id));
        }
        match &item.inner {
            // `buf` compares the sources of generated code. Its details are listed only where another crate exports it.
            _ if is_generated(item) && self.root == PROTO && !is_module => self.fact(path, "generated"),
            ItemEnum::Module(module) => {
                self.fact(path, "mod");
                self.members(library, &module.items, path, "");
            }
            ItemEnum::Struct(definition) => {
                self.fact(path, format!("struct{}", after_name(tokens)));
                match &definition.kind {
                    StructKind::Plain { fields, has_stripped_fields } => {
                        self.members(library, fields, path, name);
                        if !has_stripped_fields {
                            self.exhaustive(library, item, fields, path);
                        }
                    }
                    StructKind::Unit | StructKind::Tuple(_) => self.exhaustive(library, item, &[], path),
                }
                self.impls(library, &definition.impls, path, name);
            }
            ItemEnum::Enum(definition) => {
                self.fact(path, format!("enum{}", after_name(tokens)));
                self.members(library, &definition.variants, path, name);
                self.exhaustive(library, item, &definition.variants, path);
                self.impls(library, &definition.impls, path, name);
            }
            ItemEnum::Variant(variant) => match &variant.kind {
                // As an associated constant, which can take its place.
                VariantKind::Plain => self.fact(path, "const: Self"),
                VariantKind::Tuple(_) => self.fact(path, format!("variant{}", after_name(tokens))),
                VariantKind::Struct { fields, .. } => {
                    self.fact(path, "variant");
                    self.members(library, fields, path, owner);
                    self.exhaustive(library, item, fields, path);
                }
            },
            ItemEnum::Trait(definition) => {
                self.fact(path, format!("trait{}", after_name(tokens)));
                self.members(library, &definition.items, path, name);
                if !is_generated(item) {
                    let required = library.items(&definition.items).filter(|member| is_required(member));
                    self.fact(path, format!("requires only {}", names(required)));
                }
            }
            ItemEnum::Function(function) => {
                let signature = after(tokens, |token| matches!(token, Token::Function(_)));
                let keyword = if function.header.is_async { "async fn" } else { "fn" };
                self.fact(path, format!("{keyword}{}", with_self(&signature, owner)));
                if function.header.is_const {
                    self.fact(path, "const");
                }
            }
            ItemEnum::StructField(_) => self.fact(path, format!("field{}", after_name(tokens))),
            ItemEnum::Constant { .. } | ItemEnum::AssocConst { .. } | ItemEnum::Static(_) => {
                let signature = after(tokens, |token| token.text() == ":");
                self.fact(path, format!("const:{}", with_self(&signature, owner)));
            }
            ItemEnum::TypeAlias(alias) => match &alias.type_ {
                Type::ResolvedPath(target)
                    if target.args.is_none()
                        && let Some((library, target)) = self.workspace.resolve(library, target.id) =>
                {
                    self.renamed(library, target, path, name);
                }
                _ => self.fact(path, format!("type{}", after_name(tokens))),
            },
            other => self.fact(path, format!("{:?}", other.item_kind())),
        }
    }

    fn members(&mut self, library: &'a Library, ids: &'a [Id], path: &str, owner: &str) {
        for member in library.items(ids).filter(|member| !is_hidden(member)) {
            match (&member.inner, &member.name) {
                (ItemEnum::Use(export), _) => self.export(library, export, path),
                (_, Some(name)) => self.item(library, member, &format!("{path}::{name}"), owner),
                (_, None) => {}
            }
        }
    }

    fn export(&mut self, library: &'a Library, export: &'a Use, module: &str) {
        let path = format!("{module}::{}", export.name);
        match export.id.and_then(|id| self.workspace.resolve(library, id)) {
            Some((library, target)) => match &target.inner {
                ItemEnum::Module(source) if export.is_glob => {
                    self.members(library, &source.items, module, "")
                }
                ItemEnum::Enum(source) if export.is_glob => {
                    self.members(library, &source.variants, module, "")
                }
                _ if is_hidden(target) && target.id != library.docs.root => {}
                _ => self.renamed(library, target, &path, &export.name),
            },
            None => {
                self.api.written.extend(export.id.map(|id| (path.clone(), (self.root.to_owned(), id))));
                self.fact(&path, "from a dependency");
            }
        }
    }

    /// Lists an item under a name that can differ from its own.
    fn renamed(&mut self, library: &'a Library, item: &'a Item, path: &str, name: &str) {
        self.api.aliases.insert((name.to_owned(), item.name.clone().unwrap_or_default()));
        self.item(library, item, path, "");
    }

    /// Records that a program can name all fields or variants of an item, unless the item forbids it.
    fn exhaustive(&mut self, library: &Library, item: &Item, members: &[Id], path: &str) {
        if item.attrs.contains(&Attribute::NonExhaustive) {
            return;
        }
        self.fact(path, "exhaustive");
        // A message of the protocol can get new fields.
        if !is_generated(item) && !members.is_empty() {
            self.fact(path, format!("only {}", names(library.items(members))));
        }
    }

    fn impls(&mut self, library: &'a Library, ids: &'a [Id], path: &str, owner: &str) {
        for item in library.items(ids).filter(|item| !is_hidden(item)) {
            match &item.inner {
                ItemEnum::Impl(Impl { trait_: None, items, .. }) => self.members(library, items, path, owner),
                ItemEnum::Impl(block) if is_promise(block) => {
                    let text = with_self(&shorten(library.tokens(item)), owner);
                    self.fact(path, text.strip_suffix(" for Self").unwrap_or(&text));
                }
                _ => {}
            }
        }
    }
}

/// Whether programs can rely on this implementation of a trait.
fn is_promise(block: &Impl) -> bool {
    let name = block.trait_.as_ref().and_then(|path| path.path.rsplit("::").next()).unwrap_or_default();
    let is_relevant = if block.is_synthetic {
        matches!(name, "Send" | "Sync" | "Unpin" | "UnwindSafe" | "RefUnwindSafe")
    } else {
        name != "StructuralPartialEq"
    };
    is_relevant && !block.is_negative && block.blanket_impl.is_none()
}

/// Whether every implementation of a trait must define this member.
fn is_required(member: &Item) -> bool {
    match &member.inner {
        ItemEnum::Function(function) => !function.has_body,
        ItemEnum::AssocConst { value, .. } => value.is_none(),
        _ => true,
    }
}

fn is_hidden(item: &Item) -> bool {
    item.attrs.iter().any(|it| matches!(it, Attribute::Other(text) if text == "#[doc(hidden)]"))
}

/// Whether a build script has written the item.
fn is_generated(item: &Item) -> bool {
    item.span
        .as_ref()
        .is_some_and(|span| span.filename.parent().is_some_and(|parent| parent.ends_with("out")))
}

fn names<'a>(items: impl Iterator<Item = &'a Item>) -> String {
    let names: BTreeSet<_> = items.filter_map(|item| item.name.as_deref()).collect();
    format!("{{{}}}", Vec::from_iter(names).join(", "))
}
