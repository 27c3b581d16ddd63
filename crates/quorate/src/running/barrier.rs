//! Pauses the syncs of a core, so that a backup is consistent across all its nodes.
//!
//! Each node pauses, takes an *image* (a point-in-time copy of its logs), and resumes only after
//! all nodes have paused. While all are paused, no core has been told that a record beyond its
//! image is durable. Together, the images therefore look like the disks after a simultaneous power
//! failure, from which every protocol can recover.

use std::io;
use std::sync::Arc;

use futures::stream::{self, StreamExt as _};
use quorate_wal::Wal;
use quorate_wal::data_dir::{DataDir, Image, OldRecords, Place};
use tokio::sync::RwLock;

use crate::running::{Environment, pins};
use crate::server::{CHUNK_BYTES, Capture};

/// The logs of one node, and the lock that pauses their syncs.
pub(crate) struct Barrier {
    /// Syncs and compactions take the read lock, and a backup takes the write lock. The core keeps
    /// handling messages and reads during the pause.
    pub(crate) gate: Arc<RwLock<()>>,
    place: Place,
    logs: Vec<Wal>,
}

impl Barrier {
    pub(crate) fn new(place: Place, logs: Vec<Wal>) -> Arc<Self> {
        Arc::new(Self { gate: Arc::default(), place, logs })
    }

    /// Pauses the node and takes an image. The node resumes when `Capture::pause` is dropped.
    pub(crate) async fn capture(self: Arc<Self>, environment: &Environment) -> io::Result<Capture> {
        if self.logs.is_empty() {
            return Err(io::Error::other(
                "it has a storage of its own, which the host cannot read",
            ));
        }

        // An image does not record that its directory was rolled back or rejected. A node that is
        // restored from it would trust the stale data.
        if let Some(rollback) = environment.rollback() {
            return Err(io::Error::other(rollback));
        }
        if let Some(peer) = environment.rejected_by() {
            return Err(io::Error::other(format!("{peer} rejects its directory")));
        }

        let pause = Arc::clone(&self.gate).write_owned().await;
        let runtime = environment.runtime().clone();
        let image = runtime.blocking(move || self.image()).await??;

        // Read the image lazily, on a blocking thread. An empty chunk marks its end.
        let chunks = stream::try_unfold(image, move |mut image| {
            let runtime = runtime.clone();
            let read = move || image.next_piece(CHUNK_BYTES).map(|chunk| (chunk, image));
            async move {
                let read = runtime.blocking(read).await.and_then(|read| read);
                let (chunk, image) = read.map_err(|error| error.to_string())?;
                Ok((!chunk.is_empty()).then_some((chunk, image)))
            }
        });
        Ok(Capture { pieces: chunks.boxed(), pause: Some(Box::new(pause)) })
    }

    /// Takes an image of all logs and of the file `PEERS`. Blocks on disk I/O.
    fn image(&self) -> io::Result<Image> {
        let directory = DataDir::new(self.place.open()?);
        let mut image = Image::new(&directory, &[pins::FILE])?;
        for log in &self.logs {
            let relative =
                log.disk().path().strip_prefix(directory.path()).map_err(io::Error::other)?;
            let subdirectory = relative.to_string_lossy();

            // A `Replica` keeps its entries in `log`. Its user decides when to drop them, and the
            // backup must not delay that. All other logs keep their records until they are read.
            let old_records =
                if subdirectory == "log" { OldRecords::Follow } else { OldRecords::Hold };
            image.add(&subdirectory, log, old_records)?;
        }
        Ok(image)
    }
}
