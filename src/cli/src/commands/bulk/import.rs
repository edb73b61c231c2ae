//! The verb `import`.
//!
//! It checks the whole file, and then writes batches. Each batch is complete before the next one starts, so after an error of
//! the group or a signal, there is one line before which everything was written.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Read as _;
use std::path::PathBuf;

use futures::TryStreamExt as _;
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use synod_client::ErrorCode;

use super::entry::{EXPIRES_AT, Entry, KEY_EXPIRES_AT, LIST_EXPIRES_AT, TTL_LEFT, until};
use super::format::{Layout, Syntax};
use super::settings::{self, Settings};
use super::source::Source;
use super::{Collection, accept_losses, capacity, excerpt};
use crate::commands::verbs::Call;
use crate::exit::{Exit, Failure};
use crate::progress::notice;
use crate::stop::Stop;
use crate::{files, progress};

/// Maximum size of an input that is not a regular file, and so might have no end.
const PIPE_BYTES_MAX: u64 = 1 << 30;

/// A batch ends with this number of entries, or at this size.
const BATCH_ENTRIES: usize = 4_096;
const BATCH_BYTES: usize = 4 << 20;

/// Number of entries in a request that groups accept by default.
const REQUEST_ENTRIES: usize = 128;

/// The columns of listings that the group assigns. An import skips them without a warning.
const ASSIGNED: [&str; 9] =
    ["version", "revision", "index", "sequence", "deliveries", "receipt", "excused", "pushed_at", "age_ms"];

/// Without these columns, an entry would never expire, or would be due at once.
const TIMES: [&str; 5] = [EXPIRES_AT, KEY_EXPIRES_AT, LIST_EXPIRES_AT, TTL_LEFT, "due_in_ms"];

/// Maximum number of warnings about skipped columns.
const WARNINGS_MAX: usize = 16;

#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Import {
    /// Name of the primitive.
    pub(in crate::commands) name: String,
    /// File to read, or - for standard input [default: -].
    file: Option<PathBuf>,
    #[command(flatten)]
    layout: Layout,
    /// Import although something is lost, for example because a cache evicts entries. A warning names the loss.
    #[arg(long)]
    allow_loss: bool,
    /// Store the options or the pause of the file although the primitive has entries. Their limits then also apply to those.
    #[arg(long)]
    set_options: bool,
}

#[derive(Serialize)]
struct Imported {
    imported: u64,
}

/// What the check of a file has found.
#[derive(Default)]
struct Survey {
    settings: Option<Settings>,
    /// The latest time at which a whole key or list expires.
    parent_expires_at: Option<Timestamp>,
    /// Number of entries whose key comes again later in the file.
    replaced: u64,
    losses: Vec<String>,
}

/// What has become of the entries.
#[derive(Default)]
struct Counts {
    stored: Cell<u64>,
    duplicates: Cell<u64>,
    expired: u64,
}

/// Why an import has ended early.
struct Interruption {
    /// All entries before this one were written.
    number: u64,
    failure: Failure,
}

