//! Signatures without module paths, so that they stay the same when a type moves.

use public_api::tokens::Token;

/// The signature of a named item: the tokens after its name.
pub(crate) fn after_name(tokens: &[Token]) -> String {
    let is_prefix = |token: &Token| {
        matches!(token, Token::Annotation(_) | Token::Qualifier(_) | Token::Kind(_) | Token::Whitespace)
    };
    let is_path = |token: &Token| is_name(token) || token.text() == "::";
    let rest = tokens.iter().skip_while(|token| is_prefix(token)).skip_while(|token| is_path(token));
    shorten(&rest.cloned().collect::<Vec<_>>())
}

/// The signature of a member of a type, whose path can have generic arguments: the tokens after `last`.
pub(crate) fn after(tokens: &[Token], last: impl Fn(&Token) -> bool) -> String {
    shorten(&tokens.iter().skip_while(|token| !last(token)).skip(1).cloned().collect::<Vec<_>>())
}

/// The text of the tokens, with only the last segment of each path.
pub(crate) fn shorten(mut tokens: &[Token]) -> String {
    let mut text = String::new();
    loop {
        match tokens {
            [module, separator, rest @ ..] if is_name(module) && separator.text() == "::" => tokens = rest,
            [token, rest @ ..] => {
                text.push_str(token.text());
                tokens = rest;
            }
            [] => return text,
        }
    }
}

fn is_name(token: &Token) -> bool {
    matches!(token, Token::Identifier(_) | Token::Type(_))
}

/// Splits a signature into names and the text between them.
pub(crate) fn words(mut text: &str) -> Vec<&str> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut words = Vec::new();
    while let Some(first) = text.chars().next() {
        let end = text.find(|character| is_word(character) != is_word(first)).unwrap_or(text.len());
        let (word, rest) = text.split_at(end);
        words.push(word);
        text = rest;
    }
    words
}

/// Replaces the name of a type by `Self`.
pub(crate) fn with_self(text: &str, name: &str) -> String {
    words(text).into_iter().map(|word| if word == name { "Self" } else { word }).collect()
}
