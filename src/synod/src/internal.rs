//! Items for the generator of the reference. They are not part of the API.

use clap::CommandFactory as _;

/// The definition of all commands.
pub fn program() -> clap::Command {
    synod_cli::with_shared_rules(crate::Arguments::command())
}
