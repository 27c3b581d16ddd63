//! Pauses the acknowledgements of a core, for a backup that is consistent across its nodes.
//!
//! Each node takes its image during a pause, and resumes only after all nodes have paused. At that
//! moment, no core has been told of a record beyond its image. The images are therefore what a
//! simultaneous power failure could leave, and each protocol recovers from that.

use std::io;
use std::sync::Arc;

use futures::stream::{self, StreamExt as _};
use quorate_wal::Wal;
use quorate_wal::data_dir::{DataDir, Image, OldRecords, Place};
use tokio::sync::RwLock;

use crate::host::{Capture, PIECE_BYTES};
use crate::{Environment, pins};

pub(crate) struct Barrier {
    /// Syncs and compactions read, and a pause writes. Messages and reads continue meanwhile.
    pub(crate) gate: Arc<RwLock<()>>,
    place: Place,
    logs: Vec<Wal>,
}

impl Barrier {
    pub(crate) fn new(place: Place, logs: Vec<Wal>) -> Arc<Self> {
        Arc::new(Self { gate: Arc::default(), place, logs })
    }

    pub(crate) async fn capture(self: Arc<Self>, environment: &Environment) -> io::Result<Capture> {
        // The restored directory would have forgotten these findings.
        if let Some(rollback) = environment.rollback() {
            return Err(io::Error::other(rollback));
        }
        if let Some(peer) = environment.rejected_by() {
            return Err(io::Error::other(format!("{peer} rejects its directory")));
        }

        let pause = Arc::clone(&self.gate).write_owned().await;
        let runtime = environment.runtime().clone();
        let image = runtime.blocking(move || self.image()).await??;

        let pieces = stream::try_unfold(image, move |mut image| {
            let runtime = runtime.clone();
            let read = move || image.next_piece(PIECE_BYTES).map(|piece| (piece, image));
            async move {
                let read = runtime.blocking(read).await.and_then(|read| read);
                let (piece, image) = read.map_err(|error| error.to_string())?;
                Ok((!piece.is_empty()).then_some((piece, image)))
            }
        });
        Ok(Capture { pieces: pieces.boxed(), pause: Some(Box::new(pause)) })
    }

    /// Blocks.
    fn image(&self) -> io::Result<Image> {
        let directory = DataDir::new(self.place.open()?);
        let mut image = Image::new(&directory, &[pins::FILE])?;
        for log in &self.logs {
            let below =
                log.disk().path().strip_prefix(directory.path()).map_err(io::Error::other)?;
            let subdirectory = below.to_string_lossy();

            // The entries of a `Replica` are there. Its user drops them, and cannot wait.
            let old_records =
                if subdirectory == "log" { OldRecords::Follow } else { OldRecords::Hold };
            image.add(&subdirectory, log, old_records)?;
        }
        Ok(image)
    }
}
