//! A value as serde shows it, which can be compared and printed.

mod writer;

use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde::Serialize;
use thiserror::Error;

/// A value. The parts of maps and of hash sets are sorted.
#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Tree {
    /// The text of a leaf, or the name of a struct or variant.
    name: String,
    shape: Shape,
    parts: Vec<Part>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Shape {
    Leaf,
    Tuple,
    List,
    Set,
    Map,
    Struct,
}

#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Part {
    /// The name of a field, the text of a key, or empty.
    label: String,
    value: Tree,
}

/// The error of a user's `Serialize`.
#[derive(Debug, Error)]
#[error("cannot be serialized: {0}")]
pub(crate) struct Unwritable(String);

impl Tree {
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T) -> Result<Self, Unwritable> {
        value.serialize(writer::Writer)
    }

    /// Describes the innermost part that differs from `expected`. `path` names this value.
    pub(crate) fn difference(&self, expected: &Self, path: &str) -> Option<String> {
        if self == expected {
            return None;
        }
        let has_same_parts = self.name == expected.name
            && self.parts.iter().map(|it| &it.label).eq(expected.parts.iter().map(|it| &it.label));
        let mut pairs = self.parts.iter().zip(&expected.parts).enumerate();
        if has_same_parts && let Some((index, (part, other))) = pairs.find(|(_, (a, b))| a != b) {
            let path = match self.shape {
                Shape::Struct => format!("{path}.{}", part.label),
                Shape::Map => format!("{path}[{}]", part.label),
                Shape::Tuple if self.parts.len() == 1 => path.to_owned(),
                Shape::Tuple => format!("{path}.{index}"),
                Shape::Leaf | Shape::List | Shape::Set => format!("{path}[{index}]"),
            };
            return part.value.difference(&other.value, &path);
        }
        Some(format!("`{path}` is {} instead of {}", self.brief(), expected.brief()))
    }

    /// Compares with `expected`, and ignores only the order of lists that varies among `copies`.
    pub(crate) fn matches(&self, expected: &Self, copies: &[&Self]) -> bool {
        if self == expected {
            return true;
        }
        if self.digest() != expected.digest() {
            return false;
        }
        let order = |tree: &Self| Vec::from_iter(tree.parts.iter().map(|it| it.value.digest()));
        if copies.windows(2).any(|pair| order(pair[0]) != order(pair[1])) {
            return true;
        }
        self.parts.iter().zip(&expected.parts).enumerate().all(|(at, (part, other))| {
            let copies = copies.iter().filter_map(|copy| Some(&copy.parts.get(at)?.value));
            part.value.matches(&other.value, &Vec::from_iter(copies))
        })
    }

    /// Returns a hash for which the order of lists does not count.
    pub(crate) fn digest(&self) -> u64 {
        let mut parts: Vec<_> =
            self.parts.iter().map(|it| (&it.label, it.value.digest())).collect();
        if self.shape != Shape::Tuple {
            parts.sort_unstable();
        }
        let mut hasher = DefaultHasher::new();
        (&self.name, parts).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the beginning of the text.
    pub(crate) fn brief(&self) -> String {
        let mut text = self.to_string();
        if let Some((end, _)) = text.char_indices().nth(CHARS_SHOWN) {
            text.replace_range(end.., " ..");
        }
        text
    }
}

impl fmt::Display for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (open, close) = match self.shape {
            Shape::Leaf => ("", ""),
            Shape::Tuple => ("(", ")"),
            Shape::List => ("[", "]"),
            Shape::Set | Shape::Map => ("{", "}"),
            Shape::Struct => (" { ", " }"),
        };
        write!(f, "{}{open}", self.name)?;
        for (index, Part { label, value }) in self.parts.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            let colon = if label.is_empty() { "" } else { ": " };
            write!(f, "{comma}{label}{colon}{value}")?;
        }
        f.write_str(close)
    }
}

/// About three lines of a terminal.
const CHARS_SHOWN: usize = 300;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_list_without_an_order_excuses_no_other() {
        let tree = |table: &[u8], queue: &[u8]| Tree::of(&(table, queue)).unwrap();
        let found = tree(&[1, 2], &[3, 4]);
        let copies = [&found, &tree(&[2, 1], &[3, 4])];
        assert!(found.matches(&tree(&[2, 1], &[3, 4]), &copies));
        assert!(!found.matches(&tree(&[2, 1], &[4, 3]), &copies));
    }
}