impl Import {
    pub(in crate::commands) async fn run(
        self,
        collection: Collection,
        call: Call<'_>,
    ) -> Result<(), Failure> {
        let Self { file, layout, allow_loss, set_options, .. } = self;
        let (is_detected, from_line) = (layout.format.is_none(), layout.from_line);
        let columns = layout.rename(collection.columns()).map_err(Failure::usage)?;
        let input = files::open(file.as_deref())?;
        let key_cells = collection.key_cells();
        let mut stop = Stop::new()?;
        let reading = tokio::task::spawn_blocking(move || -> Result<_, Failure> {
            let source =
                Source::new(read_all(input)?, file.as_deref(), &layout, columns).map_err(Failure::usage)?;
            Ok((Survey::of(&source, &layout, key_cells).map_err(Failure::usage)?, source))
        });
        let (survey, source) = stop.or(async { reading.await.map_err(unreadable)? }).await?;
        let Survey { settings, parent_expires_at, replaced, mut losses } = survey;
        let settings = settings.unwrap_or_default();
        let mut pauses = settings.paused;
        let stored = call.stored_options().await?.and_then(|options| options.of_type);
        let in_file = settings.options(call)?;
        let has_other = stored.is_some() && stored != in_file;
        let mut options = in_file.filter(|_| stored.is_none() || has_other);
        // An import keeps the options of a primitive, and neither limits nor pauses the entries that it has.
        let obstacle = if !pauses && options.is_none() {
            None
        } else if has_other {
            Some("it has its own")
        } else if !set_options && collection.entries().try_next().await?.is_some() {
            Some("it has entries: to store them, pass --set-options")
        } else {
            None
        };
        if let Some(why) = obstacle {
            settings::note_kept(call, why);
            (pauses, options) = (false, None);
        }
        let entries =
            || source.entries().flatten().filter(|entry| entry.settings.is_none() && !entry.has_lease);
        let live = entries().filter(|entry| !entry.has_expired(Timestamp::now()));
        losses.extend(
            stop.or(capacity::loss(&collection, call, stored.as_ref().or(options.as_ref()), live)).await?,
        );
        if parent_expires_at.is_some() && from_line <= 1 {
            losses.extend(stop.or(capacity::loss_by_ttl(&collection, entries())).await?);
        }
        accept_losses(&losses, allow_loss, "import")?;

        // Options come last, or a default TTL would apply to entries without one. But a used stream cannot change its retention.
        match &collection {
            Collection::Stream(_) => settings::store(call, options.take()).await?,
            Collection::Queue(queue) if pauses => {
                queue.pause().await?;
                notice(&format!("note: queue {:?} is now paused, as in the file", call.name));
            }
            _ => {}
        }
        let mut counts = Counts::default();
        let written = write_all(&collection, entries(), &mut stop, &mut counts).await;
        if is_detected && written.is_ok() && call.printing.is_text() {
            notice(&format!("note: read the file as {}", source.describe()));
        }
        if replaced > 0 && written.is_ok() {
            notice(&format!(
                "warning: {replaced} entries of the file were replaced by later ones with the same key"
            ));
        }
        let imported = counts.report();
        let printed =
            call.printing.printer().result(&Imported { imported }, &format!("imported {imported} entries"));
        // Also after an interruption, the values of a list must not outlive their TTL.
        if let (Collection::List(list), Some(end)) = (&collection, parent_expires_at.filter(|_| imported > 0))
        {
            let expired = list.expire(Some(until(Timestamp::now(), end))).await;
            expired
                .or_else(|error| if written.is_ok() { Err(incomplete(error, "its TTL")) } else { Ok(()) })?;
        }
        let resume = if options.is_some() { "--set-options --from-line" } else { "--from-line" };
        written.map_err(|interruption| interruption.explain(source.unit(), resume, imported, &collection))?;
        settings::store(call, options).await.map_err(|error| incomplete(error, "the options of the file"))?;
        printed
    }
}

fn incomplete(error: synod_client::Error, missing: &str) -> Failure {
    Failure::from(error).hint(format!(
        "all entries were written, but the primitive might lack {missing}: do not repeat the import"
    ))
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::FAULT, format!("cannot read the file: {error}"))
}

fn read_all(input: File) -> Result<Vec<u8>, Failure> {
    let limit = input.metadata().map_err(unreadable)?.len().max(PIPE_BYTES_MAX);
    let mut bytes = Vec::new();
    if input.take(limit + 1).read_to_end(&mut bytes).map_err(unreadable)? as u64 > limit {
        return Err(Failure::usage("the input is larger than 1 GiB: save it to a file, and import that"));
    }
    Ok(bytes)
}

impl Survey {
    /// Fails at the first invalid entry.
    fn of(source: &Source, layout: &Layout, key_cells: usize) -> Result<Self, String> {
        // For a count, the hashes of the keys are enough.
        let (hasher, mut keys) = (RandomState::new(), HashSet::<u64>::new());
        let (mut survey, mut skipped) = (Self::default(), BTreeSet::new());
        let (mut leased, mut has_values) = (Vec::new(), None);
        for entry in source.entries() {
            let entry = entry?;
            if key_cells > 0 && entry.has_data() && !entry.has_lease {
                survey.replaced += u64::from(!keys.insert(hasher.hash_one(entry.cells.get(..key_cells))));
            }
            leased.extend(entry.has_lease.then(|| excerpt(&entry.cells[0])));
            has_values = has_values.max(Some(!entry.cells[1].is_empty()));
            survey.parent_expires_at = survey.parent_expires_at.max(entry.parent_expires_at);
            survey.settings = entry.settings.or(survey.settings);
            for name in entry.skipped {
                if TIMES.contains(&name.as_str()) && skipped.insert(name.clone()) {
                    survey.losses.push(format!("this type cannot import the times in the column {name}"));
                } else if skipped.len() < WARNINGS_MAX
                    && !ASSIGNED.contains(&name.as_str())
                    && skipped.insert(name.clone())
                {
                    notice(&format!(
                        "warning: skipped the column {}; --columns selects columns without a warning",
                        excerpt(name)
                    ));
                }
            }
        }
        if let Some(key) = leased.first() {
            let count = leased.len();
            survey.losses.push(format!(
                "{count} keys that have a lease are left out, such as {key}, because they would never expire"
            ));
        }
        if layout.format == Some(Syntax::Etcdctl) && has_values == Some(false) {
            survey.losses.push(
                "no entry has a value, as with `etcdctl get --keys-only`, so stored values become empty"
                    .to_owned(),
            );
        }
        Ok(survey)
    }
}

