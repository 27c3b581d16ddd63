//! The file `PART`, which records which part a directory belongs to. It has one line:
//!
//! ```text
//! 1 poll node 1,2,3 active      version, name, kind, initial members, `held` or `active`
//! ```

use std::collections::BTreeSet;
use std::{fmt, io};

use quorate_core::NodeId;
use quorate_wal::data_dir::{DataDir, PART, Place};

use super::catalog::{members_text, parse_members};
use super::preamble::is_part_name;
use crate::server::config::check_name;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct PartFile {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) members: BTreeSet<NodeId>,
    /// Whether the host has yet to let the part serve, so the directory has no acknowledged data.
    pub(super) is_held: bool,
}

impl PartFile {
    pub(super) fn read(directory: &DataDir) -> io::Result<Option<Self>> {
        let Some(text) = directory.read_text(PART)? else { return Ok(None) };
        Self::parse(&text).map(Some).ok_or_else(|| io::Error::other(CORRUPT))
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split_whitespace().take(6).collect();
        let ["1", name, kind, members, state @ ("held" | "active")] = words[..] else {
            return None;
        };
        if !is_part_name(name) || check_name("kind", kind).is_err() {
            return None;
        }
        Some(Self {
            name: name.to_owned(),
            kind: kind.to_owned(),
            members: parse_members(members)?,
            is_held: state == "held",
        })
    }

    /// Writes the file only if it has changed, so that a part can restart on a full disk.
    pub(super) fn save(&self, place: &Place) -> io::Result<()> {
        let directory = DataDir::new(place.open()?);
        if Self::read(&directory)?.as_ref() == Some(self) {
            return Ok(());
        }
        directory.replace(PART, format!("{self}\n").as_bytes())
    }
}

impl fmt::Display for PartFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_held { "held" } else { "active" };
        write!(f, "1 {} {} {} {state}", self.name, self.kind, members_text(&self.members))
    }
}

const CORRUPT: &str = "the file PART is corrupt, or from a newer version: run that version, or \
                       copy the file from another host";
