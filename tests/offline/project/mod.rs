//! Checks of the project structure: dependencies between crates, code layout, the page about limits, and mutants.

mod builds;
mod dependencies;
mod limits;
mod mutants;
mod operations;
mod short_names;
mod skipped;
mod tidy;

use std::path::{Path, PathBuf};

/// The root of the project.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// All files below a directory, except build output and external files.
fn files_below(dir: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let foreign = matches!(name.as_str(), "target" | ".git" | ".synod" | "node_modules");
        if foreign {
            continue;
        }
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files.sort();
    files
}
