//! Merge of the manifests with the state of earlier runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use synod_api::v1alpha1::PartitionGroup;
use synod_api::{Location, Problem};
use synod_controller::decide::bootstrap;
use synod_controller::service::GroupKey;
use synod_node::SystemClock;
use synod_types::Clock as _;

use super::StartError;
use super::manifests::{Manifests, invalid_files};
use super::settings::Settings;
use super::state::{GroupState, Origin, State, key_of};

/// The new state, and what to do with it.
#[derive(Debug)]
pub(crate) struct Merged {
    pub(crate) state: State,
    /// The groups to run.
    pub(crate) run: BTreeSet<GroupKey>,
    /// The groups in `run` that are new.
    pub(crate) new: BTreeSet<GroupKey>,
    /// Messages for the user.
    pub(crate) notes: Vec<String>,
}

/// Merges the manifests with the state of earlier runs. Changes nothing on disk.
///
/// # Errors
/// [`StartError::Files`] with every change that is not possible.
pub(crate) fn merge(
    settings: &Settings,
    manifests: &Manifests,
    stored: Option<State>,
) -> Result<Merged, StartError> {
    let state = initial_state(settings, stored)?;
    let mut merged = Merged { state, run: BTreeSet::new(), new: BTreeSet::new(), notes: Vec::new() };
    let mut problems = Vec::new();
    for (location, group) in &manifests.groups {
        problems.extend(merged.group(settings, location, group)?);
    }
    if !problems.is_empty() {
        let StartError::Files(mut lines) = invalid_files(&problems) else {
            return Err(invalid_files(&problems));
        };
        lines.push(format!(
            "nothing was changed: revert the file, or use another directory than \"{}\" with --data-dir",
            settings.shown_data_dir()
        ));
        return Err(StartError::Files(lines));
    }
    for group in &merged.state.groups {
        let key = group.key();
        match group.origin {
            Origin::Api => drop(merged.run.insert(key)),
            Origin::File if merged.run.contains(&key) => {}
            Origin::File => merged.notes.push(format!(
                "group {}/{} is not in the given files: not started; its data is kept in \"{}\"",
                key.0,
                key.1,
                settings.group_dir(&key).display()
            )),
        }
    }
    manifests.check_primitives(&merged.run)?;
    Ok(merged)
}

/// Returns the stored state with the current options, or a new state.
fn initial_state(settings: &Settings, stored: Option<State>) -> anyhow::Result<State> {
    let host = settings.host();
    let Some(mut state) = stored else {
        check_no_orphans(settings)?;
        let scheme = settings.scheme.unwrap_or_default();
        let controller_port = scheme.controller(settings.listen, &BTreeSet::new())?;
        return Ok(State::new(host, scheme, controller_port));
    };
    if state.host != host && !state.groups.is_empty() {
        anyhow::bail!(
            "the members in \"{}\" have addresses with the IP {}, which cannot be changed to {host}: use --listen {}, \
             or another directory with --data-dir",
            settings.shown_data_dir(),
            state.host,
            state.host,
        );
    }
    state.host = host;
    if let Some(scheme) = settings.scheme.filter(|scheme| *scheme != state.ports) {
        state.ports = scheme;
        state.controller_port = scheme.controller(settings.listen, &state.taken())?;
    }
    Ok(state)
}

/// Returns an error if there is data of nodes without a state file.
fn check_no_orphans(settings: &Settings) -> anyhow::Result<()> {
    let is_node = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("node-") && path.is_dir()
    };
    let below = |dir: &Path| -> Vec<PathBuf> {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect()
    };
    let namespaces = below(&settings.data_dir);
    let groups = namespaces.iter().flat_map(|namespace| below(namespace));
    let mut orphans = groups.filter(|group| below(group).iter().any(|path| is_node(path)));
    match orphans.next() {
        None => Ok(()),
        Some(group) => anyhow::bail!(
            "\"{}\" contains data of nodes, but state.yaml, which is needed to use it, is missing: to start with empty \
             groups, move \"{}\" away or use another directory with --data-dir",
            group.display(),
            settings.shown_data_dir()
        ),
    }
}

impl Merged {
    /// Adds or updates a group. Returns the changes that are not possible.
    fn group(
        &mut self,
        settings: &Settings,
        location: &Location,
        group: &PartitionGroup,
    ) -> Result<Vec<Problem>, StartError> {
        let key = key_of(group);
        if let Some(known) = self.state.group(&key) {
            let mut problems = group.validate_update(&known.manifest);
            let was_requested = known.manifest.spec.bootstrap.is_some();
            problems.extend(bootstrap::problem(&group.spec, known.restore(), was_requested));
            if !problems.is_empty() {
                let name = format!("group {}/{} already exists", key.0, key.1);
                let problems = problems.into_iter().map(|problem| {
                    let message = format!("{} ({name})", problem.message);
                    Problem { message, ..problem }.at(location.clone())
                });
                return Ok(problems.collect());
            }
        } else {
            self.new.insert(key.clone());
        }
        accept(&mut self.state, settings, Origin::File, group)?;
        self.run.insert(key);
        Ok(Vec::new())
    }
}

/// Adds a group to the state, or updates its spec.
pub(crate) fn accept(
    state: &mut State,
    settings: &Settings,
    origin: Origin,
    group: &PartitionGroup,
) -> anyhow::Result<()> {
    let key = key_of(group);
    if state.group(&key).is_none() {
        state.groups.push(GroupState {
            origin,
            created_ms: SystemClock.wall_ms(),
            manifest: group.clone(),
            nodes: Vec::new(),
            atomix_2019_ports: Vec::new(),
            bootstrapped: Default::default(),
            configurations: Vec::new(),
        });
    }
    let (scheme, mut taken) = (state.ports, state.taken());
    let known = state.group_mut(&key).context("the group was just added")?;
    (known.origin, known.manifest) = (origin, group.clone());
    known.scale(|| {
        let ports = scheme.node(settings.listen, &taken)?;
        taken.extend(ports.all());
        Ok(ports)
    })?;
    let partitions = group.spec.atomix_2019.as_ref().map_or(0, |_| group.spec.partitions);
    for _ in known.atomix_2019_ports.len()..usize::try_from(partitions)? {
        let port = scheme.atomix_2019(settings.listen, &taken)?;
        taken.insert(port);
        known.atomix_2019_ports.push(port);
    }
    Ok(())
}
