//! The files that keep a directory with its system.
//!
//! | file | content |
//! |---|---|
//! | `SYSTEM` | the owner: `node 2 of mini-etcd`, or `3 nodes of mini-etcd` with `n1` to `n3` |
//! | `PEERS` | for several nodes, the address of each one for its peers |
//! | `_host/` | in the directory of each node, the files of its host |
//! | `USED_FLAG` | in the directory of a node, a flag for one start that the last start has had |

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use quorate::NodeId;
use quorate_wal::data_dir::{Contents, DataDir};
use quorate_wal::disk::DirectoryLock;

use crate::site::HOST;
use crate::{Failure, parse_id};

/// Marks `directory` as that of `owner`, and returns its lock.
///
/// # Errors
///
/// If the directory has other data, or is in use.
pub fn claim(directory: &Path, owner: &str) -> Result<DirectoryLock, Failure> {
    let name = directory.display();
    let found = read_or_create(directory, "SYSTEM", || {
        // The rebuild of a state on disk moves `SYSTEM` away, but not the directory of the host.
        if let Some(former) = owner_of_host(directory) {
            return Ok(format!("{former}\n"));
        }
        if has_foreign_data(directory)? {
            return Err(io::Error::other(
                "it has data of another program: pass an empty directory",
            ));
        }
        Ok(format!("{owner}\n"))
    })?;
    let found = found.trim();
    if found != owner {
        return Err(format!("{name} has the data of {found}, but this process runs {owner}").into());
    }

    let lock = DataDir::create(directory)?.lock("SYSTEM").map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => format!("cannot lock {name}: if a node runs there, stop it first"),
        _ => format!("cannot lock {name}: {error}"),
    })?;
    Ok(lock)
}

/// Returns the id of the single node that owns `directory`, if there is one.
#[must_use]
pub fn stored_id(directory: &Path) -> Option<NodeId> {
    let owner = fs::read_to_string(directory.join("SYSTEM")).ok()?;
    let (id, _system) =
        owner.trim_start_matches('\u{feff}').strip_prefix("node ")?.split_once(' ')?;
    parse_id(id).ok()
}

/// Returns the addresses of `count` nodes for their peers. Logs may contain them, so they stay.
pub(crate) fn lasting_peers(directory: &Path, count: usize) -> Result<Vec<String>, Failure> {
    let text = read_or_create(directory, "PEERS", || {
        // Outgoing connections take higher ports.
        let ports = (20_000..32_000).skip(std::process::id() as usize % 1000 * 10);
        let free = ports.filter(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok());
        Ok(free.take(count).map(|port| format!("127.0.0.1:{port}\n")).collect())
    })?;
    let peers: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    if peers.len() != count {
        return Err(format!("{}/PEERS needs {count} addresses", directory.display()).into());
    }
    Ok(peers)
}

/// Returns the text of the file `name`. A missing file is first created durably with `content`.
///
/// # Errors
///
/// If the file can be neither read nor created.
pub fn read_or_create(
    directory: &Path,
    name: &str,
    content: impl FnOnce() -> io::Result<String>,
) -> Result<String, Failure> {
    let path = directory.join(name);
    let create = || {
        DataDir::create(directory)?;
        let text = content()?;

        // `DataDir::replace` would let two processes that start together lock different files.
        let mut file = tempfile::NamedTempFile::new_in(directory)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(&path)?;
        File::open(directory)?.sync_all()?;
        Ok(text)
    };
    let text = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => create(),
        result => result,
    };
    let text = text.map_err(|error| format!("cannot use {}: {error}", directory.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the owner of the host in `directory`, in the words of `SYSTEM`.
fn owner_of_host(directory: &Path) -> Option<String> {
    let owner = DataDir::find(&directory.join(HOST)).ok()??.owner().ok()??;
    let (node, system) = owner.split_once(" host ")?;
    let node: NodeId = node.parse().ok()?;
    Some(format!("node {:x} of {system}", node.0))
}

/// Returns whether `directory` has a log or a folder. Other files, such as certificates, may stay.
fn has_foreign_data(directory: &Path) -> io::Result<bool> {
    let files = DataDir::create(directory)?;
    if files.owner()?.is_some() || files.contents()? != Contents::NoLog {
        return Ok(true);
    }

    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_of_volume = name == "lost+found" || name.starts_with('.');
        if entry.path().is_dir() && !is_of_volume {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use rustix::fs::{FlockOperation, flock};

    use super::*;

    #[test]
    fn the_lock_of_0_1_1_keeps_a_node_out() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        drop(claim(path, "the shop").unwrap());

        let released = File::open(path.join("SYSTEM")).unwrap();
        flock(&released, FlockOperation::NonBlockingLockExclusive).unwrap();
        assert!(claim(path, "the shop").unwrap_err().to_string().contains("stop it first"));
    }

    #[tokio::test]
    async fn a_directory_that_has_only_its_host_keeps_its_owner() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let node = NodeId(0x1a);
        let mut config = quorate::Config::new(node, path.join(HOST), [(node, "127.0.0.1:0")]);
        config.cluster = "mini-sql".to_owned();
        quorate::Host::start(config).await.unwrap().stop().await;

        let refusal = claim(path, "node 1 of mini-etcd").unwrap_err().to_string();
        assert!(refusal.contains("has the data of node 1a of mini-sql"), "{refusal}");
        claim(path, "node 1a of mini-sql").unwrap();
    }

    #[test]
    fn the_files_keep_their_format() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        // The second call reads the files of the first one.
        let peers = [(); 2].map(|()| {
            claim(path, "2 nodes of mini-etcd").unwrap();
            lasting_peers(path, 2).unwrap()
        });
        assert_eq!(peers[0], peers[1]);
        assert_eq!(fs::read_to_string(path.join("SYSTEM")).unwrap(), "2 nodes of mini-etcd\n");
        assert_eq!(fs::read_to_string(path.join("PEERS")).unwrap(), peers[0].join("\n") + "\n");

        fs::write(path.join("PEERS"), "127.0.0.1:1\n127.0.0.1:2\n").unwrap();
        assert_eq!(lasting_peers(path, 2).unwrap(), ["127.0.0.1:1", "127.0.0.1:2"]);
    }
}
