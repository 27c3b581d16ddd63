//! Finds the directories of a host and of its parts.
//!
//! ```text
//! usual layout              after a standalone handle of release 0.1
//! data/host.catalog         data/_host/host.catalog
//! data/main/                data/
//! data/NAME/                data/_host/NAME/
//! ```
//!
//! The files of a standalone handle stay where they are. No migration can then be interrupted, and
//! release 0.1 can open them again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::{DataDir, HOST_DIRECTORY, HOST_OWNER, PART, Place};

use super::Config;
use super::builder::OpenDisk;
use super::config::{MAIN, invalid};
use super::context::failed;
use super::opening::has_data;

pub(super) struct Disks {
    /// The directory of the host itself.
    root: PathBuf,
    /// The parts whose directories are not in `root`.
    custom_paths: BTreeMap<String, PathBuf>,
    runtime: AnyRuntime,
    /// `None` if the host uses the file system.
    user_disks: Option<Mutex<UserDisks>>,
}

/// The user's function for opening disks, and its results. Each disk is opened only once.
struct UserDisks {
    open: OpenDisk,
    opened: BTreeMap<String, Place>,
}

impl Disks {
    /// Finds the layout, and changes nothing. Blocks on disk I/O.
    pub(super) fn locate(
        config: &Config,
        runtime: &AnyRuntime,
        open: Option<OpenDisk>,
    ) -> Result<Self, StartError> {
        let parts = config.parts.iter();
        let mut custom_paths: BTreeMap<String, PathBuf> =
            parts.filter_map(|(name, part)| Some((name.clone(), part.data.clone()?))).collect();

        let mut root = config.data.clone();
        if open.is_none() && had_standalone_handle(config)? {
            root.push(HOST_DIRECTORY);
            custom_paths.entry(MAIN.to_owned()).or_insert_with(|| config.data.clone());
        }

        let user_disks = open.map(|open| Mutex::new(UserDisks { open, opened: BTreeMap::new() }));
        Ok(Self { root, custom_paths, runtime: runtime.clone(), user_disks })
    }

    /// Returns the directory of the host itself. May block.
    pub(super) fn of_host(&self) -> Result<Place, StartError> {
        self.open(HOST_DIRECTORY, self.root.clone())
    }

    /// Returns the directory of the part `name`. May block.
    pub(super) fn of_part(&self, name: &str) -> Result<Place, StartError> {
        match self.custom_paths.get(name) {
            Some(path) => Ok(path.into()),
            None => self.open(name, self.root.join(name)),
        }
    }

    /// Returns the path of the part `name`, unless it is on a disk of the user.
    pub(super) fn path_of(&self, name: &str) -> Option<PathBuf> {
        let usual = || self.user_disks.is_none().then(|| self.root.join(name));
        self.custom_paths.get(name).cloned().or_else(usual)
    }

    /// Returns whether the part has a directory here. An unreadable one counts as present. May
    /// block.
    pub(super) fn has_part(&self, name: &str) -> bool {
        let Ok(place) = self.of_part(name) else { return true };
        place.has(PART).unwrap_or(true)
    }

    /// Returns the parts with data that no host has opened yet. Blocks on disk I/O.
    pub(super) fn standalone_parts(&self) -> impl Iterator<Item = &str> {
        let is_standalone = |path: &PathBuf| {
            let Ok(Some(directory)) = DataDir::find(path) else { return false };
            !path.join(PART).exists() && has_data(&directory).unwrap_or(true)
        };
        let parts = self.custom_paths.iter().filter(move |(_, path)| is_standalone(path));
        parts.map(|(name, _)| name.as_str())
    }

    fn open(&self, name: &str, path: PathBuf) -> Result<Place, StartError> {
        let Some(user_disks) = &self.user_disks else { return Ok(Place::from(&path)) };
        let UserDisks { open, opened } = &mut *user_disks.lock();
        if let Some(place) = opened.get(name) {
            return Ok(place.clone());
        }

        let place = open(name, path.clone(), &self.runtime).map_err(failed(&Place::from(&path)))?;
        opened.insert(name.to_owned(), place.clone());
        Ok(place)
    }
}

/// Returns whether `data` is the directory of a standalone handle. Fails if that is not this
/// node's, before a host can leave its files there.
fn had_standalone_handle(config: &Config) -> Result<bool, StartError> {
    let path = &config.data;
    let place = Place::from(path);
    let Some(directory) = DataDir::find(&place).map_err(failed(&place))? else { return Ok(false) };
    if path.join(HOST_OWNER).exists() {
        return Ok(false);
    }
    if path.join(HOST_DIRECTORY).join(HOST_OWNER).exists() {
        return Ok(true);
    }
    if path.join(PART).exists() && path.join("..").join(HOST_OWNER).exists() {
        let reason = format!("{} is the directory of a part: use its parent", path.display());
        return Err(invalid("data", reason));
    }

    // The owner is `n1` for a `Node`, and `n1 PROTOCOL CLUSTER` for other handles.
    let found = directory.owner().map_err(failed(&place))?.unwrap_or_default();
    let expected = match found.split(' ').nth(1) {
        Some(protocol) => format!("{} {protocol} {}", config.node, config.cluster),
        None => config.node.to_string(),
    };
    if !found.is_empty() && found != expected {
        return Err(StartError::OtherOwner { path: path.clone(), expected, found });
    }
    if has_data(&directory).map_err(failed(&place))? {
        return Ok(true);
    }

    // The setting may be `data`, while the directory of this node is `data/1`.
    let mut children = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    match children.find(|child| is_own_directory(config, child)) {
        Some(child) => {
            let child = child.display();
            let reason = format!("the data of this node is in {child}: use it, or move it away");
            Err(invalid("data", reason))
        }
        None => Ok(false),
    }
}

/// Returns whether this node has run on `path`, other than with one of the parts of this host.
fn is_own_directory(config: &Config, path: &Path) -> bool {
    let is_configured = config.parts.values().any(|part| part.data.as_deref() == Some(path));
    if is_configured || path.ends_with(MAIN) || path.join(PART).exists() {
        return false;
    }
    let owner = DataDir::find(path).ok().flatten().and_then(|directory| directory.owner().ok()?);
    owner.is_some_and(|owner| owner.split(' ').next() == Some(&config.node.to_string()))
}
