//! `synod semaphore`.

use std::time::Duration;

use futures::FutureExt as _;
use synod_client::Fence;
use synod_client::semaphore::Options;

use super::command_runner::Program;
use super::configure::Configure;
use super::lock::{Acquisition, Status, events, print_current};
use super::verbs::{Call, Verbs};
use super::watching::Since;
use crate::exit::{Exit, Failure};
use crate::input;
use crate::target::process_name;

const EXAMPLES: &str = "\
Examples:
  synod semaphore run uploads --limit 3 -- sh -c 'echo uploading'";

/// Hold, inspect and release the permits of semaphores.
///
/// A semaphore allows only a certain number of processes at the same time. They acquire permits in the order of their requests.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Run a command while holding permits.
    ///
    /// The command gets the fencing token in SYNOD_FENCE and the name of the semaphore in SYNOD_SEMAPHORE. Signals, exit codes
    /// and the loss of the permits are handled as by `synod lock run`.
    #[command(after_long_help = EXAMPLES)]
    Run {
        /// Number of permits that can be in use at the same time. Use the same number everywhere, or store it with `configure`.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        limit: u64,
        /// Number of permits to acquire.
        #[arg(long, value_name = "NUMBER", default_value_t = 1)]
        permits: u64,
        /// Maximum time to wait [default: no limit].
        #[arg(long, value_name = "DURATION", value_parser = input::duration)]
        wait: Option<Duration>,
        /// Exit code if the permits cannot be acquired in time.
        #[arg(long, short = 'E', value_name = "CODE", default_value_t = Exit::CONDITION.0)]
        conflict_exit_code: u8,
        #[command(flatten)]
        program: Program,
    },
    /// Print the holders of permits and the waiting requests.
    Status,
    /// Print whether a fencing token is current: true, or false with exit code 4.
    Check {
        /// Fencing token.
        fence: u64,
    },
    /// Force the release of the permits that are held with this fencing token; exit code 4 if there is none.
    Release {
        /// Fencing token.
        fence: u64,
    },
    /// Store a limit, which replaces those of later and waiting requests.
    Configure(Configure<Settings>),
    /// Print every event of a semaphore until Ctrl-C.
    Watch(Since),
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Number of permits that can be in use at the same time. 0: each request has its own limit.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    limit: u64,
}

impl Verbs for Verb {
    const NOUN: &str = "semaphore";

    fn session_timeout(&self) -> Option<Duration> {
        match self {
            Self::Run { program, .. } => Some(program.session_timeout),
            _ => None,
        }
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, printing, .. } = call;
        let semaphore = call.semaphore();
        match self {
            Self::Run { limit, permits, wait, conflict_exit_code, program } => {
                let mut acquire =
                    semaphore.clone().limit(limit).acquire().permits(permits).metadata(process_name());
                if let Some(wait) = wait {
                    acquire = acquire.wait(wait);
                }
                let acquisition = Acquisition {
                    noun: "semaphore",
                    name,
                    variable: "SYNOD_SEMAPHORE",
                    acquire: acquire.into_future(),
                    status: &|| semaphore.status().boxed(),
                    conflict_exit_code,
                };
                return acquisition.run(program).await;
            }
            Self::Status => {
                let record = Status::from(semaphore.status().await?);
                printing.printer().table(&record, &record.rows())?;
            }
            Self::Check { fence } => {
                return print_current(semaphore.is_current(Fence(fence)).await?, printing);
            }
            Self::Release { fence } => semaphore.force_release(Fence(fence)).await?,
            Self::Configure(options) => {
                options
                    .apply(call, async |call, Settings { limit }| {
                        call.semaphore().configure(Options { limit }).await
                    })
                    .await?;
            }
            Self::Watch(from) => from.watch(semaphore.events(), printing, events::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}
