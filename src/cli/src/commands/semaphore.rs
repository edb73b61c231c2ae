//! `synod semaphore`.

use std::time::Duration;

use futures::FutureExt as _;
use synod_client::semaphore::Options;
use synod_client::{Fence, Group, Semaphore};

use super::command_runner::Program;
use super::configure::Configure;
use super::lock::events;
use super::lock::{Acquisition, Status, print_current};
use super::watching::{self, Since};
use crate::exit::{Exit, Failure};
use crate::input;
use crate::output::Printing;
use crate::target::{Access, Target, process_name};

/// Hold, inspect and release the permits of semaphores.
///
/// A semaphore allows only a certain number of processes at the same time. Permits are granted in the order of the requests.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    access: Access,
    #[command(flatten)]
    printing: Printing,
    #[command(subcommand)]
    verb: Verb,
}

const EXAMPLES: &str = "\
Examples:
  synod semaphore run uploads --limit 3 -- sh -c 'echo uploading'";

#[derive(clap::Subcommand)]
enum Verb {
    /// Run a command while holding permits.
    ///
    /// The command gets the fencing token in SYNOD_FENCE and the name of the semaphore in SYNOD_SEMAPHORE. Signals, exit codes
    /// and the loss of the permits are handled as by `synod lock run`.
    #[command(after_long_help = EXAMPLES)]
    Run {
        /// Name of the semaphore.
        name: String,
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
    Status {
        /// Name of the semaphore.
        name: String,
    },
    /// Print whether a fencing token is current: true, or false with exit code 4.
    Check {
        /// Name of the semaphore.
        name: String,
        /// Fencing token.
        fence: u64,
    },
    /// Force the release of the grant with this fencing token; exit code 4 if there is none.
    Release {
        /// Name of the semaphore.
        name: String,
        /// Fencing token.
        fence: u64,
    },
    /// Store a limit, which replaces those of later and waiting requests.
    Configure {
        /// Name of the semaphore.
        name: String,
        #[command(flatten)]
        options: Configure<Settings>,
    },
    /// Print every event of a semaphore until Ctrl-C.
    Watch {
        /// Name of the semaphore.
        name: String,
        #[command(flatten)]
        from: Since,
    },
}

/// The options of `configure`.
#[derive(clap::Args)]
#[group(skip)]
struct Settings {
    /// Number of permits that can be in use at the same time. 0: each request has its own limit.
    #[arg(long, value_name = "NUMBER")]
    limit: u64,
}

impl Verb {
    const fn name(&self) -> &String {
        match self {
            Self::Run { name, .. }
            | Self::Status { name }
            | Self::Check { name, .. }
            | Self::Release { name, .. }
            | Self::Configure { name, .. }
            | Self::Watch { name, .. } => name,
        }
    }

    const fn session_timeout(&self) -> Option<Duration> {
        match self {
            Self::Run { program, .. } => Some(program.session_timeout),
            _ => None,
        }
    }
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, access, printing, verb } = self;
        let session_timeout = verb.session_timeout();
        let run = async |group: Group| {
            let semaphore = access.semaphore(&group, verb.name().clone());
            run(semaphore, verb, printing).await
        };
        target.with_group(&access.owner, session_timeout, run).await
    }
}

async fn run(semaphore: Semaphore, verb: Verb, printing: Printing) -> Result<Exit, Failure> {
    match verb {
        Verb::Run { name, limit, permits, wait, conflict_exit_code, program } => {
            let mut acquire =
                semaphore.clone().limit(limit).acquire().permits(permits).metadata(process_name());
            if let Some(wait) = wait {
                acquire = acquire.wait(wait);
            }
            let acquisition = Acquisition {
                noun: "semaphore",
                name: &name,
                variable: "SYNOD_SEMAPHORE",
                acquire: acquire.into_future(),
                status: &|| semaphore.status().boxed(),
                conflict_exit_code,
            };
            return acquisition.run(program).await;
        }
        Verb::Status { .. } => {
            let record = Status::from(semaphore.details().await?);
            printing.printer().table(&record, &record.rows())?;
        }
        Verb::Check { fence, .. } => {
            return print_current(semaphore.is_current(Fence(fence)).await?, printing);
        }
        Verb::Release { fence, .. } => semaphore.force_release(Fence(fence)).await?,
        Verb::Configure { options, .. } => {
            options
                .apply(
                    async || semaphore.stored_options().await,
                    async |Settings { limit }| semaphore.configure(Options { limit }).await,
                    printing,
                )
                .await?
        }
        Verb::Watch { from, .. } => {
            watching::changes(from.apply(semaphore.events()), printing, events::report).await?;
        }
    }
    Ok(Exit::SUCCESS)
}
