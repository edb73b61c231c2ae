//! `synod backup discard`.

use serde::Serialize;
use synod_backup::{Repository, format_time};

use super::blocking;
use super::source::{FROM, Secrets};
use crate::exit::Failure;
use crate::output::Printing;

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Name of the branch, as `synod backup list` shows it: ID@NUMBER, or the ID of a whole backup.
    branch: String,

    #[arg(long, value_name = "URL", env = "SYNOD_BACKUP_URL", hide_env_values = true, help = FROM)]
    from: String,

    #[command(flatten)]
    secrets: Secrets,
}

#[derive(Serialize)]
struct Discarded {
    branch: String,
    /// The end of the branch.
    until: String,
}

impl Arguments {
    pub(super) async fn run(self, printing: Printing) -> Result<(), Failure> {
        let location = self.secrets.location(&self.from);
        let name = self.branch.clone();
        let until_ms = blocking(move || synod_backup::discard(&Repository::open(&location)?, &name)).await?;
        let discarded = Discarded { branch: self.branch, until: format_time(until_ms) };
        let text = format!("discarded {}, which was written until {}", discarded.branch, discarded.until);
        printing.printer().result(&discarded, &text)
    }
}
