//! Runs the commands of the `console` blocks. Each page starts with an empty sample group, as after the quick start.
//!
//! Every command must succeed, and its standard output must be as shown. A last line `^C` stops the command as soon as it has
//! printed the lines before.

use std::path::Path;
use std::process::Stdio;

use synod_harness::DEADLINE;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

use super::output::matches;
use super::pages::{Page, assert_none, root};
use crate::running::{self, Dev, binary, example};

/// The README's first command, without its files.
const START: &str = "cargo run -- dev ";

/// These run an example of the client, in this manual and in those of the releases. The test uses the one that was built for it.
const EXAMPLE: [&str; 2] =
    ["cargo run --example ", "cargo run --profile quick --package synod-client --example "];

/// The pages whose `kubectl` commands run in `tests/external/apiserver`.
const ON_API_SERVER: [&str; 3] = ["docs/monitoring.md", "docs/security.md", "docs/troubleshooting.md"];

/// The page whose commands run in `tests/e2e`.
const ON_CLUSTER: &str = "docs/tutorial.md";

/// The commands of a page, each with the output that it shows.
pub fn commands(page: &Page) -> Vec<(&str, String)> {
    let mut commands: Vec<(&str, String)> = Vec::new();
    for block in page.blocks("console") {
        assert!(block.starts_with("$ "), "{}: a console block must start with a command", page.name);
        for line in block.lines() {
            match line.strip_prefix("$ ") {
                Some(command) => commands.push((command, String::new())),
                None => commands.last_mut().unwrap().1.extend([line, "\n"]),
            }
        }
    }
    if ON_API_SERVER.contains(&page.name.as_str()) {
        commands.retain(|(command, _)| !command.starts_with("kubectl "));
    }
    commands
}

/// The terminal of a reader who has started the group of the README.
pub struct Terminal {
    group: Dev,
    /// Stands for the checkout: it has `config` and `.synod`.
    dir: TempDir,
}

impl Terminal {
    async fn start() -> Self {
        let readme = Page::read("README.md");
        let start = readme.blocks("sh").flat_map(str::lines).find_map(|line| line.strip_prefix(START));
        let file = root().join(start.expect("the README starts a group"));
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(root().join("config"), dir.path().join("config")).unwrap();
        Self { group: Dev::ready(&dir.path().join(".synod"), &[file.to_str().unwrap()]).await, dir }
    }

    /// The terminal of a reader who has the samples of a release.
    pub async fn of_release(release: &Path) -> Self {
        let (dir, file) = (tempfile::tempdir().unwrap(), release.join("samples/partitiongroup.yaml"));
        std::os::unix::fs::symlink(release, dir.path().join("config")).unwrap();
        Self { group: Dev::ready(&dir.path().join(".synod"), &[file.to_str().unwrap()]).await, dir }
    }

    fn shell(&self, command: &str) -> Command {
        let mut shell = shell(self.dir.path(), command);
        shell.env("SYNOD_CONTROLLER", format!("http://{}", self.group.controller_address()));
        shell
    }

    pub async fn run(&self, command: &str, shown: &str) -> Result<(), String> {
        if let Some(shown) = shown.strip_suffix("^C\n") {
            return self.run_until(command, shown).await;
        }
        let name = EXAMPLE.iter().find_map(|start| command.strip_prefix(start));
        let built = name.map(|name| example(name).display().to_string());
        let output = timeout(DEADLINE, self.shell(built.as_deref().unwrap_or(command)).output()).await;
        let output = output.map_err(|_| "does not end")?.unwrap();
        let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        if output.status.success() && matches(shown, &out) {
            return Ok(());
        }
        Err(format!("{}\nshown:\n{shown}printed:\n{out}{err}", output.status))
    }

    async fn run_until(&self, command: &str, shown: &str) -> Result<(), String> {
        let mut child = self.shell(&format!("exec {command}")).stdout(Stdio::piped()).spawn().unwrap();
        let (mut out, mut printed) = (BufReader::new(child.stdout.take().unwrap()), String::new());
        let reading =
            async { while !matches(shown, &printed) && out.read_line(&mut printed).await.unwrap() > 0 {} };
        if timeout(DEADLINE, reading).await.is_ok() && matches(shown, &printed) {
            return Ok(());
        }
        Err(format!("\nshown:\n{shown}printed:\n{printed}"))
    }
}

/// A shell with `synod` in its path, and without the settings of the developer.
fn shell(dir: &Path, command: &str) -> Command {
    let mut shell = running::command("sh");
    let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    shell.args(["-c", command]).env("PATH", path).current_dir(dir).stdin(Stdio::null());
    shell
}

/// Runs the commands of each page with a new group, and returns their number.
pub async fn run_commands(pages: impl IntoIterator<Item = Page>) -> usize {
    let (mut problems, mut ran) = (Vec::new(), 0);
    for page in pages {
        let commands = commands(&page);
        if commands.is_empty() || page.name == ON_CLUSTER {
            continue;
        }
        let terminal = Terminal::start().await;
        for (command, shown) in commands {
            if let Err(problem) = terminal.run(command, &shown).await {
                problems.push(format!("{}: `{command}`: {problem}", page.name));
            }
            ran += 1;
        }
        let output = terminal.group.stop().await;
        assert!(output.status.success(), "{}: {output:?}", page.name);
    }
    assert_none(&problems);
    ran
}
