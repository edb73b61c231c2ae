//! Commands, arguments and flags, with their environment variables and allowed values, as `--help` lists them.
//!
//! Only `--help` can be asked of the program of a release. So a deprecated flag must stay in the help.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use synod_tests::interface::{Interface, is_recording, program};

/// The fact about a flag that all subcommands have too.
const INHERITED: &str = "inherited";

#[test]
fn commands_and_flags_of_the_releases_exist() {
    let mut interface = Interface::default();
    describe(&["synod"], &mut interface);
    describe(&["kubectl-synod"], &mut interface);
    interface.check("commands");
}

/// Adds a command and its subcommands. Returns the flags that all of them have.
fn describe(command: &[&str], interface: &mut Interface) -> Interface {
    let output = Command::new(program()).arg0(command[0]).args(&command[1..]).arg("--help").output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    let Help { required, subcommands, arguments } = Help::parse(&String::from_utf8(output.stdout).unwrap());
    let name = command.join(" ");
    interface.add(&name, required.iter().map(|argument| format!("requires={argument}")));
    let below: Vec<_> =
        subcommands.iter().map(|sub| describe(&[command, &[sub]].concat(), interface)).collect();
    let mut shared = Interface::default();
    for (argument, facts) in arguments.0 {
        let item = format!("{name} {argument}");
        interface.add(&item, facts.clone());
        if !below.iter().all(|flags| flags.0.get(&argument) == Some(&facts)) {
            continue;
        }
        for subcommand in &subcommands {
            interface.add(&item, [INHERITED.to_owned()]);
            // Keeps the files short. This build lists everything, so that a flag can move to a parent command.
            if is_recording() {
                interface.0.remove(&format!("{name} {subcommand} {argument}"));
            }
        }
        shared.add(argument, facts);
    }
    shared
}

/// The help of one command.
#[derive(Default)]
struct Help {
    required: Vec<String>,
    subcommands: Vec<String>,
    /// Flags as `--name`, and positional arguments as `<1>`, `<2>`.
    arguments: Interface,
}

impl Help {
    fn parse(text: &str) -> Self {
        let (_, text) = text.split_once("Usage: ").unwrap();
        let usage = text.lines().next().unwrap();
        let required = usage.split(' ').filter(|word| word.starts_with("--") && *word != "--");
        let mut help = Self { required: required.map(str::to_owned).collect(), ..Self::default() };
        let has_subcommands = usage.ends_with("<COMMAND>") || usage.ends_with("<VERB>");
        let mut positions = 0;
        for (heading, entry) in entries(text) {
            let head = entry.split("  ").next().unwrap().lines().next().unwrap();
            if head.starts_with('-') {
                let (names, values): (Vec<_>, Vec<_>) = head
                    .split([',', ' '])
                    .filter(|word| !word.is_empty())
                    .partition(|word| word.starts_with('-'));
                let (long, short) = names.split_last().unwrap();
                let kind = if values.is_empty() { "switch" } else { "value" };
                help.arguments.add(*long, short.iter().map(|short| format!("short={short}")));
                help.arguments.add(*long, facts(&entry).into_iter().chain([kind.to_owned()]));
            } else if heading == "Arguments:" {
                positions += 1;
                let name = format!("<{positions}>");
                help.arguments.add(&name, facts(&entry));
                help.arguments.add(&name, head.ends_with("...").then(|| "repeated".to_owned()));
                help.required.extend(head.starts_with('<').then_some(name));
            } else if has_subcommands && head != "help" && is_command(head) {
                help.subcommands.push(head.to_owned());
            }
        }
        help
    }
}

fn is_command(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_lowercase()) && !word.contains(' ')
}

/// The indented entries of a help text with their continuation lines, and the heading above each.
fn entries(text: &str) -> Vec<(&str, String)> {
    let (mut heading, mut entries) = ("", Vec::<(&str, String)>::new());
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        let content = line.trim_start();
        let is_listed = !heading.starts_with("Example");
        match line.len() - content.len() {
            0 => heading = line,
            2 if is_listed || !content.starts_with('-') => entries.push((heading, content.to_owned())),
            6 if is_listed && content.starts_with("--") => entries.push((heading, content.to_owned())),
            _ => {
                if let Some((_, entry)) = entries.last_mut().filter(|(above, _)| *above == heading) {
                    *entry += &format!("\n{content}");
                }
            }
        }
    }
    entries
}

/// The environment variable and the allowed values in the description of an argument.
fn facts(entry: &str) -> BTreeSet<String> {
    let flat = entry.replace('\n', " ");
    let between = |start: &str, end: char| Some(flat.split_once(start)?.1.split_once(end)?.0);
    let short = between("[possible values: ", ']').into_iter().flat_map(|values| values.split(", "));
    let long = entry.split_once("Possible values:").into_iter().flat_map(|(_, list)| list.lines());
    let long = long.filter_map(|line| line.strip_prefix("- ")?.split(':').next());
    let variable = between("[env: ", '=').map(|name| format!("env={name}"));
    short.chain(long).map(|value| format!("allows={value}")).chain(variable).collect()
}
