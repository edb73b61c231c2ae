//! Tests of the HTTP side, with real sockets, and a real node that requires grants.

mod access;
mod fixture;
mod groups;
mod pages;
mod reads;
