//! The client commands: `synod <noun> <verb> <name> [arguments]`.
//!
//! Each noun has its own module. The commands use only the public API of the client crate, so that every program can do
//! the same.

mod absence;
mod backup;
mod bloom;
mod bulk;
mod caches;
mod collections;
mod command_runner;
mod completion;
mod configure;
mod count_min;
mod counter;
mod description;
mod election;
mod group;
mod hash;
mod hyperloglog;
mod import;
mod indexed_map;
mod keyspace;
mod list;
mod lock;
mod machines;
mod map;
mod member;
mod message_state;
mod messages;
mod multimap;
mod objects;
mod outcomes;
mod primitive;
mod queue;
mod receipts;
mod records;
mod removed;
mod semaphore;
mod set;
mod show;
mod sketches;
mod status;
mod stream;
mod t_digest;
mod top;
mod top_k;
mod ttls;
mod validate;
mod value;
mod verbs;
mod versions;
mod watchdog;
mod watching;
mod worker;

use std::process::ExitCode;

use synod_client::PrimitiveKind;
use synod_client::controller::Options;

use crate::exit::{Exit, Failure};
use crate::target::LockFence;

/// Runs a command and prints its error, if any.
pub fn run(command: impl Future<Output = Result<Exit, Failure>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => {
            let result = runtime.block_on(command);
            // After a signal, a thread can still wait for a pipe.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(Failure::new(Exit::FAULT, format!("cannot start: {error}"))),
    };
    result.unwrap_or_else(|failure| failure.report()).into()
}

/// Declares all commands, from those of the primitive types.
macro_rules! commands {
    ($($Kind:ident: $module:ident,)+) => {
        #[derive(clap::Subcommand)]
        enum Noun {
            $(
                #[command(name = PrimitiveKind::$Kind.as_str())]
                $Kind(verbs::Arguments<$module::Verb>),
            )+
            Status(status::Arguments),
            Top(top::Arguments),
            Group(group::Arguments),
            Primitive(primitive::Arguments),
            Member(member::Arguments),
            Backup(backup::Arguments),
            Import(import::Arguments),
            Validate(validate::Arguments),
            Completion(completion::Arguments),
            #[command(hide = true)]
            Watchdog(watchdog::Arguments),
        }

        impl Noun {
            async fn execute(self, program: fn() -> clap::Command) -> Result<Exit, Failure> {
                match self {
                    $(Self::$Kind(arguments) => arguments.run(PrimitiveKind::$Kind).await,)+
                    Self::Status(arguments) => arguments.run().await,
                    Self::Top(arguments) => arguments.run().await,
                    Self::Group(arguments) => arguments.run().await,
                    Self::Primitive(arguments) => arguments.run().await,
                    Self::Member(arguments) => arguments.run().await,
                    Self::Backup(arguments) => arguments.run().await,
                    Self::Import(arguments) => arguments.run().await,
                    Self::Validate(arguments) => arguments.run(),
                    Self::Completion(arguments) => arguments.run(program()),
                    Self::Watchdog(arguments) => arguments.run().await,
                }
            }
        }

        impl verbs::Call<'_> {
            $(
                /// Returns the handle of the primitive.
                fn $module(self) -> synod_client::$Kind {
                    let Self { group, name, access, if_options, .. } = self;
                    let mut handle = group.$module(name).consistency(access.consistency());
                    if let Some(LockFence { lock, fence }) = &access.if_fence {
                        handle = handle.if_fence_of(&group.lock(lock), *fence);
                    }
                    if let Some(stored) = if_options {
                        handle = handle.if_options(stored.clone());
                    }
                    if access.existing { handle.existing() } else { handle }
                }
            )+

            /// Fails unless the primitive exists. Creates nothing.
            async fn check_exists(self) -> synod_client::Result<()> {
                // With a fencing token, `ensure` would write.
                match self.kind {
                    $(PrimitiveKind::$Kind => self.group.$module(self.name).existing().ensure().await,)+
                }
            }

            async fn stored_options(self) -> synod_client::Result<Option<Options>> {
                match self.kind {
                    $(PrimitiveKind::$Kind => self.$module().stored_options().await,)+
                }
            }
        }

        // Every type has a command.
        const _: [PrimitiveKind; PrimitiveKind::ALL.len()] = [$(PrimitiveKind::$Kind),+];
    };
}

commands! {
    Counter: counter,
    Value: value,
    Map: map,
    Set: set,
    MultiMap: multimap,
    Hash: hash,
    List: list,
    IndexedMap: indexed_map,
    Queue: queue,
    Keyspace: keyspace,
    Stream: stream,
    Bloom: bloom,
    HyperLogLog: hyperloglog,
    CountMin: count_min,
    TopK: top_k,
    TDigest: t_digest,
    Objects: objects,
    Lock: lock,
    Semaphore: semaphore,
    Election: election,
}

/// A client command.
#[derive(clap::Subcommand)]
#[allow(private_interfaces, missing_docs, reason = "only clap looks inside")]
pub enum Command {
    #[command(flatten)]
    Noun(Noun),
}

impl Command {
    /// Runs the command and prints its error, if any. `program` describes all commands, for shell completion.
    pub fn run(self, program: fn() -> clap::Command) -> ExitCode {
        let Self::Noun(noun) = self;
        run(noun.execute(program))
    }
}
