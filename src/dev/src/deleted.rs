//! Deleted groups: their directory is renamed, and contains everything that is needed to bring them back.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use synod_controller::service::GroupKey;
use synod_node::SystemClock;
use synod_storage::disk::{RealDisk, replace_file};
use synod_types::Clock as _;

use super::settings::Settings;
use super::state::{GroupState, Origin, State, newer_content};

/// Name of the file with the group's part of `state.yaml`, in the directory of a deleted group.
const FILE: &str = "deleted.yaml";

/// Saves the state of a group in its directory. Call this before the group is removed from `state.yaml`.
pub(crate) fn save_state(settings: &Settings, group: &GroupState) -> anyhow::Result<()> {
    let dir = settings.group_dir(&group.key());
    if !dir.exists() {
        return Ok(());
    }
    let cannot = || format!("cannot write \"{}\"", dir.join(FILE).display());
    let text = serde_yaml::to_string(group).with_context(cannot)?;
    replace_file(&RealDisk, &dir, FILE, text.as_bytes()).with_context(cannot)
}

/// Renames the directory of an earlier group with the same name, if there is one. The new group must not use the data
/// of the old members. Returns the new path.
pub(crate) fn set_aside(settings: &Settings, key: &GroupKey) -> anyhow::Result<Option<PathBuf>> {
    let dir = settings.group_dir(key);
    if !dir.exists() {
        return Ok(None);
    }
    let renamed = dir.with_file_name(format!("{}.deleted-{}", key.1, SystemClock.wall_ms()));
    std::fs::rename(&dir, &renamed).with_context(|| format!("cannot rename \"{}\"", dir.display()))?;
    Ok(Some(renamed))
}

/// Brings back the group whose directory was renamed to `deleted`: moves the directory back and adds the group to the
/// state.
pub(crate) fn restore(settings: &Settings, state: &mut State, deleted: &Path) -> anyhow::Result<GroupKey> {
    let file = deleted.join(FILE);
    let text = std::fs::read_to_string(&file).with_context(|| {
        format!("\"{}\" is not the directory of a deleted group: cannot read {FILE}", deleted.display())
    })?;
    let group: GroupState = serde_yaml::from_str(&text).map_err(|error| {
        newer_content(&file, &text, &error)
            .unwrap_or_else(|| anyhow!("\"{}\" is damaged: {error}", file.display()))
    })?;
    let key = group.key();
    let name = format!("{}/{}", key.0, key.1);
    if state.group(&key).is_some() {
        bail!("cannot restore group {name}: a group with this name exists, delete it first");
    }
    let taken = state.taken();
    if let Some(port) = group.nodes.iter().flat_map(|node| node.ports.all()).find(|port| taken.contains(port))
    {
        bail!("cannot restore group {name}: another group uses its port {port}, delete that group first");
    }
    let dir = settings.group_dir(&key);
    if dir.exists() {
        bail!("cannot restore group {name}: \"{}\" exists, move it away first", dir.display());
    }
    std::fs::rename(deleted, &dir).with_context(|| format!("cannot rename \"{}\"", deleted.display()))?;
    // It also runs without its file.
    state.groups.push(GroupState { origin: Origin::Api, ..group });
    Ok(key)
}
