//! The memory that one connection may hold. A client that does not read delays only itself.

use std::sync::Arc;

use bytes::Bytes;
use quorate::coordination::Store;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use crate::errors::{Result, STOPPED, TIMED_OUT, TOO_MANY_REQUESTS};
use crate::member::{Consistency, Member};

/// The connection of a call.
pub(crate) type Caller = Arc<Connection>;

pub(crate) struct Connection {
    pub(crate) member: Arc<Member>,
    /// A permit for each byte of open requests and of watches.
    incoming: Arc<Semaphore>,
    /// A permit for each byte of long answers that the socket has not taken.
    outgoing: Arc<Semaphore>,
    /// A permit for each byte of the answers that wait for `outgoing`.
    waiting: Semaphore,
    /// Held during a long read, so that the next one sees its answer in `outgoing`.
    scan_turn: Mutex<()>,
}

/// An encoded answer, which counts until the socket has taken it.
struct Unsent {
    bytes: Vec<u8>,
    _room: OwnedSemaphorePermit,
}

impl Connection {
    pub(super) fn new(member: Arc<Member>) -> Caller {
        Arc::new(Self {
            member,
            incoming: Arc::new(Semaphore::new(INCOMING_BYTES_MAX)),
            outgoing: Arc::new(Semaphore::new(OUTGOING_BYTES_MAX as usize)),
            waiting: Semaphore::new(WAITING_BYTES_MAX),
            scan_turn: Mutex::default(),
        })
    }

    /// Counts `bytes` of the client until the permit is dropped. Waiting instead of refusing could
    /// deadlock requests that have arrived in part.
    pub(crate) fn hold(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.incoming).try_acquire_many_owned(bytes);
        permit.map_err(|_| TOO_MANY_REQUESTS.into())
    }

    /// Like [`Member::scan`], for a long answer. Waits until the client has read earlier ones.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        consistency: Consistency,
        scan: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // The wait for a leader must not hold up the other scans.
        if matches!(consistency, Consistency::Linearizable) {
            self.member.read(consistency, |_| ()).await?;
        }
        let _turn = self.scan_turn.lock().await;
        drop(self.outgoing.acquire().await);
        self.member.scan(Consistency::Serializable, scan).await
    }

    /// Runs `encode` for an answer of about `bytes`, once the client has read enough earlier ones.
    pub(super) async fn encode(
        &self,
        bytes: usize,
        encode: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Result<Bytes> {
        if bytes <= SHORT_BYTES {
            return Ok(encode().into());
        }
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(OUTGOING_BYTES_MAX / 2);
        // The answer may be that of a write, so the error leaves the outcome open.
        let _place = self.waiting.try_acquire_many(permits).map_err(|_| TIMED_OUT)?;
        let room = Arc::clone(&self.outgoing).acquire_many_owned(permits).await;
        let _room = room.map_err(|_| STOPPED)?;
        let encode = move || Bytes::from_owner(Unsent { bytes: encode(), _room });
        if bytes <= INLINE_BYTES {
            return Ok(encode());
        }
        self.member.offload(encode).await
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

const INCOMING_BYTES_MAX: usize = 256 << 20;

/// An answer counts as at most half of this, so one stalled stream does not block the others.
const OUTGOING_BYTES_MAX: u32 = 64 << 20;

/// Waiting answers share their values with the store, so most of these bytes need no memory.
const WAITING_BYTES_MAX: usize = 512 << 20;

/// Shorter answers never wait. The number of streams limits their memory.
pub(super) const SHORT_BYTES: usize = 16 << 10;

/// Longer answers are encoded on another thread.
const INLINE_BYTES: usize = 2 << 20;
