//! `synod lock`.

mod all;
pub(super) mod events;

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::Serialize;
use synod_client::lock::{Acquire, AcquireAll, Guard, Mode as LockMode, Status as LockStatus};
use synod_client::{ErrorCode, Fence};

use super::command_runner::{Ended, Held, Program, Signals};
use super::verbs::{Call, Verbs};
use super::watching::Since;
use crate::exit::{Exit, Failure};
use crate::output::{self, Encoding, Printing, Row};
use crate::target::process_name;
use crate::{input, progress};

const EXAMPLES: &str = "\
Examples:
  synod lock run deploy -- echo deploying
  synod lock run deploy --wait 30s -- sh -c 'echo deploying with fencing token $SYNOD_FENCE'
  synod lock run deploy --no-wait --conflict-exit-code 75 -- echo deploying
  synod lock run rome --and oslo -- sh -c 'echo moving with fencing tokens $SYNOD_FENCES'";

/// Hold, inspect and release read-write locks.
///
/// Clients acquire a lock in the order of their requests. Each acquisition has a fencing token, a number greater than all earlier
/// ones. Pass it to the protected resource, and let the resource reject tokens smaller than the largest that it has
/// seen. This protects the resource even from a paused client that has lost the lock.
#[derive(clap::Subcommand)]
pub(super) enum Verb {
    /// Run a command while holding a lock.
    ///
    /// The command gets the fencing token in SYNOD_FENCE and the name of the lock in SYNOD_LOCK. Signals are forwarded
    /// to the command, and its exit code is returned. If the lock cannot be acquired in time, the command does not run
    /// and the exit code is 4. Select another one with --conflict-exit-code if the command returns 4 as well.
    ///
    /// If the lock is lost, the command receives SIGTERM, and SIGKILL after the grace period. The exit code is then 8.
    #[command(after_long_help = EXAMPLES)]
    Run {
        /// Another lock to hold at the same time. Can be repeated, up to 64 locks in total.
        ///
        /// The command runs only with all locks, and is stopped if one is lost. The order of the names cannot cause a
        /// deadlock. SYNOD_FENCES has the fencing tokens of all locks in the order of the arguments, separated by spaces.
        #[arg(long, value_name = "NAME", conflicts_with = "shared")]
        and: Vec<String>,
        #[command(flatten)]
        options: AcquireOptions,
        #[command(flatten)]
        program: Program,
    },
    /// Print the holders of a lock and the waiting requests.
    Status,
    /// Print whether a fencing token is current: true, or false with exit code 4.
    Check {
        /// Fencing token.
        fence: u64,
    },
    /// Force the release of the lock that is held with this fencing token; exit code 4 if there is none.
    ///
    /// Other clients can acquire the lock after the lock delay of its holder.
    Release {
        /// Fencing token.
        fence: u64,
    },
    /// Print every event of a lock until Ctrl-C.
    Watch(Since),
}

/// The options for acquiring a lock.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct AcquireOptions {
    /// Maximum time to wait for the lock [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    wait: Option<Duration>,

    /// Fail immediately if the lock is not free.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,

    /// Exit code if the lock cannot be acquired in time.
    #[arg(long, short = 'E', value_name = "CODE", default_value_t = Exit::CONDITION.0)]
    conflict_exit_code: u8,

    /// Acquire the lock for reading, together with other readers.
    #[arg(long)]
    shared: bool,

    /// Time for which no client can acquire the lock after it is lost instead of released, at most 10m [default: 0s].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    lock_delay: Option<Duration>,

    /// Time after which the lock is lost unless this process renews it, 100ms to 24h [default: no lease].
    ///
    /// The process renews the lease while the command runs. If it hangs or dies, other clients wait at most this long, also
    /// with a longer --session-timeout.
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    lease: Option<Duration>,

    /// Description of the holder in the status of the lock, at most 1 KiB [default: process ID and host name].
    #[arg(long, value_name = "TEXT")]
    metadata: Option<String>,
}

impl AcquireOptions {
    fn apply(&self, acquire: Acquire) -> Acquire {
        let mut acquire = acquire.metadata(self.metadata.clone().unwrap_or_else(process_name));
        if self.shared {
            acquire = acquire.mode(LockMode::Read);
        }
        if let Some(lease) = self.lease {
            acquire = acquire.lease(lease);
        }
        if let Some(delay) = self.lock_delay {
            acquire = acquire.lock_delay(delay);
        }
        match self.wait {
            _ if self.no_wait => acquire.no_wait(),
            Some(wait) => acquire.wait(wait),
            None => acquire,
        }
    }

