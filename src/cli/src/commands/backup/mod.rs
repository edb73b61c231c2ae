//! `synod backup`.

mod create;
mod discard;
pub(super) mod leaders;
mod list;
mod restore;
mod source;
mod undo;
mod verify;

use indicatif::ProgressBar;
use synod_backup::Progress;

use crate::exit::{Exit, Failure};
use crate::output::Printing;
use crate::progress;
use crate::target::{Target, credentials};

/// Create, list, verify and restore backups.
///
/// A group with spec.backup uploads all its writes, so that it can be restored to any time in a window. Every group can
/// be saved to a file.
#[derive(clap::Args)]
// Here, --credentials are those of the store.
#[command(mut_arg(credentials::ID, |arg| arg.long("client-credentials")))]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: Printing,
    // The same option of `undo` gets this value. It is not global, because the other verbs are about all applications.
    #[arg(long, short, hide = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    application: Option<String>,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand)]
enum Verb {
    /// Upload a new base to the destination in spec.backup, or save the group to one file.
    Create(create::Arguments),
    /// List the backups in a store, or that of the group, with the times to which they can be restored.
    List(list::Arguments),
    /// Restore a backup in memory, and compare it with the hashes of the original state.
    ///
    /// This needs no running group, and as much memory as one replica. The group reports the result in its status.
    Verify(verify::Arguments),
    /// Create a new group from a backup, and wait until it is ready.
    ///
    /// The nodes of the new group read the backup, with the Secrets that are named like the directories in --credentials and
    /// --keys. For other settings of the group, use --dry-run and edit the manifest. On Kubernetes, run this with `kubectl synod`.
    Restore(restore::Arguments),
    /// Give up one branch of a backup that has forked, so that restores take the other one.
    ///
    /// A backup forks if two groups write it at the same time, for example a group and a copy of its machines. Stop the copy first: a
    /// further write brings the fork back. This deletes nothing. Its ID still selects the branch until it expires.
    Discard(discard::Arguments),
    /// Bring a primitive or an application from a backup back into the running group.
    ///
    /// This keeps TTLs, options, job records and consumers. It adds the keys and messages that are missing, overwrites
    /// nothing without --replace, and reports what it leaves out. The exit code is 4 if a primitive has no room for the data, or
    /// if a counter, value, list, stream or sketch has data and stays as it is. With --all, the latter is only a warning, so an
    /// interrupted command can be repeated. It requires feature level 6, and the permission to delete the data of all
    /// applications.
    Undo(undo::Arguments),
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let Self { target, printing, application, verb } = self;
        if application.is_some() && !matches!(verb, Verb::Undo(_)) {
            return Err(Failure::usage(
                "a backup has all applications: use --application only with `backup undo`",
            ));
        }
        match verb {
            Verb::Create(arguments) => arguments.run(&target, printing).await,
            Verb::List(arguments) => arguments.run(&target, printing).await,
            Verb::Verify(arguments) => arguments.run(printing).await,
            Verb::Restore(arguments) => arguments.run(target, printing).await,
            Verb::Discard(arguments) => arguments.run(printing).await,
            Verb::Undo(arguments) => arguments.run(&target, printing).await,
        }?;
        Ok(Exit::SUCCESS)
    }
}

fn failure(error: synod_types::Error) -> Failure {
    // The hints of the client are about requests to a group.
    Failure { hint: None, ..synod_client::Error::from(error).into() }
}

/// Runs a call of the backup library, which blocks its thread.
async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, synod_types::Error> + Send + 'static,
) -> Result<T, Failure> {
    let joined = tokio::task::spawn_blocking(call).await;
    joined.map_err(|error| Failure::new(Exit::FAULT, error.to_string()))?.map_err(failure)
}

/// Returns a function that displays progress. The display disappears when the function is dropped.
fn progress_display() -> impl FnMut(Progress) {
    let mut bar: Option<ProgressBar> = None;
    move |progress| {
        let bar = bar.get_or_insert_with(|| progress::bytes(Some(progress.total_bytes)));
        bar.set_length(progress.total_bytes);
        bar.set_position(progress.done_bytes);
    }
}

/// Returns a private temporary directory in `parent`.
fn scratch_in(parent: &std::path::Path) -> Result<tempfile::TempDir, Failure> {
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    tempfile::Builder::new().prefix(".synod-").permissions(private).tempdir_in(parent).map_err(|error| {
        let message = format!("cannot write in \"{}\": {}", parent.display(), error.kind());
        Failure::new(Exit::FAULT, message)
    })
}
