//! Two logs on one simulated disk.

use std::io;

use quorate_core::Disk;

/// The files of a disk whose names begin with `prefix`.
pub(super) struct Subdirectory {
    pub(super) disk: quorate_sim::Disk,
    pub(super) prefix: &'static str,
}

impl Subdirectory {
    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl Disk for Subdirectory {
    type File = quorate_sim::DiskFile;
    type Lock = quorate_sim::DiskLock;

    fn create_new(&self, name: &str) -> io::Result<Self::File> {
        self.disk.create_new(&self.path(name))
    }

    fn open(&self, name: &str) -> io::Result<Self::File> {
        self.disk.open(&self.path(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(&self.path(from), &self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(&self.path(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.disk.list()?;
        Ok(names.iter().filter_map(|it| it.strip_prefix(self.prefix)).map(str::to_owned).collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn lock(&self, name: &str) -> io::Result<Self::Lock> {
        self.disk.lock(&self.path(name))
    }
}
