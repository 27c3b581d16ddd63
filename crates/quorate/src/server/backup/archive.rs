//! The place for scheduled backups: a directory, or one in a bucket. All functions block.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::path::PathBuf;
use std::time::SystemTime;

#[cfg(feature = "s3")]
use quorate_object_store::internal::{Backups, StoredBackup};

use super::BackupInfo;

pub(crate) enum Archive {
    Directory(PathBuf),
    #[cfg(feature = "s3")]
    Bucket(Box<Bucket>),
}

/// The client of a bucket needs tokio, which the host may not use.
#[cfg(feature = "s3")]
pub(crate) struct Bucket {
    backups: Backups,
    runtime: tokio::runtime::Runtime,
}

/// The name of a backup among others: `NUMBER_DATE_CLUSTER_RANDOM.EXTENT`. The number rises with
/// each backup, so that a wrong clock cannot hide a newer one. The random digits keep concurrent
/// backups apart.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct BackupName {
    pub(super) number: u64,
    /// Such as `20270108T120000Z`.
    date: String,
    pub(super) cluster: String,
    random: String,
    pub(super) extent: Extent,
}

/// How much of a cluster a backup has.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Extent {
    Complete,
    /// It has all parts, without the data of hosts that were down.
    Degraded,
    /// An operator has left parts out.
    Subset,
}

#[doc(hidden)]
impl BackupName {
    /// Returns the name for a backup that follows the `earlier` ones.
    #[must_use]
    pub fn after(earlier: &[Self], info: &BackupInfo, is_subset: bool, random: u64) -> Self {
        let date =
            humantime::format_rfc3339_seconds(info.time.min(SystemTime::UNIX_EPOCH + LAST_TIME));
        Self {
            number: earlier.iter().map(|name| name.number).max().unwrap_or(0).saturating_add(1),
            date: date.to_string().replace(['-', ':'], ""),
            cluster: format!("{:016x}", info.identity.unwrap_or_default()),
            random: format!("{:08x}", random >> 32),
            extent: match (is_subset, info.omissions.is_empty()) {
                (true, _) => Extent::Subset,
                (false, true) => Extent::Complete,
                (false, false) => Extent::Degraded,
            },
        }
    }

    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (stem, extension) = name.rsplit_once('.')?;
        let [number, date, cluster, random] = Vec::from_iter(stem.split('_'))[..] else {
            return None;
        };
        let (_, extent) = *EXTENSIONS.iter().find(|(known, _)| *known == extension)?;
        let [date, cluster, random] = [date, cluster, random].map(str::to_owned);
        let parsed = Self { number: number.parse().ok()?, date, cluster, random, extent };
        // The name must lead back to its file.
        (parsed.to_string() == name).then_some(parsed)
    }

    /// Returns the backups that an operator may mean by the last one, the highest number first. A
    /// restore needs a choice unless there is exactly one.
    #[must_use]
    pub fn candidates_for_last(names: &[Self]) -> Vec<Self> {
        let mut names = Vec::from_iter(names.iter().filter(|name| name.extent != Extent::Subset));
        names.sort();
        let latest = names.iter().max_by_key(|name| &name.date).copied();

        let mut finished = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut candidates = Vec::new();
        for name in names.into_iter().rev() {
            // A degraded backup has later writes, and the last complete one has all hosts.
            let is_last = seen.insert(&name.cluster);
            let is_last_complete =
                name.extent == Extent::Complete && finished.insert(&name.cluster);
            // Dates and numbers disagree after a wrong clock, or a copy from another directory.
            if is_last || is_last_complete || Some(name) == latest {
                candidates.push(name.clone());
            }
        }
        candidates
    }

    /// Returns the only candidate for the last backup, or says why there is none.
    pub fn last(names: &[Self]) -> Result<Self, String> {
        match &Self::candidates_for_last(names)[..] {
            [] => {
                Err("there is no complete backup at this place: check it, or name a file"
                    .to_owned())
            }
            [only] => Ok(only.clone()),
            several => Err(format!(
                "the backups are of several clusters, their dates are out of order, or the last \
                 one lacks a host: name one. The last ones are:{}",
                String::from_iter(several.iter().map(|name| format!("\n{name}")))
            )),
        }
    }

    pub(super) fn time(&self) -> Option<SystemTime> {
        let part = |range: std::ops::Range<usize>| self.date.get(range);
        let text = format!(
            "{}-{}-{}:{}:{}",
            part(0..4)?,
            part(4..6)?,
            part(6..11)?,
            part(11..13)?,
            part(13..16)?
        );
        humantime::parse_rfc3339(&text).ok()
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, date, cluster, random, extent } = self;
        let (extension, _) =
            EXTENSIONS.iter().find(|(_, known)| known == extent).ok_or(fmt::Error)?;
        write!(f, "{number:08}_{date}_{cluster}_{random}.{extension}")
    }
}

