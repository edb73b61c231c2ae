//! The commands of the manual are safe to paste: into zsh, the default shell of macOS, and in a checkout.

use synod_tests::manual::commands::commands;
use synod_tests::manual::pages::{self, Page, assert_none, root};

fn scripts(page: &Page) -> Vec<&str> {
    let of_console = commands(page).into_iter().map(|(command, _)| command);
    page.blocks("sh").chain(page.blocks("bash")).chain(of_console).collect()
}

/// Returns a script without its here-documents, as the text in which variables expand and the text outside of all quotes.
fn unquote(script: &str) -> (String, String) {
    let mut code = String::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        code.extend([line, "\n"]);
        let end = line.split_once("<<").and_then(|(_, rest)| rest.split_whitespace().next());
        if let Some(end) = end.filter(|end| !end.starts_with('<')) {
            lines.find(|line| line.trim() == end.trim_matches(['-', '\'', '"']));
        }
    }
    let mut expanded = String::new();
    let mut bare = String::new();
    // The open quotes, and the parentheses of substitutions.
    let mut open = Vec::new();
    let mut letters = code.chars();
    while let Some(letter) = letters.next() {
        match (open.last().copied(), letter) {
            (Some('\''), '\'') | (Some('"'), '"') | (Some('('), ')') => drop(open.pop()),
            (Some('\''), _) => continue,
            (_, '\\') => drop(letters.next()),
            (Some('"'), '(') if expanded.ends_with('$') => open.push(letter),
            (Some('"'), _) => {}
            (_, '\'' | '"' | '(') => open.push(letter),
            _ => {}
        }
        expanded.push(letter);
        if matches!(open.last(), None | Some('(')) {
            bare.push(letter);
        }
    }
    (expanded, bare)
}

/// Returns what an interactive zsh with its default options reads differently from bash.
fn differences(script: &str) -> Vec<String> {
    let (expanded, bare) = unquote(script);
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let mut found = Vec::new();
    for variable in expanded.split('$').skip(1).filter(|it| it.starts_with(is_name)) {
        let (name, rest) = variable.split_at(variable.find(|it| !is_name(it)).unwrap_or(variable.len()));
        if rest.starts_with('[')
            || rest.strip_prefix(':').is_some_and(|it| it.starts_with(char::is_alphabetic))
        {
            found.push(format!("a modifier or an index follows ${name}: write ${{{name}}}"));
        }
        let values = expanded
            .split(&format!("{name}=\""))
            .skip(1)
            .filter_map(|it| it.split('"').next())
            .collect::<Vec<_>>();
        let is_split = bare.split_whitespace().any(|word| word.strip_prefix('$') == Some(name));
        if is_split && values.iter().any(|value| value.contains(' ')) {
            found.push(format!("${name} is not split into words: use a function"));
        }
    }
    for word in bare.split_whitespace().filter(|word| !["[", "[["].contains(word) && !word.contains("${")) {
        let is_path = word.contains('/') && !word.contains("://");
        if word.replace("$?", "").contains(['?', '[']) || (word.contains('*') && !is_path) {
            found.push(format!("the pattern {word} matches no file: quote it"));
        } else if word.starts_with('#') {
            found.push("a comment is passed as arguments: move it into the text".to_owned());
        } else if word.starts_with("path=") || word.starts_with("status=") {
            found.push(format!("{word} sets a special variable: use another name"));
        }
    }
    found
}

#[test]
fn commands_mean_the_same_in_zsh() {
    let mut problems = Vec::new();
    for page in pages::all() {
        problems.extend(
            scripts(&page).into_iter().flat_map(differences).map(|it| format!("{}: {it}", page.name)),
        );
    }
    assert_none(&problems);
}

#[test]
fn check_for_zsh_finds_each_difference() {
    for script in [
        r#"kubectl create rolebinding a --serviceaccount "$NAMESPACE:shop""#,
        r#"echo "$pods[0]""#,
        "kubectl get pod -o jsonpath={.items[0]}",
        r#"echo "$(synod backup list --from s3://a?region=b)""#,
        "synod status # all groups",
        "path=/tmp",
        "flags=\"-n shop\"\nsynod status $flags",
    ] {
        assert_eq!(differences(script).len(), 1, "{script}");
    }
    let same = "echo \"${A}:shop $A:$B ?\" '$A:s[0]' $? a/*\ncat <<'END'\n# [a]\nEND\n[ -f a ]";
    assert_eq!(differences(same), [""; 0]);
}

/// `synod group certificates` also writes its keys to files that end in `.key`.
#[test]
fn keys_that_commands_create_stay_out_of_git_and_of_images() {
    for (file, patterns) in
        [(".gitignore", ["secrets/", "*.key"]), (".dockerignore", ["**/secrets", "**/*.key"])]
    {
        let text = std::fs::read_to_string(root().join(file)).unwrap();
        assert!(patterns.iter().all(|pattern| text.lines().any(|line| line == *pattern)), "{file}");
    }
    let mut keys = 0;
    for page in pages::all() {
        let words = Vec::from_iter(scripts(&page).into_iter().flat_map(str::split_whitespace));
        for pair in words.windows(2).filter(|pair| [">", "-keyout", "-out"].contains(&pair[0])) {
            let file = pair[1];
            if pair[0] == "-keyout"
                || ["key", "token", "secret", "password"].iter().any(|it| file.contains(it))
            {
                assert!(
                    file.ends_with(".key") || file.contains("secrets/"),
                    "{}: {file} is not ignored",
                    page.name
                );
                keys += 1;
            }
        }
    }
    assert!(keys > 0, "no command was found");
}
