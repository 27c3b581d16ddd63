//! The catalog: the identity of a cluster, its record, and the parts that have ever run in it.
//!
//! The list of parts lets a host tell a new part from one that has lost its data. Only the record
//! takes a part off this list, so it needs no agreement. Each host keeps a copy of the catalog in
//! the file `host.catalog`, and merges the copies of its peers into it. A *local* part runs
//! separately at each host, without peers. It is listed for each host, until that host is removed.
//!
//! ```text
//! quorate-catalog 2
//! identity 6f3a1c9be2d04471       the random id of the cluster, once this host has joined it
//! part poll 1,2,3                 a part and its initial members
//! part sagas@2 2                  a local part at host 2
//! limited poll                    a part whose settings have named only some of the hosts
//! host 4 1 added shop-4:7100      this and further lines are the record: see `record/text.rs`
//! incarnation poll 1              that of this host when the part got its present directory
//! joined 1,2,4                    the hosts that have ever stored this identity
//! restored poll 1798761600000     the time of the backup from which this host restored a part
//! claim sagas@2 81 0 3 77 4096 0  the last `Claim` seen from a local part (see `claims.rs`)
//! optional ..                     a line of a later version, which this one may drop
//! end
//! ```
//!
//! Version 1 has the same lines, but lacks the first hosts. See `founding.rs` for its migration.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, io};

use quorate_core::NodeId;
use quorate_core::witness::Claim;
use quorate_wal::data_dir::{DataDir, Place};

use super::preamble::is_part_name;
use super::record::{Agreement, Record};
use super::{Kind, Members};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Catalog {
    /// `None` until this host has founded or joined a cluster. Until then, `parts` may be
    /// incomplete.
    pub(super) identity: Option<u64>,
    /// The initial members of each part, by the key from `key_of`.
    pub(super) parts: BTreeMap<String, BTreeSet<NodeId>>,
    /// The parts that gain a host only if an operator names them.
    pub(super) limited: BTreeSet<String>,
    pub(super) agreement: Agreement,
    /// The incarnation to which the directory of each part belongs. Not merged.
    pub(super) incarnations: BTreeMap<String, u64>,
    /// The hosts that have ever stored the identity.
    pub(super) joined: BTreeSet<NodeId>,
    /// The time of the backup from which each part was restored, in milliseconds since 1970. Not
    /// merged, because it describes only this host.
    pub(super) restored: BTreeMap<String, u64>,
    /// The last claim of each local part, by its key. Not merged: only the part can tell which of
    /// two claims is the later one.
    pub(super) claims: BTreeMap<String, Claim>,
    /// Whether the text had version 1.
    pub(super) is_version_1: bool,
}

/// A local part of the host `node`.
pub(super) struct LocalPart<'a> {
    pub(super) key: &'a str,
    pub(super) name: &'a str,
    pub(super) node: NodeId,
}

impl Catalog {
    pub(super) fn read(directory: &DataDir) -> io::Result<Self> {
        let Some(text) = directory.read_text(FILE)? else { return Ok(Self::default()) };
        Self::parse(&text).ok_or_else(|| io::Error::other(CORRUPT))
    }

    /// Returns `None` if the text is truncated, or has a line that this version does not know.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut lines = text.trim().strip_suffix("\nend")?.lines();
        let is_version_1 = match lines.next()?.trim_end() {
            HEADER => false,
            HEADER_1 => true,
            _ => return None,
        };

