//! Reads the README and the pages in `docs/`, and runs their commands.

pub mod commands;
pub mod output;
pub mod pages;
