//! `synod import etcd --from`: a group takes over from a real etcd at the same addresses, while clients keep running.
//!
//! These tests need the variable `ETCD`, so they are ignored by default. The slow ones also run `ETCD34` to `ETCD36`,
//! which default to the programs `etcd34` to `etcd36` in the same directory.

mod aborts;
mod admission;
mod bad_input;
mod client;
mod command;
mod figures;
mod kills;
mod load;
mod retirement;
mod rivals;
mod site;
mod takeover;
