//! `synod backup undo`.

mod report;
mod tokens;
mod transfer;

use std::path::PathBuf;

use synod_backup::{Repository, Selection, backup_ids, can_undo, extract, format_time};
use synod_client::{Group, PrimitiveKind};
use synod_types::{Application, Error, ErrorCode, PrimitiveName};

use self::report::Report;
use self::transfer::Transfer;
use super::leaders::Leaders;
use super::source::{FROM, Source};
use super::{blocking, failure, progress_display, scratch_in};
use crate::exit::Failure;
use crate::output::Printing;
use crate::progress;
use crate::stop::Stop;
use crate::target::{Owner, Target};

/// How many parts of the backup wait to be sent.
const PARTS_AHEAD: usize = 4;

const ID: &str = "ID of the backup, from `synod backup list`, or ID@NUMBER for a branch of one that has forked [default: the only \
                  backup in the store, or that of the group]";

#[derive(clap::Args)]
#[command(mut_arg("from", |arg| arg.required(false).help(format!("{FROM} [default: the destination in spec.backup]"))))]
#[command(mut_arg("id", |arg| arg.help(ID)))]
pub(super) struct Arguments {
    /// Type of the primitive, for example map.
    #[arg(required_unless_present = "all", requires = "name")]
    kind: Option<PrimitiveKind>,

    /// Name of the primitive in the backup.
    name: Option<String>,

    /// Bring back all primitives of the application, except locks, semaphores and elections.
    #[arg(long, conflicts_with_all = ["kind", "new_name"])]
    all: bool,

    #[command(flatten)]
    source: Source,

    /// Name for the primitive in the group [default: its name in the backup].
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    /// Application that gets the data [default: that of --application].
    #[arg(long, value_name = "NAME")]
    to_application: Option<String>,

    /// Overwrite existing data and options, and remove the keys that the backup does not have.
    #[arg(long)]
    replace: bool,

    /// Read the backup and check the group, but change nothing.
    #[arg(long)]
    dry_run: bool,

    /// Directory for large values while they are read [default: the directory for temporary files].
    #[arg(long, value_name = "DIR")]
    scratch_dir: Option<PathBuf>,

    #[command(flatten)]
    owner: Owner,
}

impl Arguments {
    pub(super) async fn run(self, target: &Target, printing: Printing) -> Result<(), Failure> {
        if let Some(kind) = self.kind.filter(|kind| !can_undo(*kind)) {
            let message =
                format!("the type {kind} stores no data: its clients acquire it again by themselves");
            return Err(Failure::usage(message));
        }
        for name in self.name.iter().chain(&self.new_name) {
            PrimitiveName::new(name.clone()).map_err(failure)?;
        }
        self.to_application.clone().map(Application::new).transpose().map_err(failure)?;
        let mut stop = Stop::new()?;
        let undo = async |group| stop.or(self.undo(target, &group)).await;
        target.with_group(&self.owner, None, undo).await?.print(printing, self.all)
    }

    /// Completes the options with the continuous backup of the group.
    async fn source(&self, target: &Target) -> Result<Source, Failure> {
        let own = async || {
            let status = Leaders::of(target).await?.required_backups().await?.into_iter().next();
            Ok::<_, Failure>(status.unwrap_or_default())
        };
        let mut source = self.source.clone();
        if source.from.is_none() {
            let status = own().await.map_err(|failure| failure.hint("name the backup with --from"))?;
            source.from = Some(status.url);
            source.id.get_or_insert(status.id);
        } else if source.id.is_none() {
            let location = source.location();
            let ids = blocking(move || backup_ids(&Repository::open(&location)?)).await?;
            if ids.len() > 1 {
                // Without an ID, the error of the plan lists all of them.
                source.id = own().await.ok().map(|status| status.id).filter(|id| ids.contains(id));
            }
        }
        Ok(source)
    }

    async fn undo(&self, target: &Target, group: &Group) -> Result<Report, Failure> {
        let destination =
            group.with_application(self.to_application.as_deref().unwrap_or(group.application()))?;
        let mut transfer = Transfer::start(destination, self.replace, self.dry_run).await?;
        let selection = Selection {
            application: group.application().to_owned(),
            primitive: self.kind.zip(self.name.clone()),
            new_name: self.new_name.clone(),
            slots: group.topology().slots.clone(),
            clocks: transfer.clocks(),
            part_bytes: transfer.part_bytes(),
        };
        let scratch = scratch_in(&self.scratch_dir.clone().unwrap_or_else(std::env::temp_dir))?;
        let path = scratch.path().to_owned();
        let source = self.source(target).await?;
        let (parts, mut received) = tokio::sync::mpsc::channel(PARTS_AHEAD);
        let read = blocking(move || {
            let repository = Repository::open(&source.location())?;
            let plan = repository.plan(source.id.as_deref(), source.time.0)?;
            let mut send =
                |part| parts.blocking_send(part).map_err(|_| Error::new(ErrorCode::Internal, "canceled"));
            let index = extract(&repository, (&plan, &selection), &path, &mut progress_display(), &mut send)?;
            Ok((plan, index))
        });
        let sent_bytes = transfer.sent_bytes();
        let send = async {
            while let Some(part) = received.recv().await {
                transfer.send(part).await?;
            }
            Ok(())
        };
        let reading = async || {
            format!("reading the backup: {} sent to the group", indicatif::HumanBytes(sent_bytes.get()))
        };
        let ((plan, index), ()) =
            progress::with_messages(reading, async { tokio::try_join!(read, send) }).await?;
        let time = format_time(plan.time_ms);
        if !plan.later_writes.is_empty() {
            progress::notice(&format!("warning: {}", plan.later_writes));
        }
        if transfer.is_empty() {
            let wanted = self.kind.zip(self.name.as_ref()).map(|(kind, name)| format!("{kind} \"{name}\""));
            let message = format!(
                "the backup of {} has no {} in application \"{}\" as of {time}",
                plan.group,
                wanted.as_deref().unwrap_or("primitive with data"),
                group.application()
            );
            return Err(Failure::not_found(message)
                .hint("check the name and --application, or use an earlier --time"));
        }
        let primitives = transfer.commit(index).await?;
        Ok(Report { group: plan.group, time, dry_run: self.dry_run, primitives })
    }
}
