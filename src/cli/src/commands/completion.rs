//! `synod completion`.

use std::io;

use clap_complete::Shell;

use crate::exit::{Exit, Failure};
use crate::output::{Format, Printer};

/// Print a completion script for a shell.
#[derive(clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// Name of the shell.
    shell: Shell,
}

const EXAMPLES: &str = "\
Examples:
  source <(synod completion bash)";

impl Arguments {
    pub(crate) fn run(self, mut program: clap::Command) -> Result<Exit, Failure> {
        // Generate into memory first, because the generator does not report that the reader closed standard output.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut program, "synod", &mut script);
        Printer::new(Format::Table, io::stdout()).raw(&script)?;
        Ok(Exit::SUCCESS)
    }
}
