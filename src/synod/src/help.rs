//! The list of commands in `synod --help`, in groups.

use std::fmt::Write as _;

use synod_types::Purpose;

/// The commands that are not for one type of primitive.
const OTHERS: &str = "Administration";

/// Replaces the list of commands in the help by one list for each purpose.
pub(crate) fn with_groups(command: clap::Command) -> clap::Command {
    let template = template(&command);
    command.help_template(template)
}

fn template(command: &clap::Command) -> String {
    let header = command.get_styles().get_header();
    let listed = command.get_subcommands().filter(|command| !command.is_hide_set());
    let mut left: Vec<_> = listed.collect();
    let width = left.iter().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut groups = Vec::new();
    for purpose in Purpose::ALL {
        let has_purpose = |name: &str| purpose.kinds().any(|kind| kind.as_str() == name);
        let (group, others): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|command| has_purpose(command.get_name()));
        groups.push((purpose.title(), group));
        left = others;
    }
    groups.push((OTHERS, left));
    let mut template = "{before-help}{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    template
        .push_str("\nTo try it, run `synod dev`, and in a second terminal `synod map put users alice 1`.\n");
    for (title, commands) in groups.into_iter().filter(|(_, commands)| !commands.is_empty()) {
        // Writing to a string cannot fail.
        let _ = writeln!(template, "\n{header}{title}:{header:#}");
        let literal = command.get_styles().get_literal();
        for command in commands {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let _ = writeln!(template, "  {literal}{name}{literal:#}{:1$}  {about}", "", width - name.len());
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    template
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use synod_types::PrimitiveKind;

    use super::*;
    use crate::Arguments;

    #[test]
    fn help_lists_every_command_in_its_group() {
        let help = with_groups(Arguments::command()).render_help().to_string();
        let (types, administration) = help.split_once("\nAdministration:").unwrap();
        for purpose in Purpose::ALL.into_iter().filter(|purpose| purpose.kinds().next().is_some()) {
            let group = types.split_once(&format!("\n{}:\n", purpose.title())).unwrap().1;
            let group = group.split("\n\n").next().unwrap();
            let names = group.lines().map(|line| line.split_whitespace().next().unwrap());
            let mut names: Vec<_> = names.collect();
            let mut expected: Vec<_> = purpose.kinds().map(PrimitiveKind::as_str).collect();
            names.sort_unstable();
            expected.sort_unstable();
            assert_eq!(names, expected);
        }
        for command in ["status", "group", "node", "dev", "bench"] {
            assert!(administration.contains(&format!("\n  {command} ")), "{command}: {administration}");
        }
        assert!(!help.contains("watchdog") && help.contains("--log "), "{help}");
    }

    #[test]
    fn commands_of_every_type_accept_a_fencing_token() {
        let command = Arguments::command();
        for kind in PrimitiveKind::ALL {
            let of_type = command.find_subcommand(kind.as_str()).unwrap();
            let has_option = of_type.get_arguments().any(|argument| argument.get_long() == Some("if-fence"));
            assert!(has_option, "{kind}");
        }
    }
}
