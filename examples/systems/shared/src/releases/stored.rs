//! The directories of the releases, in `tests/stored` of each system.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Failure;

/// A directory that a released program has written, and the contents that it has returned.
#[derive(Debug)]
pub struct Stored {
    archive: PathBuf,
    contents: PathBuf,
}

impl Stored {
    /// Names the files of one release in the directory of a `package`.
    #[must_use]
    pub fn new(package: &str, commit: &str) -> Self {
        let directory = Path::new(package).join("tests/stored");
        Self {
            archive: directory.join(format!("{commit}.tar.xz")),
            contents: directory.join(format!("{commit}.txt")),
        }
    }

    /// Names the files of all releases that have systems.
    #[must_use]
    pub fn all(package: &str) -> Vec<Self> {
        RELEASES.iter().map(|commit| Self::new(package, commit)).collect()
    }

    /// Names the files of the clusters that were stopped cleanly. Release 0.1.1 has none.
    #[must_use]
    pub fn all_stopped(package: &str) -> Vec<Self> {
        RELEASES[1..].iter().map(|commit| Self::stopped(package, commit)).collect()
    }

    /// Names the files of the cluster of one release that was stopped cleanly.
    #[must_use]
    pub fn stopped(package: &str, commit: &str) -> Self {
        Self::new(package, &format!("{commit}-stopped"))
    }

    /// Returns whether the release was recorded.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.contents.exists()
    }

    /// Writes the files, from the `directory` of a program that has ended.
    ///
    /// # Errors
    ///
    /// If GNU `tar` or `xz` is missing, or a file cannot be written.
    pub fn pack(&self, directory: &Path, contents: &str) -> Result<(), Failure> {
        fs::create_dir_all(self.archive.parent().ok_or("the archive has no directory")?)?;

        let mut tar = Command::new("tar");
        tar.current_dir(directory).args(["--owner=0", "--group=0", "--numeric-owner"]);
        // A spare segment has only old bytes, and a start removes it.
        tar.args(["--sort=name", "--exclude=*-spare.wal.tmp", "-cJf"]).arg(&self.archive);
        // The output of the nodes has paths of this machine.
        tar.args(["--exclude=n?.log", "."]);
        succeed(&mut tar)?;
        Ok(fs::write(&self.contents, contents)?)
    }

    /// Makes `directory` a copy of the stored one.
    ///
    /// # Errors
    ///
    /// If the archive, `tar` or `xz` is missing.
    pub fn unpack(&self, directory: &Path) -> Result<(), Failure> {
        fs::create_dir_all(directory)?;
        succeed(Command::new("tar").current_dir(directory).arg("-xJf").arg(&self.archive))
    }

    /// Returns the contents that the released program has returned.
    ///
    /// # Errors
    ///
    /// If their file is missing.
    pub fn contents(&self) -> Result<String, Failure> {
        let path = &self.contents;
        Ok(fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?)
    }
}

fn succeed(tar: &mut Command) -> Result<(), Failure> {
    let output = tar.output().map_err(|error| format!("tar cannot be started: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into())
}

const RELEASES: [&str; 2] = ["abd94c10", "d9b9b5a3"];
