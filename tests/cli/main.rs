//! End-to-end tests of the client commands of `synod` against groups of `synod dev`: output and exit codes.

mod atomix;
mod atomix_failures;
mod bench;
mod inspection;
mod invalid_input;
mod kinds;
mod manifests;
mod messaging;
mod primitives;
mod run;
mod synod;
mod watches;
