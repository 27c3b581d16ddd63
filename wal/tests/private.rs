//! The modes of files and directories.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use quorate_wal::{Config, Index, SnapshotConfig, Snapshots, Wal};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the file is ours");
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("it exists");
    entries.map(|entry| entry.expect("it is readable").path()).collect()
}

/// Leaves a closed log and a snapshot in `directory`.
fn write(directory: &Path, snapshot: u64) {
    let (log, _) = Wal::open(directory, Config::default()).expect("the log is intact");
    log.append("secret").expect("there is room").wait().expect("there is room");
    let snapshots = Snapshots::open(directory, &log, SnapshotConfig::default()).expect("they open");
    let writer = snapshots.create(Index(snapshot), b"secret").expect("there is room");
    writer.finish().expect("there is room");
    log.close().expect("there is room");
}

#[test]
fn new_directories_and_files_are_private() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("parent/log");
    write(&directory, 1);

    assert_eq!([mode(&root.path().join("parent")), mode(&directory)], [0o700; 2]);
    assert!(files(&directory).len() >= 4);
    for file in files(&directory) {
        assert_eq!(mode(&file), 0o600, "{file:?}");
    }
}

#[test]
fn earlier_files_are_tightened_but_not_those_of_the_operator() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path();
    write(directory, 1);
    fs::create_dir_all(directory.join("set-aside-1/part")).unwrap();
    fs::create_dir(directory.join("damaged-goods")).unwrap();
    let mut own = files(directory);
    // No release has made the empty file `NEWEST-1` with another mode.
    own.retain(|path| path.is_file() && !path.ends_with("NEWEST-1"));
    let rare = ["set-aside-1/part/a", "set-aside-2.txt", "NODE.new", "cut-1-to-2.entries"];
    own.extend(rare.map(|name| directory.join(name)));
    let foreign = ["ca.pem", "notes.wal", "damaged-goods/a"].map(|name| directory.join(name));
    for file in own.iter().chain(&foreign) {
        fs::File::options().create(true).append(true).open(file).unwrap();
        set_mode(file, 0o644);
    }
    set_mode(directory, 0o755);
    // The mode of this one cannot be changed.
    symlink("missing", directory.join("SKIP")).unwrap();

    write(directory, 2);
    for file in own {
        assert_eq!(mode(&file), 0o600, "{file:?}");
    }
    assert_eq!(foreign.map(|file| mode(&file)), [0o644; 3]);
    assert_eq!(mode(directory), 0o755);
}
