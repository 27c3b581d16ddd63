//! Moves the partitions that only an old copy of a directory had into a file for the operator.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_replication::quorate_wal::data_dir::DataDir;
use tokio::task::spawn_blocking;

use super::Replica;

impl Replica {
    /// After a failure, the store keeps the partitions, and a later call tries again.
    pub(super) async fn export_set_aside(&self) {
        if self.status().set_aside == 0 {
            return;
        }
        let listed = self.inspect(|store| store.set_aside().collect::<Vec<_>>()).await;
        let partitions = listed.unwrap_or_default();
        let count = partitions.len();
        if count == 0 {
            return;
        }

        let directory = self.log.path.clone();
        let copy = partitions.clone();
        let Ok(Ok(file)) = spawn_blocking(move || write(&directory, &copy)).await else { return };
        tracing::warn!(
            "{} has {count} partitions of the old copy that no other replica has: they were \
             deleted since, or never replicated",
            file.display()
        );

        _ = self.handle.with(move |store, _, _| {
            // A further repair may have set more aside meanwhile.
            if store.set_aside().eq(partitions) {
                store.discard_set_aside();
            }
        });
    }
}

/// Writes a line for each value: the key, a tab and the cells, as stored and with escapes.
fn write(directory: &Path, partitions: &[(Bytes, Vec<Bytes>)]) -> io::Result<PathBuf> {
    let mut text = String::new();
    for (key, values) in partitions {
        for value in values {
            text += &format!("{}\t{}\n", key.escape_ascii(), value.escape_ascii());
        }
    }

    let mut names = (1..).map(|number: u64| format!("set-aside-{number}.txt"));
    let name = names.find(|name| !directory.join(name).exists()).unwrap_or_default();
    let files = DataDir::find(directory)?.ok_or(io::ErrorKind::NotFound)?;
    files.replace(&name, text.as_bytes())?;
    Ok(directory.join(name))
}