impl Counts {
    /// Prints what was skipped, and returns the number of stored entries.
    fn report(self) -> u64 {
        if self.duplicates.get() > 0 {
            notice(&format!("warning: skipped {} messages whose IDs are in use", self.duplicates.get()));
        }
        if self.expired > 0 {
            notice(&format!(
                "warning: skipped {} entries that have expired, or that expire before they are due",
                self.expired
            ));
        }
        self.stored.get()
    }
}

impl Interruption {
    fn explain(self, unit: &str, resume: &str, imported: u64, collection: &Collection) -> Failure {
        let Self { number, failure: Failure { exit, message, hint } } = self;
        let written = format!("all entries before {unit} {number} were written");
        let hint = if exit == Exit::AMBIGUOUS && collection.appends() {
            Some(format!(
                "{written}, and up to {REQUEST_ENTRIES} more might be: check the last ones, then resume with {resume}"
            ))
        } else if imported > 0 {
            Some(format!("{written}: resume with {resume} {number}"))
        } else {
            hint
        };
        Failure { exit, message: format!("{unit} {number}: {message}"), hint }
    }
}

async fn write_all(
    collection: &Collection,
    entries: impl Iterator<Item = Entry>,
    stop: &mut Stop,
    counts: &mut Counts,
) -> Result<(), Interruption> {
    let (mut entries, progress) = (entries.peekable(), progress::entries());
    while let Some(&Entry { number, .. }) = entries.peek() {
        if let Some(exit) = futures::FutureExt::now_or_never(stop.requested()) {
            return Err(Interruption { number, failure: Failure::new(exit, "stopped") });
        }
        let (mut lanes, mut bytes) = (BTreeMap::<u64, Vec<Entry>>::new(), 0);
        for entry in entries.by_ref().take(BATCH_ENTRIES) {
            bytes += entry.bytes();
            if entry.has_expired(Timestamp::now()) {
                counts.expired += 1;
            } else {
                lanes.entry(collection.lane(&entry)).or_default().push(entry);
            }
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let results = join_all(lanes.values().map(|lane| write_lane(collection, lane, counts))).await;
        results.into_iter().filter_map(Result::err).min_by_key(|failed| failed.number).map_or(Ok(()), Err)?;
        progress.set_position(counts.stored.get());
    }
    Ok(())
}

/// Writes entries in their order, up to the first one that fails.
async fn write_lane(
    collection: &Collection,
    mut left: &[Entry],
    counts: &Counts,
) -> Result<(), Interruption> {
    let mut most = REQUEST_ENTRIES;
    while let Some(first) = left.first() {
        let (request, later) = left.split_at(collection.request_len(left, most));
        match collection.write(request).await {
            Ok(duplicates) => {
                let stored = request.iter().filter(|entry| entry.has_data()).count() - duplicates;
                counts.stored.update(|count| count + stored as u64);
                counts.duplicates.update(|count| count + duplicates as u64);
                left = later;
            }
            // Smaller requests find the entry that is rejected, and fit into lower limits of the group.
            Err(error) if request.len() > 1 && is_about_entries(&error) => most = request.len() / 2,
            Err(error) => return Err(Interruption { number: first.number, failure: error.into() }),
        }
    }
    Ok(())
}

fn is_about_entries(error: &synod_client::Error) -> bool {
    !error.may_have_happened() && matches!(error.code(), ErrorCode::Invalid | ErrorCode::ResourceExhausted)
}
