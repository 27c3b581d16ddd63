//! The parts that have ever run in a cluster, and the hosts that an operator has added or removed.
//!
//! Each host keeps a copy in its file `host.catalog`, and merges those of its peers into it.
//!
//! ```text
//! quorate-catalog 1
//! identity 6f3a1c9be2d04471       of the cluster; missing until the host has the list of parts
//! part poll 1,2,3                 a part, and its members at the bootstrap
//! part sagas@2 2                  a part without peers, at host 2
//! host 4 1 added shop-4:7100      id, number of the change, `added` or `removed`, address or `-`
//! restored poll 1798761600000     the time of the backup from which this host has restored a part
//! claim sagas@2 81 0 3 77 4096 0  the fields of the last `Claim` that this host has seen of a part
//! end
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, io};

use quorate_core::NodeId;
use quorate_core::witness::Claim;
use quorate_wal::data_dir::{DataDir, Place};

use super::preamble::is_part_name;
use super::{Kind, Members};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Catalog {
    /// `None` while the directory is not established: `parts` may then be incomplete.
    pub(super) identity: Option<u64>,
    /// The keys are those of `key_of`.
    pub(super) parts: BTreeMap<String, BTreeSet<NodeId>>,
    pub(super) hosts: BTreeMap<NodeId, HostEntry>,
    /// In milliseconds since 1970. It concerns only one host, and is not merged.
    pub(super) restored: BTreeMap<String, u64>,
    /// The last claim of each local part, by its key. Not merged: only the part can tell which of
    /// two claims is the later one.
    pub(super) claims: BTreeMap<String, Claim>,
}

/// A part without peers, at the host `node`.
pub(super) struct LocalPart<'a> {
    pub(super) key: &'a str,
    pub(super) name: &'a str,
    pub(super) node: NodeId,
}

/// Of two entries for a host, the greater one counts.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct HostEntry {
    pub(super) change: u64,
    pub(super) is_removed: bool,
    /// Empty if only the settings have one.
    pub(super) address: String,
}

impl Catalog {
    pub(super) fn read(directory: &DataDir) -> io::Result<Self> {
        let Some(bytes) = directory.read(FILE)? else { return Ok(Self::default()) };
        Self::parse(&text_of(&bytes)).ok_or_else(|| io::Error::other(CORRUPT))
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let lines = text.trim().strip_prefix(HEADER)?.strip_suffix("\nend")?;
        let mut catalog = Self::default();
        for line in lines.lines() {
            let words: Vec<&str> = line.split_whitespace().take(9).collect();
            match words[..] {
                [] => {}
                ["identity", number] => {
                    catalog.identity = Some(u64::from_str_radix(number, 16).ok()?);
                }
                ["part", key, members] if is_key(key) => {
                    catalog.parts.insert(key.to_owned(), parse_members(members)?);
                }
                ["host", node, change, state @ ("added" | "removed"), address] => {
                    let entry = HostEntry {
                        change: change.parse().ok()?,
                        is_removed: state == "removed",
                        address: if address == "-" { String::new() } else { address.to_owned() },
                    };
                    catalog.hosts.insert(NodeId(node.parse().ok()?), entry);
                }
                ["restored", name, time] if is_part_name(name) => {
                    catalog.restored.insert(name.to_owned(), time.parse().ok()?);
                }
                ["claim", key, directory, timeline, run, run_id, first, second] if is_key(key) => {
                    let claim = Claim {
                        directory: directory.parse().ok()?,
                        timeline: timeline.parse().ok()?,
                        run: run.parse().ok()?,
                        run_id: run_id.parse().ok()?,
                        positions: [first.parse().ok()?, second.parse().ok()?],
                    };
                    catalog.claims.insert(key.to_owned(), claim);
                }
                _ => return None,
            }
        }
        Some(catalog)
    }

    /// Adds what a peer of the same cluster knows.
    pub(super) fn merge(&mut self, other: &Self) {
        self.identity = self.identity.or(other.identity);
        for (key, members) in &other.parts {
            self.parts.entry(key.clone()).or_insert_with(|| members.clone());
        }
        for (node, theirs) in &other.hosts {
            if self.hosts.get(node).is_none_or(|own| theirs > own) {
                self.hosts.insert(*node, theirs.clone());
            }
        }
    }

