//! Streams a backup of the node, for `etcdctl snapshot save`.

pub(crate) mod file;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt as _};
use quorate::BackupError;
use ring::digest::{Context, SHA256};
use tokio::sync::mpsc;
use tonic::Status;

use crate::errors::{Result, TIMED_OUT, TOO_MANY_REQUESTS};
use crate::member::Member;
use crate::proto::{Empty, SnapshotResponse};
use crate::wire::connection::Caller;
use crate::wire::method::Messages;

type Sender = mpsc::Sender<Result<SnapshotResponse>>;

pub(crate) fn snapshot(
    caller: Caller,
    mut requests: Messages<Empty>,
) -> impl Stream<Item = Result<SnapshotResponse>> {
    // A task can free the backup of a client that has stopped reading.
    let (sender, mut receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        requests.next().await;
        if let Err(status) = send_all(&caller.member, &sender).await {
            _ = sender.send(Err(status)).await;
        }
    });
    stream::poll_fn(move |context| receiver.poll_recv(context))
}

async fn send_all(member: &Member, sender: &Sender) -> Result<()> {
    let _place =
        Arc::clone(&member.snapshots).try_acquire_owned().map_err(|_| TOO_MANY_REQUESTS)?;
    member.admit()?;
    // After `UNAVAILABLE`, `etcdctl` would repeat the call for minutes without a word.
    let failed = |error: BackupError| Status::failed_precondition(format!("mini-etcd: {error}"));
    let mut backup = member.node().backup().await.map_err(failed)?;
    let padding = file::padding(backup.info().bytes);
    let mut remaining_bytes = backup.info().bytes + padding.len() as u64;
    let mut digest = Context::new(&SHA256);
    while let Some(piece) = backup.next_piece().await.map_err(failed)? {
        for blob in piece.chunks(BLOB_BYTES) {
            digest.update(blob);
            remaining_bytes -= blob.len() as u64;
            send(sender, blob, remaining_bytes).await?;
        }
    }
    digest.update(&padding);
    send(sender, &padding, 0).await?;
    send(sender, digest.finish().as_ref(), 0).await
}

async fn send(sender: &Sender, blob: &[u8], remaining_bytes: u64) -> Result<()> {
    let response =
        SnapshotResponse { header: None, remaining_bytes, blob: Bytes::copy_from_slice(blob) };
    sender.send_timeout(Ok(response), STALL_MAX).await.map_err(|_| TIMED_OUT.into())
}

const BLOB_BYTES: usize = 64 << 10;

const STALL_MAX: Duration = Duration::from_secs(60);
