//! Reads the pages: their code blocks, links and headings.

use std::path::{Path, PathBuf};

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};

const LANGUAGES: [&str; 10] = ["bash", "console", "go", "json", "python", "rust", "sh", "text", "ts", "yaml"];

/// A Markdown file.
#[derive(Default)]
pub struct Page {
    /// Relative to the root of the repository.
    pub name: String,
    pub text: String,
    pub links: Vec<String>,
    /// The anchors of the headings, as GitHub makes them.
    pub anchors: Vec<String>,
    /// The pieces of code outside of blocks.
    pub code: Vec<String>,
    /// The language and the content of each code block.
    blocks: Vec<(String, String)>,
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The README and all pages in `docs/`.
pub fn all() -> Vec<Page> {
    let mut paths = vec![root().join("README.md")];
    add_files(&root().join("docs"), &mut paths);
    paths.sort();
    paths.iter().map(|path| Page::read(path.strip_prefix(root()).unwrap().to_str().unwrap())).collect()
}

fn add_files(dir: &Path, paths: &mut Vec<PathBuf>) {
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            add_files(&path, paths);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            paths.push(path);
        }
    }
}

pub fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

impl Page {
    pub fn read(name: &str) -> Self {
        let text = std::fs::read_to_string(root().join(name)).unwrap();
        let mut page = Self { name: name.to_owned(), ..Self::default() };
        // The text since the start of the last heading or block.
        let (mut content, mut language) = (String::new(), String::new());
        for event in Parser::new_ext(&text, Options::ENABLE_TABLES) {
            match event {
                Event::Start(Tag::Heading { .. }) => content.clear(),
                Event::End(TagEnd::Heading(_)) => page.anchors.push(anchor(&content)),
                Event::Start(Tag::CodeBlock(kind)) => {
                    content.clear();
                    language = match kind {
                        CodeBlockKind::Fenced(language) => language.into_string(),
                        CodeBlockKind::Indented => String::new(),
                    };
                    assert!(
                        LANGUAGES.contains(&language.as_str()),
                        "{name}: mark each block as one of {LANGUAGES:?}"
                    );
                }
                Event::End(TagEnd::CodeBlock) => page.blocks.push((language.clone(), content.clone())),
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push(dest_url.into_string());
                }
                Event::Text(text) => content.push_str(&text),
                Event::Code(code) => {
                    content.push_str(&code);
                    page.code.push(code.into_string());
                }
                _ => {}
            }
        }
        Self { text, ..page }
    }

    /// The contents of the code blocks in this language.
    pub fn blocks<'a>(&'a self, language: &'a str) -> impl Iterator<Item = &'a str> {
        self.blocks.iter().filter(move |(found, _)| found == language).map(|(_, content)| content.as_str())
    }
}

fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}