    /// Notes that this host has restored the part `name` from the backup of that time.
    pub(super) fn note_restore(&mut self, name: &str, wall_millis: u64) {
        self.restored.insert(name.to_owned(), wall_millis);
        // The operator wants this old copy.
        self.claims.retain(|key, _| key.split('@').next() != Some(name));
    }

    pub(super) fn local_parts(&self) -> impl Iterator<Item = LocalPart<'_>> {
        self.parts.keys().filter_map(|key| {
            let (name, node) = key.split_once('@')?;
            Some(LocalPart { key, name, node: NodeId(node.parse().ok()?) })
        })
    }

    pub(super) fn is_foreign_to(&self, other: &Self) -> bool {
        matches!((self.identity, other.identity), (Some(own), Some(theirs)) if own != theirs)
    }

    /// Returns the names of the parts that `node` may have a directory for.
    pub(super) fn names_at(&self, node: NodeId) -> impl Iterator<Item = &str> {
        self.parts.keys().filter_map(move |key| match key.split_once('@') {
            Some((name, host)) => (host.parse() == Ok(node.0)).then_some(name),
            None => Some(key),
        })
    }

    pub(super) fn save(&self, place: &Place) -> io::Result<()> {
        let text = self.to_string();
        if text.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("the list of parts and hosts would exceed 1 MiB"));
        }
        DataDir::new(place.open()?).replace(FILE, text.as_bytes())
    }
}

impl fmt::Display for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        if let Some(identity) = self.identity {
            writeln!(f, "identity {identity:016x}")?;
        }
        for (key, members) in &self.parts {
            writeln!(f, "part {key} {}", members_text(members))?;
        }
        for (node, HostEntry { change, is_removed, address }) in &self.hosts {
            let state = if *is_removed { "removed" } else { "added" };
            let address = if address.is_empty() { "-" } else { address };
            writeln!(f, "host {} {change} {state} {address}", node.0)?;
        }
        for (name, time) in &self.restored {
            writeln!(f, "restored {name} {time}")?;
        }
        for (key, claim) in &self.claims {
            let Claim { directory, timeline, run, run_id, positions: [first, second] } = claim;
            writeln!(f, "claim {key} {directory} {timeline} {run} {run_id} {first} {second}")?;
        }
        writeln!(f, "end")
    }
}

/// Returns the key under which the catalog has the part `name` of the host `node`.
pub(super) fn key_of(name: &str, kind: Kind, node: NodeId) -> String {
    if kind.members == Members::Local { format!("{name}@{}", node.0) } else { name.to_owned() }
}

fn is_key(key: &str) -> bool {
    match key.split_once('@') {
        Some((name, node)) => is_part_name(name) && node.parse::<u64>().is_ok(),
        None => is_part_name(key),
    }
}

pub(super) fn members_text(members: &BTreeSet<NodeId>) -> String {
    let numbers: Vec<String> = members.iter().map(|node| node.0.to_string()).collect();
    numbers.join(",")
}

pub(super) fn parse_members(text: &str) -> Option<BTreeSet<NodeId>> {
    text.split(',').map(|number| number.parse().ok().map(NodeId)).collect()
}

/// Returns the ASCII text of a file that an editor may have saved with a byte-order mark, or in
/// UTF-16.
pub(super) fn text_of(bytes: &[u8]) -> String {
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    let bytes = marks.iter().find_map(|mark| bytes.strip_prefix(*mark)).unwrap_or(bytes);
    String::from_utf8_lossy(bytes).replace('\0', "")
}

const FILE: &str = "host.catalog";
const HEADER: &str = "quorate-catalog 1";

/// `DataDir::read` returns no more.
const FILE_BYTES_MAX: usize = 1 << 20;

const CORRUPT: &str = "the file host.catalog is corrupt, or from a newer version: run that \
                       version, or delete the file, and the host copies it from its peers";
