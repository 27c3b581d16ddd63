//! The top-level directory of a host, with its owner file, lock and catalog.

use std::collections::BTreeMap;
use std::io;

use quorate_transport::directory::StartError;
use quorate_wal::data_dir::{Contents, DataDir, HOST_OWNER, Place};
use quorate_wal::disk::DirectoryLock;

use super::catalog::Catalog;
use super::config::invalid;
use super::context::failed;
use super::disks::Disks;
use super::founding::OldData;
use super::part_file::PartFile;
use crate::server::Config;

pub(super) struct HostDirectory {
    pub(super) lock: DirectoryLock,
    pub(super) files: DataDir,
    /// Has no identity if the host is not established.
    pub(super) catalog: Catalog,
    pub(super) old_data: Option<OldData>,
    /// The parts that have a directory here, with their kinds.
    pub(super) stored_parts: BTreeMap<String, String>,
}

impl HostDirectory {
    /// Locks the directory, and makes this host its owner if it has none. Blocks.
    pub(super) fn open(config: &Config, disks: &Disks) -> Result<Self, StartError> {
        let place = disks.of_host()?;
        let owner = format!("{} host {}", config.node, config.cluster);
        let files = DataDir::create(&place).map_err(failed(&place))?;

        // Check the owner before locking, so that no lock file is created in another host's
        // directory. Check again afterwards, because another process may have been faster.
        is_owned(&files, &place, &owner)?;
        let lock = files.lock(LOCK).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StartError::InUse { path: place.path().to_owned() },
            _ => failed(&place)(error),
        })?;
        if !is_owned(&files, &place, &owner)? {
            files.replace(HOST_OWNER, format!("{owner}\n").as_bytes()).map_err(failed(&place))?;
        }

        let mut catalog = Catalog::read(&files).map_err(failed(&place))?;
        let stored = catalog.names_at(config.node).filter(|name| disks.has_part(name));
        let stored_parts: BTreeMap<String, String> = stored
            .chain(disks.standalone_parts())
            .map(|name| (name.to_owned(), kind_of(disks, name)))
            .collect();

        let mut old_data = None;
        if catalog.awaits_new_identity() {
            let members = config.peers.clone();
            old_data = Some(OldData { identity: None, members, is_anonymous: true });
        } else if catalog.is_version_1 || catalog.identity.is_none() {
            let identity = catalog.identity.take();
            if identity.is_some() || !stored_parts.is_empty() {
                old_data = Some(OldData { identity, ..OldData::default() });
            }
        }
        Ok(Self { lock, files, catalog, old_data, stored_parts })
    }
}

/// Returns the stored kind of a part. If that is unreadable, the start of the part reports it.
fn kind_of(disks: &Disks, name: &str) -> String {
    let directory = disks.of_part(name).ok().and_then(|place| DataDir::find(place).ok()?);
    let file = directory.and_then(|directory| PartFile::read(&directory).ok()?);
    file.map(|file| file.kind).unwrap_or_default()
}

/// Returns `true` if the directory belongs to `owner`, and `false` if it is unused. Fails
/// otherwise.
fn is_owned(files: &DataDir, place: &Place, owner: &str) -> Result<bool, StartError> {
    let path = place.path().to_owned();
    let is_of_host = place.has(HOST_OWNER).map_err(failed(place))?;
    match files.owner().map_err(failed(place))? {
        Some(found) if found == owner => Ok(true),
        Some(found) if is_of_host && found.is_empty() => {
            let file = path.join(HOST_OWNER);
            let remedy = format!("if the directory is that of this host, write `{owner}` into it");
            Err(invalid("data", format!("{} is empty: {remedy}", file.display())))
        }
        Some(found) if is_of_host => {
            Err(StartError::OtherOwner { path, expected: owner.to_owned(), found })
        }
        None if files.contents().map_err(failed(place))? == Contents::NoLog => Ok(false),
        // The directory has a log or an owner, but is not that of a host.
        _ => {
            let reason = format!("{} has other data: give the host its own", path.display());
            Err(invalid("data", reason))
        }
    }
}

const LOCK: &str = "host.lock";
