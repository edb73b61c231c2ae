//! The rules, on tiny crates that the real rustdoc describes.

use std::process::Command;

use super::*;

/// The files of the crates, each after its dependencies. Those in `out/` count as generated.
type Crates<'a> = &'a [(&'a str, &'a str)];

fn api(crates: Crates<'_>) -> Api {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("out")).unwrap();
    let mut shared = "--edition=2024 --crate-type=lib --cap-lints=allow -L. --out-dir=.".to_owned();
    for (file, source) in crates {
        std::fs::write(dir.path().join(file), source).unwrap();
        let json = "-Zunstable-options --output-format=json --document-hidden-items";
        for (program, options) in [("rustc", "--emit=metadata"), ("rustdoc", json)] {
            let mut command = Command::new(program);
            command.arg(file).args(shared.split(' ')).args(options.split(' '));
            assert!(command.env("RUSTC_BOOTSTRAP", "1").current_dir(&dir).status().unwrap().success());
        }
        shared += &format!(" --extern={}", file.trim_start_matches("out/"));
    }
    Workspace::read(dir.path()).unwrap().api()
}

#[track_caller]
fn assert_problems(release: Crates<'_>, now: Crates<'_>, expected: &[&str]) {
    let (release, now) = (list(&api(release)).join("\n"), api(now));
    assert_eq!([differences(&release, &now), additions::forbidden(&release, &now)].concat(), expected);
}

#[test]
fn removed_or_changed_item_fails_unless_it_was_hidden() {
    assert_problems(
        &[("synod_node", "pub fn a() {} pub fn b(_: u8) {} #[doc(hidden)] pub fn c() {}")],
        &[("synod_node", "pub fn b(_: u16) {}")],
        &["`synod_node::a` is gone", "`synod_node::b` has lost `fn(u8)`"],
    );
}

#[test]
fn exhaustive_type_cannot_grow_even_by_hidden_or_private_members() {
    let release = "pub enum E { A } pub struct P { pub a: u8 } pub struct S { pub a: u8 } pub trait T {}";
    let now = "pub enum E { A, #[doc(hidden)] B } pub struct P { pub a: u8, b: u8 }
        pub struct S { pub a: u8, #[doc(hidden)] pub b: u8 } pub trait T { #[doc(hidden)] fn f(); }";
    let expected = [
        "`synod_node::E` has lost `only {A}`",
        "`synod_node::P` has lost `exhaustive`",
        "`synod_node::P` has lost `only {a}`",
        "`synod_node::S` has lost `only {a}`",
        "`synod_node::T` has lost `requires only {}`",
    ];
    assert_problems(&[("synod_node", release)], &[("synod_node", now)], &expected);
}

#[test]
fn new_item_of_internal_crate_must_be_hidden() {
    let node = "pub struct S; impl S { pub fn f() {} } #[doc(hidden)] impl S { pub fn g() {} }
        #[doc(hidden)] pub mod hidden { pub struct A; #[doc(hidden)] pub struct B; } pub use hidden::B;";
    assert_problems(
        &[("synod_node", "pub struct S;")],
        &[
            ("synod_node", node),
            ("synod_harness", "#![doc(hidden)] pub struct A;"),
            ("synod_x", "pub struct A;"),
        ],
        &[
            "`synod_node::S::f` is new: make it private, or move it to the hidden module `internal`",
            "`synod_x` is new: make it private, or move it to the hidden module `internal`",
        ],
    );
}

#[test]
fn members_of_hidden_impl_block_are_hidden() {
    let release = "pub struct S; impl S { pub fn a() {} } #[doc(hidden)] impl S { pub fn b() {} }";
    let now = "pub struct S; #[doc(hidden)] impl S { pub fn a() {} pub fn c() {} pub const D: u8 = 0; }";
    assert_problems(&[("synod_node", release)], &[("synod_node", now)], &["`synod_node::S::a` is gone"]);
}

#[test]
fn new_type_of_client_must_be_able_to_grow() {
    let types = "pub struct Old; #[non_exhaustive] pub enum Open { A }";
    let client = "pub use synod_types::{Old, Open}; pub enum Closed { A } pub struct Opaque { a: u8 }";
    assert_problems(
        &[("synod_types", "pub struct Old;"), ("synod_client", "")],
        &[("synod_types", types), ("synod_client", client)],
        &["`synod_client::Closed` is new: make it `#[non_exhaustive]`"],
    );
}

#[test]
fn item_can_move_to_hidden_crate_if_its_path_remains() {
    assert_problems(
        &[("synod_node", "pub struct S { pub a: u8 }")],
        &[("synod_x", "#![doc(hidden)] pub struct S { pub a: u8 }"), ("synod_node", "pub use synod_x::S;")],
        &[],
    );
}

#[test]
fn generated_code_can_grow_and_move_but_not_disappear() {
    let client = ("synod_client", "pub use synod_proto::v1::M;");
    let moved = "pub mod v1 { pub struct M { pub a: u8, pub b: u8 } pub struct New; }";
    assert_problems(
        &[("out/synod_proto", "pub mod v1 { pub struct M { pub a: u8 } pub struct Old; }"), client],
        &[("out/synod_proto_x", moved), ("synod_proto", "pub use synod_proto_x::v1;"), client],
        &["`synod_proto::v1::Old` is gone"],
    );
}
