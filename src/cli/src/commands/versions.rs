//! Compare-and-set for types whose writes all have the same condition.

use serde::Serialize;
use synod_client::Version;

use crate::exit::Failure;
use crate::output::Printing;

/// The condition of all writes.
#[derive(Clone, Copy, Default, clap::Args)]
#[group(skip)]
pub(super) struct Expected {
    /// Write only if the command `version` would print this number; otherwise exit with code 4.
    #[arg(long, global = true, value_name = "VERSION")]
    pub(super) if_version: Option<u64>,
}

impl Expected {
    /// Fails if there is a condition for a command that cannot have one.
    pub(super) fn reject_if(self, is_unsupported: bool) -> Result<(), Failure> {
        if is_unsupported && self.if_version.is_some() {
            return Err(Failure::usage("this command does not support --if-version: omit the option"));
        }
        Ok(())
    }

    /// Adds the condition to a handle.
    pub(super) fn apply<H>(self, handle: H, if_version: fn(H, Version) -> H) -> H {
        self.if_version.map(Version).into_iter().fold(handle, if_version)
    }
}

/// Print the version for --if-version: 0 if there is no data.
#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Name of the primitive.
    name: String,
}

#[derive(Serialize)]
struct Current {
    version: u64,
}

pub(super) fn print(version: Version, printing: Printing) -> Result<(), Failure> {
    printing.printer().result(&Current { version: version.get() }, &version.to_string())
}