    fn apply_to_all(&self, acquire: AcquireAll) -> AcquireAll {
        let acquire = acquire
            .metadata(self.metadata.clone().unwrap_or_else(process_name))
            .lock_delay(self.lock_delay.unwrap_or_default());
        let acquire = self.lease.into_iter().fold(acquire, AcquireAll::lease);
        match self.wait {
            _ if self.no_wait => acquire.wait(Duration::ZERO),
            Some(wait) => acquire.wait(wait),
            None => acquire,
        }
    }
}

#[derive(Serialize)]
struct Current {
    current: bool,
}

/// Prints the result of `check`, and returns its exit code.
pub(super) fn print_current(current: bool, printing: Printing) -> Result<Exit, Failure> {
    printing.printer().result(&Current { current }, &current.to_string())?;
    Ok(if current { Exit::SUCCESS } else { Exit::CONDITION })
}

impl Verbs for Verb {
    const NOUN: &str = "lock";

    fn session_timeout(&self) -> Option<Duration> {
        match self {
            Self::Run { program, .. } => Some(program.session_timeout),
            _ => None,
        }
    }

    async fn run(self, call: Call<'_>) -> Result<Exit, Failure> {
        let Call { name, printing, .. } = call;
        let lock = call.lock();
        let mut printer = printing.printer();
        match self {
            Self::Run { and, options, program } if !and.is_empty() => {
                if call.access.existing || call.access.if_fence.is_some() {
                    return Err(Failure::usage("--and cannot be used with --existing or --if-fence"));
                }
                let names = std::iter::once(name).chain(and.iter().map(String::as_str));
                let acquire = options.apply_to_all(call.group.lock_all(names));
                let conflict = Exit(options.conflict_exit_code);
                return all::run(acquire, name, &and, conflict, program.with_lease(options.lease)).await;
            }
            Self::Run { options, program, .. } => {
                let acquisition = Acquisition {
                    noun: "lock",
                    name,
                    variable: "SYNOD_LOCK",
                    acquire: options.apply(lock.acquire()).into_future(),
                    status: &|| lock.status().boxed(),
                    conflict_exit_code: options.conflict_exit_code,
                };
                return acquisition.run(program.with_lease(options.lease)).await;
            }
            Self::Status => {
                let record = Status::from(lock.status().await?);
                printer.table(&record, &record.rows())?;
            }
            Self::Check { fence } => return print_current(lock.is_current(Fence(fence)).await?, printing),
            Self::Release { fence } => lock.force_release(Fence(fence)).await?,
            Self::Watch(from) => from.watch(lock.events(), printing, events::report).await?,
        }
        Ok(Exit::SUCCESS)
    }
}

/// What `run` acquires before it starts the program: a lock, or permits of a semaphore.
pub(super) struct Acquisition<'a> {
    pub(super) noun: &'static str,
    pub(super) name: &'a str,
    /// The environment variable with the name.
    pub(super) variable: &'static str,
    pub(super) acquire: BoxFuture<'static, synod_client::Result<Guard>>,
    pub(super) status: &'a (dyn Fn() -> BoxFuture<'a, synod_client::Result<LockStatus>> + 'a),
    /// The exit code if it cannot be acquired in time.
    pub(super) conflict_exit_code: u8,
}

impl Acquisition<'_> {
    pub(super) async fn run(mut self, program: Program) -> Result<Exit, Failure> {
        let mut signals = Signals::new()?;
        let guard = match self.acquire(&mut signals).await? {
            Ok(guard) => guard,
            Err(interrupted) => return Ok(interrupted),
        };
        let Self { noun, name, variable, .. } = self;
        let lost = guard.lost().map(|loss| format!("lost {noun} {name:?}: {}", events::reason(loss)));
        let held = Held { fence: guard.fence(), others: &[], variable, name, has_watchdog: true };
        let ended = program.run(held, &mut signals, lost).await;
        let released = guard.release().await;
        exit_after_release(ended?, released, &format!("{noun} {name:?}"))
    }

    /// Returns an exit code instead of the guard if a signal arrives first.
    async fn acquire(&mut self, signals: &mut Signals) -> Result<Result<Guard, Exit>, Failure> {
        let Self { noun, name, acquire, status, .. } = self;
        let waiting = async || format!("waiting for {noun} {name:?}{}", describe(*status).await);
        tokio::select! {
            biased;
            exit = signals.end() => Ok(Err(exit)),
            guard = progress::with_messages(waiting, acquire) => match guard {
                Ok(guard) => Ok(Ok(guard)),
                Err(error) if error.code() == ErrorCode::Expired => {
                    let message = format!("cannot acquire {noun} {name:?}{}", describe(*status).await);
                    Err(Failure::new(Exit(self.conflict_exit_code), message))
                }
                Err(error) => Err(error.into()),
            },
        }
    }
}

