//! The result of an undo, for output.

use indicatif::HumanBytes;
use serde::Serialize;
use synod_client::PrimitiveKind;
use synod_proto::primitive::v1::{Create, UndoResponse};

use crate::exit::{Exit, Failure};
use crate::output::{Printing, Row};
use crate::progress;

#[derive(Serialize)]
pub(super) struct Report {
    /// The group and the time of the backup.
    pub(super) group: String,
    pub(super) time: String,
    pub(super) dry_run: bool,
    pub(super) primitives: Vec<Primitive>,
}

/// What happens to a primitive. Of its partitions, the last variant counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Add,
    Replace,
    Keep,
}

#[derive(Serialize)]
pub(super) struct Primitive {
    application: String,
    kind: &'static str,
    name: String,
    pub(super) action: Action,
    /// The size in the backup.
    pub(super) length: Option<u64>,
    pub(super) bytes: u64,
    /// Null unless it was committed, or a dry run knows the number.
    restored: Option<u64>,
    kept: Option<u64>,
    removed: Option<u64>,
    pub(super) left_out: LeftOut,
    problem: Option<String>,
}

/// What does not return, apart from the keys that are kept. A dry run knows only `expired` and `options`.
#[derive(Default, Serialize)]
pub(super) struct LeftOut {
    expired: u64,
    no_room: u64,
    leased: u64,
    pub(super) options: bool,
}

impl LeftOut {
    /// Empty if nothing is left out.
    fn text(&self) -> String {
        let counts =
            [(self.expired, "expired"), (self.no_room, "without room"), (self.leased, "with a lease")];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let reasons = counts.map(|(count, reason)| format!("{count} {reason}"));
        Vec::from_iter(reasons.chain(self.options.then(|| "options".to_owned()))).join(", ")
    }
}

/// A row of a table in which something is left out.
#[derive(Serialize)]
struct WithLeftOut<'a>(&'a Primitive);

impl Row for WithLeftOut<'_> {
    const HEADERS: &'static [&'static str] =
        &["KIND", "NAME", "ACTION", "SIZE", "LENGTH", "RESTORED", "KEPT", "REMOVED", "LEFT OUT"];

    fn cells(&self) -> Vec<String> {
        let text = self.0.left_out.text();
        self.0.cells().into_iter().chain([if text.is_empty() { "-".to_owned() } else { text }]).collect()
    }
}

impl Primitive {
    pub(super) fn new(kind: PrimitiveKind, create: &Create) -> Self {
        let application = create.application.clone();
        let name = create.name.clone();
        let (length, bytes, restored, kept, removed, left_out, problem) = Default::default();
        let kind = kind.as_str();
        let action = Action::Create;
        Self { application, kind, name, action, length, bytes, restored, kept, removed, left_out, problem }
    }

    /// How many values each count of a partition stands for. It counts a list as a whole.
    fn unit(&self, kind: PrimitiveKind) -> u64 {
        if kind == PrimitiveKind::List { self.length.unwrap_or(0) } else { 1 }
    }

    /// Adds what a dry run knows about a partition.
    pub(super) fn estimate(&mut self, kind: PrimitiveKind, expired: u64, removed: u64) {
        self.left_out.expired += expired * self.unit(kind);
        if removed > 0 {
            *self.removed.get_or_insert(0) += removed;
        }
    }

    /// Adds the result of a partition.
    pub(super) fn count(&mut self, kind: PrimitiveKind, response: UndoResponse) {
        let unit = self.unit(kind);
        // A stream returns as a whole, and then loses its expired messages.
        let restored_unit = if kind == PrimitiveKind::Stream {
            self.length.unwrap_or(0).saturating_sub(response.expired)
        } else {
            unit
        };
        *self.restored.get_or_insert(0) += response.restored * restored_unit;
        *self.kept.get_or_insert(0) += response.kept;
        *self.removed.get_or_insert(0) += response.removed;
        self.left_out.expired += response.expired * unit;
        self.left_out.no_room += response.no_room * unit;
        self.left_out.leased += response.leased;
        self.left_out.options |= response.keeps_options;
        if response.is_kept {
            self.action = Action::Keep;
        }
        if !response.problem.is_empty() {
            self.problem = Some(response.problem);
        }
    }
}

impl Row for Primitive {
    const HEADERS: &'static [&'static str] =
        &["KIND", "NAME", "ACTION", "SIZE", "LENGTH", "RESTORED", "KEPT", "REMOVED"];

    fn cells(&self) -> Vec<String> {
        let action = match self.action {
            Action::Create => "create",
            Action::Add => "add",
            Action::Replace => "replace",
            Action::Keep => "keep",
        };
        let size = HumanBytes(self.bytes).to_string().replace(' ', "");
        let numbers = [self.length, self.restored, self.kept, self.removed];
        let numbers = numbers.map(|number| number.map_or("-".to_owned(), |number| number.to_string()));
        [self.kind.to_owned(), self.name.clone(), action.to_owned(), size]
            .into_iter()
            .chain(numbers)
            .collect()
    }
}

impl Report {
    /// Fails if a primitive has a problem or no room. One that is kept fails only if the command has named it.
    pub(super) fn print(&self, printing: Printing, is_application: bool) -> Result<(), Failure> {
        let outcome = if self.dry_run { "dry run, nothing has changed: " } else { "" };
        progress::notice(&format!("{outcome}read the backup of {} as of {}", self.group, self.time));
        if self.primitives.iter().all(|primitive| primitive.left_out.text().is_empty()) {
            printing.printer().table(self, &self.primitives)?;
        } else {
            printing.printer().table(self, &Vec::from_iter(self.primitives.iter().map(WithLeftOut)))?;
        }
        if self.dry_run && self.primitives.iter().any(|primitive| primitive.action == Action::Add) {
            progress::notice(
                "a dry run cannot tell whether the data fits the limits of an existing primitive, such as a cache: if it does \
                 not, the undo leaves out the rest and exits with code 4",
            );
        }
        let mut problems = Vec::new();
        for Primitive { kind, name, action, length, left_out, problem, .. } in &self.primitives {
            if *length == Some(0) && !is_application {
                progress::notice(&format!(
                    "warning: {kind} \"{name}\" was empty at that time: for its earlier data, use an earlier --time"
                ));
            }
            problems.extend(
                problem
                    .as_ref()
                    .map(|problem| format!("{kind} \"{name}\" is not back completely: {problem}")),
            );
            if left_out.options {
                progress::notice(&format!(
                    "warning: {kind} \"{name}\" does not get the options of the backup, because it has others, or data that \
                     they would harm: to see them, use --as with another name"
                ));
            }
            if left_out.no_room > 0 {
                problems.push(format!(
                    "{kind} \"{name}\" has no room for all data of the backup: raise its limit and run the command again, \
                     or use --as with another name"
                ));
            }
            let kept = format!(
                "{kind} \"{name}\" has data, and stays as it is: use --replace, or --as with another name"
            );
            match (action, is_application) {
                (Action::Keep, true) => progress::notice(&format!("warning: {kept}")),
                (Action::Keep, false) => problems.push(kept),
                _ => {}
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(Exit::CONDITION, problems.join("\n"))) }
    }
}
