//! The limit for the requests and responses that all connections of a node hold.
//!
//! No connection waits for room, because stalled clients could then delay all others. Above the
//! limit, the connections with the oldest buffers are closed.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::Notify;

/// The requests and responses in memory. Above 256 MiB, the oldest ones lose their connections.
#[derive(Debug, Default)]
pub struct Buffers {
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    /// Oldest first.
    buffers: BTreeMap<u64, Buffer>,
    last_id: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Buffer {
    bytes: usize,
    eviction: Arc<Notify>,
}

/// Counts a buffer until it is dropped.
#[derive(Debug)]
pub struct Charge<'a> {
    buffers: &'a Buffers,
    id: Option<u64>,
}

impl Buffers {
    /// Counts `bytes` for the connection that ends when `eviction` fires.
    pub fn charge(&self, bytes: usize, eviction: &Arc<Notify>) -> Charge<'_> {
        if bytes <= UNCOUNTED_BYTES_MAX {
            return Charge { buffers: self, id: None };
        }
        let mut table = self.table.lock();
        while table.bytes + bytes > BYTES_MAX {
            let Some((_, oldest)) = table.buffers.pop_first() else { break };
            table.bytes -= oldest.bytes;
            oldest.eviction.notify_one();
        }
        table.bytes += bytes;
        table.last_id += 1;
        let id = table.last_id;
        table.buffers.insert(id, Buffer { bytes, eviction: Arc::clone(eviction) });
        Charge { buffers: self, id: Some(id) }
    }

    /// Reads `length` bytes in growing steps, so that a mere length reserves little memory.
    ///
    /// # Errors
    ///
    /// If `input` fails or ends.
    pub async fn read(
        &self,
        input: &mut (impl AsyncRead + Unpin),
        length: usize,
        eviction: &Arc<Notify>,
    ) -> io::Result<(Bytes, Charge<'_>)> {
        let mut frame = Vec::new();
        let mut end = length.min(UNCOUNTED_BYTES_MAX);
        loop {
            let charge = self.charge(end, eviction);
            let missing = end - frame.len();
            frame.reserve_exact(missing);
            let mut room = (&mut frame).limit(missing);
            while room.has_remaining_mut() {
                if input.read_buf(&mut room).await? == 0 {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
            }
            if end == length {
                return Ok((frame.into(), charge));
            }
            end = length.min(SECOND_READ_BYTES.max(end * 4));
        }
    }

    /// Returns the size of all counted buffers.
    pub fn bytes(&self) -> usize {
        self.table.lock().bytes
    }

    /// Returns whether responses should be short, so that slow consumers need not be closed.
    pub fn is_scarce(&self) -> bool {
        self.bytes() > BYTES_MAX / 4
    }
}

impl Drop for Charge<'_> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let mut table = self.buffers.table.lock();
        if let Some(buffer) = table.buffers.remove(&id) {
            table.bytes -= buffer.bytes;
        }
    }
}

const BYTES_MAX: usize = 256 << 20;

/// Long polls are old and small. Closing them would free nothing.
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;

/// Enough for a frame with a value of 1 MiB, which is then never moved.
const SECOND_READ_BYTES: usize = 2 << 20;
