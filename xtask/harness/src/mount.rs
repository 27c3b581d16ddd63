//! Small disks, which a test can fill.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A file system in memory. It is unmounted when this value is dropped.
#[derive(Debug)]
pub struct Mount(PathBuf);

impl Mount {
    /// Mounts it on the directory `path`. Returns `None` without the permission to do so.
    #[must_use]
    pub fn new(path: &Path, mebibytes: u32) -> Option<Self> {
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"]).arg(path);
        let is_mounted = command.stderr(Stdio::null()).status().is_ok_and(|it| it.success());
        is_mounted.then(|| Self(path.to_owned()))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // A node may still have open files there.
        _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