        let mut catalog = Self { is_version_1, ..Self::default() };
        for line in lines {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words[..] {
                [] | ["optional", ..] => {}
                ["identity", number] => {
                    catalog.identity = Some(u64::from_str_radix(number, 16).ok()?);
                }
                ["part", key, members] if is_key(key) => {
                    catalog.parts.insert(key.to_owned(), parse_members(members)?);
                }
                ["limited", name] if is_part_name(name) => {
                    catalog.limited.insert(name.to_owned());
                }
                ["incarnation", name, number] if is_part_name(name) => {
                    catalog.incarnations.insert(name.to_owned(), number.parse().ok()?);
                }
                ["joined", hosts] => catalog.joined = parse_members(hosts)?,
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
                _ => catalog.agreement.read_line(&words)?,
            }
        }
        Some(catalog)
    }

    /// Makes this the catalog of the cluster `identity`.
    pub(super) const fn found(&mut self, identity: u64) {
        self.identity = Some(identity);
        self.is_version_1 = false;
    }

    /// Makes this the catalog of a new cluster, with the first version of its record.
    pub(super) fn found_with(&mut self, identity: u64, hosts: &BTreeMap<NodeId, String>) {
        self.found(identity);
        self.agreement.overrule(|record| {
            record.insert_founders(hosts, true);
            record.version.number = 1;
        });
    }

    pub(super) const fn record(&self) -> &Record {
        &self.agreement.record
    }

    /// Merges the catalog of another host of the same cluster into this one.
    pub(super) fn merge(&mut self, other: &Self) {
        self.identity = self.identity.or(other.identity);
        self.is_version_1 = false;
        self.joined.extend(&other.joined);
        let former = self.record().clone();
        self.agreement.merge(&other.agreement);
        self.drop_parts_of_removed_hosts(&former);

        for (key, members) in &other.parts {
            if !was_removed_between(key, other.record(), self.record()) {
                self.parts.entry(key.clone()).or_insert_with(|| members.clone());
            }
        }
        self.limited.extend(other.limited.iter().cloned());
        self.drop_retired_parts();
    }

    /// Forgets the local parts of the hosts that were removed since the record `former`. Such a
    /// host may then return on an empty directory.
    pub(super) fn drop_parts_of_removed_hosts(&mut self, former: &Record) {
        let record = &self.agreement.record;
        self.parts.retain(|key, _| !was_removed_between(key, former, record));
        self.claims.retain(|key, _| !was_removed_between(key, former, record));
    }

    pub(super) fn drop_retired_parts(&mut self) {
        let retired = &self.agreement.record.retired;
        self.parts.retain(|key, _| !retired.contains(name_of(key)));
        self.claims.retain(|key, _| !retired.contains(name_of(key)));
    }

    /// Leaves the cluster, and keeps only what is known about the parts.
    pub(super) fn forget_cluster(&mut self) {
        self.identity = None;
        self.agreement = Agreement::default();
        self.incarnations.clear();
        self.joined.clear();
    }

    /// Returns whether this host was restored, and the restored hosts have yet to found a cluster.
    pub(super) fn awaits_new_identity(&self) -> bool {
        self.identity.is_none() && !self.is_version_1 && !self.restored.is_empty()
    }

    /// Records that this host has restored the part `name` from a backup taken at `wall_millis`.
    pub(super) fn note_restore(&mut self, name: &str, wall_millis: u64) {
        self.restored.insert(name.to_owned(), wall_millis);
        // A restore is a deliberate rollback, so forget the claims that would detect it.
        self.claims.retain(|key, _| name_of(key) != name);
        self.incarnations.remove(name);
    }

    pub(super) fn local_parts(&self) -> impl Iterator<Item = LocalPart<'_>> {
        self.parts
            .keys()
            .filter_map(|key| Some(LocalPart { key, name: name_of(key), node: host_of(key)? }))
    }

    /// Returns whether `node` has left the part `name` since its directory was made. This must be
    /// the catalog of `node`.
    pub(super) fn is_outdated(&self, name: &str, node: NodeId) -> bool {
        self.incarnations
            .get(name)
            .is_some_and(|own| *own < self.record().incarnation_of(name, node))
    }

    /// Returns whether the part `name` is limited to other hosts than `node`.
    pub(super) fn excludes(&self, name: &str, node: NodeId) -> bool {
        self.limited.contains(name)
            && self.parts.get(name).is_some_and(|founders| !founders.contains(&node))
            && self.record().place_of(name, node).wish.is_none()
    }

    /// Returns the names of all parts. That of a local part occurs once for each host.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.parts.keys().map(|key| name_of(key))
    }

    /// Returns whether the two catalogs are known to belong to different clusters.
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
        writeln!(f, "{}", if self.is_version_1 { HEADER_1 } else { HEADER })?;
        if let Some(identity) = self.identity {
            writeln!(f, "identity {identity:016x}")?;
        }
        for (key, members) in &self.parts {
            writeln!(f, "part {key} {}", members_text(members))?;
        }
        for name in &self.limited {
            writeln!(f, "limited {name}")?;
        }
        write!(f, "{}", self.agreement)?;
        for (name, number) in &self.incarnations {
            writeln!(f, "incarnation {name} {number}")?;
        }
        if !self.joined.is_empty() {
            writeln!(f, "joined {}", members_text(&self.joined))?;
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

/// Returns the catalog key of a part: `name@node` for a local part, and `name` otherwise.
pub(super) fn key_of(name: &str, kind: &Kind, node: NodeId) -> String {
    if kind.members == Members::Local { format!("{name}@{}", node.0) } else { name.to_owned() }
}

fn name_of(key: &str) -> &str {
    key.split_once('@').map_or(key, |(name, _)| name)
}

/// Returns the host of a local part.
fn host_of(key: &str) -> Option<NodeId> {
    key.split_once('@')?.1.parse().ok().map(NodeId)
}

/// Returns whether `key` is a local part whose host was removed between two records.
fn was_removed_between(key: &str, earlier: &Record, later: &Record) -> bool {
    let Some(node) = host_of(key) else { return false };
    let incarnation = |record: &Record| record.hosts.get(&node).map_or(0, |it| it.incarnation);
    incarnation(earlier) < incarnation(later)
}

fn is_key(key: &str) -> bool {
    match key.split_once('@') {
        Some((name, node)) => is_part_name(name) && node.parse::<u64>().is_ok(),
        None => is_part_name(key),
    }
}

/// Formats members as they are stored, such as `1,2,3`.
pub(super) fn members_text(members: &BTreeSet<NodeId>) -> String {
    let numbers: Vec<String> = members.iter().map(|node| node.0.to_string()).collect();
    numbers.join(",")
}

pub(super) fn parse_members(text: &str) -> Option<BTreeSet<NodeId>> {
    text.split(',').map(|number| number.parse().ok().map(NodeId)).collect()
}

pub(super) const FILE: &str = "host.catalog";
const HEADER: &str = "quorate-catalog 2";
const HEADER_1: &str = "quorate-catalog 1";

/// The most that `DataDir::read` returns.
const FILE_BYTES_MAX: usize = 1 << 20;

const CORRUPT: &str = "the file host.catalog is corrupt, or from a newer version: run that \
                       version, or delete the file, and the host copies it from its peers";
