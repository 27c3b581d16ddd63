//! The paths of nodes.

use crate::wire::Code;

/// A valid path: it begins with a slash, and has no empty, `.` or `..` part.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Path<'a>(&'a [u8]);

impl<'a> Path<'a> {
    pub(crate) const ROOT: Self = Self(b"/");

    pub(crate) fn new(bytes: &'a [u8]) -> Result<Self, Code> {
        let text = str::from_utf8(bytes).map_err(|_| Code::BadArguments)?;
        let names = text.strip_prefix('/').ok_or(Code::BadArguments)?;
        let has_bad_name = names.split('/').any(|name| matches!(name, "" | "." | ".."));
        if (has_bad_name && !names.is_empty()) || names.chars().any(is_forbidden) {
            return Err(Code::BadArguments);
        }
        Ok(Self(bytes))
    }

    /// Takes back the bytes of a path that [`new`](Self::new) has accepted.
    pub(crate) const fn stored(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// Returns `None` for the root.
    pub(crate) fn parent(self) -> Option<Self> {
        match self.last_slash() {
            0 if self == Self::ROOT => None,
            0 => Some(Self::ROOT),
            end => Some(Self(&self.0[..end])),
        }
    }

    /// Returns the key of the node in the tree: its path, with a NUL in place of the last slash.
    /// The children of a node therefore follow each other, without their own children among them.
    pub(crate) fn key(self) -> Vec<u8> {
        if self == Self::ROOT {
            return Vec::new();
        }
        let mut key = self.0.to_vec();
        key[self.last_slash()] = 0;
        key
    }

    /// Returns the start of the keys of all children.
    pub(crate) fn children_prefix(self) -> Vec<u8> {
        [self.without_root(), b"\0"].concat()
    }

    /// Returns the start of the keys of all descendants that are no children.
    pub(crate) fn grandchildren_prefix(self) -> Vec<u8> {
        [self.without_root(), b"/"].concat()
    }

    fn without_root(self) -> &'a [u8] {
        if self == Self::ROOT { b"" } else { self.0 }
    }

    fn last_slash(self) -> usize {
        self.0.iter().rposition(|byte| *byte == b'/').unwrap_or_default()
    }
}

/// ZooKeeper checks UTF-16, and refuses surrogates. So all characters above U+FFFF are forbidden.
fn is_forbidden(character: char) -> bool {
    character.is_control() || matches!(character, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}
