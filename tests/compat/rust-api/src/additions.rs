//! The rules for items that no release has. The next release fixes them permanently.

use std::collections::BTreeSet;

use crate::listing::Api;

/// The crates for other programs. Only their API grows, with the items that they re-export.
const GROWING: [&str; 3] = ["synod_api", "synod_client", "synod_paxos"];

/// The items of `now` that are not in the lists of the `releases`, and break a rule. Their members are not reported.
pub(crate) fn forbidden(releases: &str, now: &Api) -> Vec<String> {
    let paths: BTreeSet<_> = releases.lines().filter_map(|line| line.split(' ').next()).collect();
    let items_at = |select: &dyn Fn(&str) -> bool| -> BTreeSet<_> {
        now.written.iter().filter(|(path, _)| select(path)).map(|(_, item)| item).collect()
    };
    let released = items_at(&|path| paths.contains(path));
    let offered = items_at(&|path| path.split("::").next().is_some_and(|name| GROWING.contains(&name)));
    let (mut internal, mut problems) = (BTreeSet::new(), Vec::new());
    for (path, item) in now.written.iter().filter(|(path, _)| !paths.contains(path.as_str())) {
        if !offered.contains(item) {
            internal.insert(path.as_str());
            if !path.rsplit_once("::").is_some_and(|(parent, _)| internal.contains(parent)) {
                problems.push(format!(
                    "`{path}` is new: make it private, or move it to the hidden module `internal`"
                ));
            }
        } else if !released.contains(item) && now.items[path].contains("exhaustive") {
            problems.push(format!("`{path}` is new: make it `#[non_exhaustive]`"));
        }
    }
    problems
}
