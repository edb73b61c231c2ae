//! Checks that the data of all releases, and the documented interfaces of the last one, work with this build.

mod archive;
mod data;
mod interfaces;
mod migration;
mod unknown_versions;
