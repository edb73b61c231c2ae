//! How types store their data: keys, items, trees and other structures on top of the state store.

pub(crate) mod collection;
pub(crate) mod contents;
pub(crate) mod count;
pub(crate) mod deadlines;
pub(crate) mod item;
pub mod keys;
pub(crate) mod number;
pub(crate) mod page;
pub(crate) mod purge;
pub(crate) mod tree;
