//! Rules that the client and the node share. They are not part of the API.

pub mod fences;
pub mod lock_order;