/// Returns the exit code of `run`. `what` names the locks or the semaphore.
pub(super) fn exit_after_release(
    ended: Ended,
    released: synod_client::Result<()>,
    what: &str,
) -> Result<Exit, Failure> {
    match (ended, released) {
        (Ended::Lost(_), _) => Ok(Exit::LOST),
        (Ended::Exited(_), Err(error)) if error.code() == ErrorCode::NotHeld => {
            Err(Failure::new(Exit::LOST, error.message()))
        }
        (Ended::Exited(exit), Err(error)) => {
            progress::notice(&format!("cannot release {what} now, it will be released later: {error}"));
            Ok(exit)
        }
        (Ended::Exited(exit), Ok(())) => Ok(exit),
    }
}

/// Returns who holds the lock and how many requests wait, as the end of a message. Empty if that cannot be read.
async fn describe<'a>(status: &(dyn Fn() -> BoxFuture<'a, synod_client::Result<LockStatus>> + 'a)) -> String {
    let Ok(LockStatus { holders, queue, unavailable, .. }) = status().await else {
        return String::new();
    };
    let holder = holders.first().map(|holder| {
        let metadata = Encoding::default().word(holder.metadata.as_bytes());
        format!("held by {metadata} with fencing token {}", holder.fence)
    });
    let state = holder.unwrap_or_else(|| match unavailable {
        Duration::ZERO => "not held now".to_owned(),
        left => format!("unavailable for {} after its holder lost it", output::duration(left)),
    });
    format!(": {state}, {} waiting", queue.len())
}

/// The status of a lock, for output.
#[derive(Serialize)]
pub(super) struct Status {
    holders: Vec<Request>,
    queue: Vec<Request>,
    last_fence: u64,
    unavailable_ms: u64,
}

/// A granted or waiting request for a lock, for output.
#[derive(Clone, Serialize)]
pub(super) struct Request {
    #[serde(skip)]
    place: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    fence: Option<u64>,
    mode: &'static str,
    session: u64,
    request_id: String,
    metadata: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease_left_ms: Option<u64>,
    /// Only for semaphores.
    #[serde(skip_serializing_if = "Option::is_none")]
    permits: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    held_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waited_ms: Option<u64>,
}

pub(super) const fn mode(mode: LockMode) -> &'static str {
    match mode {
        LockMode::Write => "write",
        LockMode::Read => "read",
    }
}

impl From<LockStatus> for Status {
    fn from(status: LockStatus) -> Self {
        let holders = status.holders.into_iter().map(|holder| Request {
            place: "holds".to_owned(),
            fence: Some(holder.fence.get()),
            mode: mode(holder.mode),
            session: holder.session.get(),
            request_id: holder.request_id,
            metadata: holder.metadata,
            lease_left_ms: holder.lease_left.map(output::millis),
            permits: Some(holder.permits).filter(|permits| *permits > 0),
            held_ms: holder.held.map(output::millis),
            waited_ms: None,
        });
        let queue = status.queue.into_iter().zip(1..).map(|(waiter, place)| Request {
            place: format!("waits {place}"),
            fence: None,
            mode: mode(waiter.mode),
            session: waiter.session.get(),
            request_id: waiter.request_id,
            metadata: waiter.metadata,
            lease_left_ms: None,
            permits: None,
            held_ms: None,
            waited_ms: waiter.waited.map(output::millis),
        });
        Self {
            holders: holders.collect(),
            queue: queue.collect(),
            last_fence: status.last_fence.get(),
            unavailable_ms: output::millis(status.unavailable),
        }
    }
}

impl Status {
    pub(super) fn rows(&self) -> Vec<Request> {
        self.holders.iter().chain(&self.queue).cloned().collect()
    }
}

impl Row for Request {
    const HEADERS: &'static [&'static str] = &["PLACE", "MODE", "FENCE", "SESSION", "METADATA"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.place.clone(),
            self.mode.to_owned(),
            self.fence.map_or_else(|| "-".to_owned(), |fence| fence.to_string()),
            self.session.to_string(),
            Encoding::default().text(self.metadata.as_bytes()),
        ]
    }
}