impl Archive {
    /// Sends no request, and creates nothing.
    pub(crate) fn open(place: &str) -> io::Result<Self> {
        if !is_url(place) {
            return Ok(Self::Directory(place.into()));
        }
        #[cfg(feature = "s3")]
        {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let backups = Backups::from_url(place).map_err(io::Error::other)?;
            Ok(Self::Bucket(Box::new(Bucket { backups, runtime })))
        }
        #[cfg(not(feature = "s3"))]
        Err(io::Error::other("this binary was built without the feature `s3` of quorate"))
    }

    /// Returns the backups, oldest first. Other files are ignored.
    pub(crate) fn list(&self) -> io::Result<Vec<BackupName>> {
        let files: Vec<String> = match self {
            Self::Directory(path) if !path.try_exists()? => Vec::new(),
            Self::Directory(path) => {
                let name_of =
                    |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
                fs::read_dir(path)?.map(|entry| entry.map(name_of)).collect::<io::Result<_>>()?
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket) => bucket.list()?.into_iter().map(|stored| stored.name).collect(),
        };
        let mut names = Vec::from_iter(files.iter().filter_map(|file| BackupName::parse(file)));
        names.sort();
        Ok(names)
    }

    /// Returns a file without a name for a new backup, so that a killed host leaves no copy.
    pub(super) fn spool(&self) -> io::Result<File> {
        match self {
            Self::Directory(path) => {
                quorate_wal::data_dir::Place::from(path).create()?;
                tempfile::tempfile_in(path)
            }
            #[cfg(feature = "s3")]
            Self::Bucket(_) => tempfile::tempfile(),
        }
    }

    /// Stores all of `file`. The name appears only once the backup is whole and durable.
    pub(super) fn store(&self, name: &BackupName, mut file: File) -> io::Result<()> {
        file.rewind()?;
        match self {
            Self::Directory(path) => {
                let mut copy = tempfile::Builder::new().suffix(".partial").tempfile_in(path)?;
                io::copy(&mut file, copy.as_file_mut())?;
                copy.as_file().sync_all()?;
                copy.persist(path.join(name.to_string()))?;
                quorate_core::Disk::sync_dir(&quorate_wal::data_dir::Place::from(path).open()?)
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket) => {
                let bytes = file.metadata()?.len();
                let name = name.to_string();
                let upload =
                    bucket.backups.upload(&name, file, bytes, std::future::pending::<()>());
                bucket.runtime.block_on(upload).map(drop).map_err(io::Error::other)
            }
        }
    }

    pub(crate) fn fetch(&self, name: &BackupName) -> io::Result<File> {
        match self {
            Self::Directory(path) => File::open(path.join(name.to_string())),
            #[cfg(feature = "s3")]
            Self::Bucket(bucket) => {
                let stored = bucket
                    .find(std::slice::from_ref(name))?
                    .pop()
                    .ok_or(io::ErrorKind::NotFound)?;
                let mut file = tempfile::tempfile()?;
                let download = bucket.backups.download(&stored, &file);
                bucket.runtime.block_on(download).map_err(io::Error::other)?;
                file.rewind()?;
                Ok(file)
            }
        }
    }

    pub(super) fn delete(&self, names: &[BackupName]) -> io::Result<()> {
        match self {
            Self::Directory(path) => {
                names.iter().try_for_each(|name| fs::remove_file(path.join(name.to_string())))
            }
            #[cfg(feature = "s3")]
            Self::Bucket(bucket) => bucket.find(names)?.iter().try_for_each(|stored| {
                bucket.runtime.block_on(bucket.backups.delete(stored)).map_err(io::Error::other)
            }),
        }
    }
}

#[cfg(feature = "s3")]
impl Bucket {
    fn list(&self) -> io::Result<Vec<StoredBackup>> {
        self.runtime.block_on(self.backups.list()).map_err(io::Error::other)
    }

    fn find(&self, names: &[BackupName]) -> io::Result<Vec<StoredBackup>> {
        let mut stored = self.list()?;
        stored.retain(|it| BackupName::parse(&it.name).is_some_and(|name| names.contains(&name)));
        Ok(stored)
    }
}

/// A mistyped URL counts too, so that its secret does not become the name of a directory.
pub(crate) fn is_url(place: &str) -> bool {
    place.contains("://") || place.trim_start().to_ascii_lowercase().starts_with("s3:")
}

const EXTENSIONS: [(&str, Extent); 3] =
    [("backup", Extent::Complete), ("degraded", Extent::Degraded), ("subset", Extent::Subset)];

/// The end of the year 9999, after which a date has no form.
const LAST_TIME: std::time::Duration = std::time::Duration::from_secs(253_402_300_799);
