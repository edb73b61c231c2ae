//! Items for the other crates of Synod. They can change in any release.

pub use crate::node_options::{Host, NodeOption, node_options};
pub use crate::quantity::Quantity;
pub use crate::text::decode_text;
pub use crate::v1alpha1::manifest::syntax::{parse_value, syntax_problem};
