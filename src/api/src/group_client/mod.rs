//! The custom resource `GroupClient`: a client with a certificate of its own, which the operator keeps in a Secret.
#![expect(unreachable_pub, reason = "the derive of the schema repeats each struct inside a function")]

mod rules;
mod spec;
mod status;

pub use spec::{ApplicationAccess, CLIENT_APPLICATIONS_MAX, ClientAccess, GroupClient, GroupClientSpec};
pub use status::GroupClientStatus;
