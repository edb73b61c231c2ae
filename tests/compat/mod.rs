//! Checks that the data, programs and interfaces of earlier releases work with this build.

mod archive;
mod data;
mod interfaces;
mod migration;
mod unknown_versions;
