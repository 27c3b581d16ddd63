//! Keeps stored data from the other users of a machine.
//!
//! Files and directories are private from their creation, so no other user can ever open them.
//! Existing directories keep their mode, because the operator may have made them. Systems other
//! than Unix have no modes, and a file there inherits the rules of its directory.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::path::Path;

use crate::data_dir::{HOST_OWNER, PART};
use crate::format::name::Name;
use crate::format::snapshot::index_of;
use crate::newest;

/// Creates `path` and its missing parents with the mode 700.
pub(super) fn create_directories(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Returns options for reading and writing, which give a new file the mode 600.
pub(super) fn file_options() -> OpenOptions {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.read(true).write(true);
    options
}

/// Removes the permissions of group and others from the data files in `directory`. Files of the
/// operator, such as settings and certificates, keep their mode.
///
/// Failures are ignored: a file may have another owner, or its file system may have no modes, and
/// neither must stop a start.
pub(super) fn tighten_files(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_directory && is_retired_directory(&name) {
            tighten_tree(&entry.path());
        } else if is_data_file(&name) {
            tighten(&entry.path());
        }
    }
}

fn tighten_tree(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries.flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => tighten_tree(&entry.path()),
            Ok(kind) if kind.is_file() => tighten(&entry.path()),
            // A link may lead to a file of the operator.
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(unix)]
fn tighten(path: &Path) {
    use std::os::unix::fs::PermissionsExt as _;

    // This follows links, because an operator may have moved a data file.
    let Ok(metadata) = fs::metadata(path) else { return };
    let mode = metadata.permissions().mode();
    if metadata.is_file() && mode & 0o077 != 0 {
        _ = fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o700));
    }
}

#[cfg(not(unix))]
const fn tighten(_: &Path) {}

/// Returns whether `name` holds data that were set aside, and that no start opens again.
fn is_retired_directory(name: &str) -> bool {
    let stem = name.trim_end_matches(|it: char| it.is_ascii_digit());
    matches!(stem, "set-aside-" | "set-aside-roles-" | "damaged-")
}

fn is_data_file(name: &str) -> bool {
    let final_name =
        name.strip_suffix(".tmp").or_else(|| name.strip_suffix(".new")).unwrap_or(name);
    let is_cut_tail = name.starts_with(|it: char| it.is_ascii_digit()) && name.ends_with(".cut");
    let is_cut_entries = name.starts_with("cut-") && name.ends_with(".entries");
    let is_export = name.starts_with("set-aside-") && name.ends_with(".txt");
    Name::parse(name).is_some()
        || Name::is_temporary(name)
        || index_of(final_name).is_some()
        || newest::parse(name).is_some()
        || is_cut_tail
        || is_cut_entries
        || is_export
        || NAMED_FILES.contains(&name)
        || NAMED_FILES.contains(&final_name)
}

/// The files that releases before 0.2 created with the default mode. Later files are private from
/// the start, and need no entry.
const NAMED_FILES: &[&str] = &[
    // The log and its snapshots.
    "LOCK",
    "MARK",
    "DOUBT",
    "SNAPSHOTS",
    "HISTORY",
    "RESERVE",
    // Nodes.
    "NODE",
    "NODE.lock",
    "DIRECTORIES",
    "REPLACED",
    "YIELDED",
    "RESTORING",
    "RESTORED",
    "RECOVERING",
    "APPLIED",
    "SKIP",
    "REJOIN",
    "SHARDS",
    "STORE",
    "SPOOL",
    "state.db",
    "state.new",
    // Hosts and their parts.
    HOST_OWNER,
    PART,
    "host.catalog",
    "host.lock",
    "host.recover",
    "PEERS",
    "REGROW",
    "REJECTED",
    "RESTORE.logs",
    "RESTORE.state",
    "RESTORE.new",
    "MEMBERS",
    "COMMIT",
    "cut.tmp",
    // Files that the servers in `systems` write through `DataDir`.
    "ADDING_PEERS",
    "CLUSTER",
    "METADATA",
    "UNCONFIRMED",
    "lost-writes.txt",
];
