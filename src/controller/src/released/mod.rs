//! The types and functions of earlier releases. They convert to those in `internal`, and delegate to them.
#![expect(deprecated)]

pub mod backup;
pub mod membership;
mod observation;
pub(crate) mod service;
mod step;
