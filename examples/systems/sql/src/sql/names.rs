//! Quotes names, and matches them with the patterns of psql.

use super::keywords::RESERVED;
use crate::error::{Error, Result};

/// The regular expression into which psql turns a name with the wildcards `*` and `?`.
pub(crate) struct NamePattern(Vec<Part>);

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Character(char),
    AnyCharacter,
    AnyText,
}

impl NamePattern {
    pub(crate) fn parse(expression: &str) -> Result<Self> {
        let unsupported = || Error::unsupported("patterns with anything but * and ?");
        let inner = expression.strip_prefix("^(").and_then(|rest| rest.strip_suffix(")$"));
        let inner =
            inner.filter(|inner| inner.len() <= PATTERN_BYTES_MAX).ok_or_else(unsupported)?;

        let mut characters = inner.chars().peekable();
        let mut parts = Vec::new();
        while let Some(character) = characters.next() {
            parts.push(match character {
                '.' if characters.next_if_eq(&'*').is_some() => Part::AnyText,
                '.' => Part::AnyCharacter,
                '\\' => Part::Character(
                    characters.next_if(char::is_ascii_punctuation).ok_or_else(unsupported)?,
                ),
                _ if "|*+?()[]{}^$".contains(character) => return Err(unsupported()),
                _ => Part::Character(character),
            });
        }
        Ok(Self(parts))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        let name: Vec<char> = name.chars().collect();
        // Whether the parts so far match the prefix of each length.
        let mut matched = vec![false; name.len() + 1];
        matched[0] = true;
        for part in &self.0 {
            let before = matched.clone();
            matched[0] &= *part == Part::AnyText;
            for (index, character) in name.iter().enumerate() {
                matched[index + 1] = match part {
                    Part::Character(expected) => before[index] && expected == character,
                    Part::AnyCharacter => before[index],
                    Part::AnyText => before[index + 1] || matched[index],
                };
            }
        }
        matched[name.len()]
    }
}

/// Returns `name` as a statement must spell it.
pub(crate) fn quoted(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_';
    let begins_with_digit = name.starts_with(|it: char| it.is_ascii_digit());
    if name.chars().all(is_plain) && !begins_with_digit && !RESERVED.contains(name) {
        return name.to_owned();
    }
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Enough for the longest name, with a wildcard or an escape for each character.
const PATTERN_BYTES_MAX: usize = 256;
