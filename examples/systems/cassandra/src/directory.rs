//! The files that tie the directory of a node to its cluster.
//!
//! | path | content |
//! |---|---|
//! | `CLUSTER` | the founders and the name; after a migration, a second line that 0.1.1 refuses |
//! | `_host/` | the files of the host |
//! | `catalog/` | the log of Raft |
//! | `rows/` | the log of the store |
//! | `rows/METADATA` | format (1), digest (16), and the packed metadata |
//!
//! `METADATA` lets a node start without a majority. It is beside the rows, so that a copy of the
//! rows has their schema.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use quorate_core::NodeId;
use quorate_replication::quorate_wal::data_dir::DataDir;
use quorate_systems::{Failure, read_or_create};
use tracing::warn;

use crate::metadata::Metadata;
use crate::packed::{pack, unpack};
use crate::uuid::Uuid;

/// The content of `CLUSTER`.
#[derive(Clone, PartialEq)]
pub(crate) struct Identity {
    pub(crate) founders: BTreeSet<NodeId>,
    line: String,
}

impl Identity {
    pub(crate) fn new(founders: BTreeSet<NodeId>, name: &str) -> Self {
        let ids: Vec<_> = founders.iter().map(|id| format!("{:x}", id.0)).collect();
        Self { founders, line: format!("{LINE_START}{} of {name:?}", ids.join(",")) }
    }

    /// Returns the identity of the directory. A new directory gets this one.
    pub(crate) fn pin(&self, data: &Path) -> Result<Self, Failure> {
        let text = read_or_create(data, CLUSTER, || Ok(format!("{self}\n")))?;
        let path = data.join(CLUSTER);
        let corrupt = || format!("{} is corrupt: copy it from another node", path.display());
        Ok(Self::parse(&text).ok_or_else(corrupt)?)
    }

    /// Keeps 0.1.1 from serving the old files, whose later writes would never be imported.
    pub(crate) fn forbid_downgrade(&self, data: &Path) -> io::Result<()> {
        replace(data, CLUSTER, format!("{self}\nin a newer format than that of 0.1.1\n").as_bytes())
    }

    /// Returns the digest by which heartbeats and stores recognize their cluster.
    pub(crate) fn key(&self) -> Uuid {
        Uuid::digest(format!("the ring of {self}").as_bytes())
    }

    fn parse(text: &str) -> Option<Self> {
        let line = text.trim().lines().next()?;
        let (ids, _) = line.strip_prefix(LINE_START)?.split_once(' ')?;
        let founders = ids.split(',').map(|id| u64::from_str_radix(id, 16).ok().map(NodeId));
        Some(Self { founders: founders.collect::<Option<_>>()?, line: line.to_owned() })
    }
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.line)
    }
}

/// Returns whether this directory has taken part in a migration.
pub(crate) fn forbids_downgrade(data: &Path) -> io::Result<bool> {
    Ok(fs::read_to_string(data.join(CLUSTER))?.trim().lines().count() > 1)
}

pub(crate) fn load_metadata(data: &Path) -> Result<Option<Arc<Metadata>>, Failure> {
    let path = data.join(ROWS).join(METADATA);
    let Some(bytes) = read(&path)? else { return Ok(None) };

    let checked = bytes.get(1..).and_then(<[u8]>::split_first_chunk);
    let Some((_, packed)) = checked.filter(|(digest, it)| Uuid::digest(it).0 == **digest) else {
        warn!("{} is corrupt, so the node fetches it again", path.display());
        return Ok(None);
    };
    match unpack(packed) {
        Some(metadata) if bytes[0] == FORMAT => Ok(Some(metadata)),
        _ => Err(format!("{} needs a newer mini-cassandra", path.display()).into()),
    }
}

pub(crate) fn save_metadata(data: &Path, metadata: &Metadata) -> io::Result<()> {
    let packed = pack(metadata);
    replace(
        &data.join(ROWS),
        METADATA,
        &[&[FORMAT][..], &Uuid::digest(&packed).0, &packed].concat(),
    )
}

pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display()).into()),
    }
}

/// Replaces a file atomically and durably. A directory that was removed is not created again.
pub(crate) fn replace(directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    DataDir::find(directory)?.ok_or(io::ErrorKind::NotFound)?.replace(name, content)
}

pub(crate) const CATALOG: &str = "catalog";
pub(crate) const ROWS: &str = "rows";
const CLUSTER: &str = "CLUSTER";
const METADATA: &str = "METADATA";
const LINE_START: &str = "the nodes ";
const FORMAT: u8 = 1;
