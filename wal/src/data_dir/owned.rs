//! Keeps a program that opens a log by its path away from the data of a node.

use std::io;
use std::path::Path;

use super::{Contents, DataDir, HOST_OWNER, OWNER, OWNER_LOCK};

/// Returns `path` or its parent, if a log at `path` would belong to the node that owns it.
pub(crate) fn find_owned(path: &Path) -> io::Result<Option<&Path>> {
    if path.join(HOST_OWNER).is_file() {
        return Ok(Some(path));
    }

    // A node keeps its log beside its owner file, or else in subdirectories.
    let Some(owned) = path.ancestors().take(2).find(|it| it.join(OWNER).is_file()) else {
        return Ok(None);
    };
    let Some(files) = DataDir::find(owned)? else { return Ok(None) };
    if owned != path && files.contents()? == Contents::Log {
        return Ok(None);
    }

    // A hosted core takes this lock, and then lets the user's code open its storage. If the core
    // runs in another process, the lock of the log refuses the caller.
    let is_held = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
    let is_starting =
        owned.join(OWNER_LOCK).is_file() && files.lock(OWNER_LOCK).is_err_and(is_held);
    Ok((!is_starting).then_some(owned))
}

/// Returns whether `files` include an owner file.
pub(crate) fn has_owner(files: &[String]) -> bool {
    files.iter().any(|file| file == OWNER)
}
