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
    /// Null unless it was committed.
    restored: Option<u64>,
    kept: Option<u64>,
    removed: Option<u64>,
    problem: Option<String>,
}

impl Primitive {
    pub(super) fn new(kind: PrimitiveKind, create: &Create) -> Self {
        let application = create.application.clone();
        let name = create.name.clone();
        let (length, bytes, restored, kept, removed, problem) = Default::default();
        let kind = kind.as_str();
        let action = Action::Create;
        Self { application, kind, name, action, length, bytes, restored, kept, removed, problem }
    }

    /// Adds the result of a partition.
    pub(super) fn count(&mut self, response: UndoResponse) {
        *self.restored.get_or_insert(0) += response.restored;
        *self.kept.get_or_insert(0) += response.kept;
        *self.removed.get_or_insert(0) += response.removed;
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
    /// Fails if a primitive has a problem. One that is kept fails only if the command has named it.
    pub(super) fn print(&self, printing: Printing, is_application: bool) -> Result<(), Failure> {
        let outcome = if self.dry_run { "dry run, nothing has changed: " } else { "" };
        progress::notice(&format!("{outcome}read the backup of {} as of {}", self.group, self.time));
        printing.printer().table(self, &self.primitives)?;
        let mut problems = Vec::new();
        for Primitive { kind, name, action, length, problem, .. } in &self.primitives {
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
