//! End-to-end tests of the client commands of `synod` against groups of `synod dev`: output and exit codes.

mod atomix;
mod atomix_failures;
mod backup;
mod bench;
mod bulk;
mod bystander;
mod inspection;
mod invalid_input;
mod jobs;
mod keyspace_state;
mod kinds;
mod machines;
mod manifests;
mod message_records;
mod messaging;
mod nightly;
mod primitives;
mod removals;
mod round_trip;
mod rules;
mod run;
mod synod;
mod top;
mod undo;
mod watches;
mod workers;
