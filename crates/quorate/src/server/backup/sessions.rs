//! Serves a backup, or the capture of one part, as a series of numbered chunks.
//!
//! RPC has no streaming, so the caller opens a *session* and fetches one chunk per call. The caller
//! may crash at any time. Sessions therefore expire: quickly while they pause the writes of a part,
//! and otherwise after a longer idle time.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::select;
use futures::stream::{BoxStream, Fuse};
use parking_lot::Mutex;
use quorate_core::{Bytes, Instant, Runtime as _, Timer as _};
use quorate_transport::any_runtime::AnyRuntime;

use super::{CHUNK_BYTES, Capture};
use crate::server::Shared;

/// The open sessions, by their random ids.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<u64, Session>>);

struct Session {
    /// Keeps the part's writes paused until it is dropped.
    pause: Option<Box<dyn Send>>,
    used_at: Instant,
    reader: Arc<futures::lock::Mutex<Reader>>,
}

struct Reader {
    chunks: Fuse<BoxStream<'static, Result<Bytes, String>>>,
    /// The remainder of a chunk that exceeded `CHUNK_BYTES`.
    unsent: Bytes,
    next_number: u64,
    /// The previous answer, in case the caller retries after losing its connection.
    last: Result<Bytes, String>,
}

impl Shared {
    /// Opens a session for `capture`, and returns its id. The session lasts until it is closed, it
    /// expires, or `ended` completes.
    pub(crate) fn open_session(
        self: &Arc<Self>,
        capture: Capture,
        ended: impl Future<Output = ()> + Send + 'static,
    ) -> u64 {
        let runtime = &self.context.runtime;
        let Capture { pieces, pause } = capture;
        let reader = Reader {
            chunks: pieces.fuse(),
            unsent: Bytes::new(),
            next_number: 0,
            last: Ok(Bytes::new()),
        };
        let session = Session { pause, used_at: runtime.now(), reader: Arc::new(reader.into()) };

        // If there are too many sessions, evict the least recently used one.
        let id = runtime.random();
        let mut sessions = self.sessions.0.lock();
        let least_recent =
            sessions.iter().min_by_key(|(_, session)| session.used_at).map(|(id, _)| *id);
        sessions.insert(id, session);
        let is_full = sessions.len() > SESSIONS_MAX;
        drop(sessions);
        if is_full && let Some(least_recent) = least_recent {
            self.sessions.close(least_recent);
        }

        // Watch for the expiry, without keeping the host alive.
        let host = Arc::downgrade(self);
        let timer = runtime.clone();
        runtime.spawn(async move {
            let expiry = async {
                timer.sleep(PAUSE_MAX).await;
                while host.upgrade().is_some_and(|host| host.sessions.stays_open(id, timer.now())) {
                    timer.sleep(PAUSE_MAX).await;
                }
            };
            select(pin!(expiry), pin!(ended)).await;
            if let Some(host) = host.upgrade() {
                host.sessions.close(id);
            }
        });
        id
    }
}

impl Sessions {
    /// Ends the pause of a session, and resets its idle timer. Fails if the session has expired.
    pub(crate) fn resume(&self, id: u64, now: Instant) -> Result<(), String> {
        let mut sessions = self.0.lock();
        let session = sessions.get_mut(&id).ok_or(EXPIRED)?;
        session.used_at = now;
        session.pause = None;
        Ok(())
    }

    /// Returns chunk number `wanted`, which must be the next chunk or a retry of the previous one.
    /// An empty chunk marks the end.
    pub(crate) async fn chunk(
        &self,
        id: u64,
        wanted: u64,
        runtime: &AnyRuntime,
    ) -> Result<Bytes, String> {
        let shared = Arc::clone(&self.0.lock().get(&id).ok_or(EXPIRED)?.reader);
        let mut reader = shared.lock().await;

        // Never read past an error: the end of the stream would look like a complete backup.
        if wanted == reader.next_number && reader.last.is_ok() {
            reader.last = reader.next_chunk().await;
            reader.next_number += 1;
        }

        self.resume(id, runtime.now())?;
        if wanted.checked_add(1) != Some(reader.next_number) {
            return Err("the chunks were requested out of order".to_owned());
        }
        reader.last.clone()
    }

    pub(crate) fn close(&self, id: u64) {
        // Drop the session outside the lock, because dropping it may close other sessions.
        let session = self.0.lock().remove(&id);
        drop(session);
    }

    pub(crate) fn close_all(&self) {
        let sessions = std::mem::take(&mut *self.0.lock());
        drop(sessions);
    }

    /// Returns whether a session survives its periodic check, which runs every `PAUSE_MAX`.
    fn stays_open(&self, id: u64, now: Instant) -> bool {
        let sessions = self.0.lock();
        let Some(session) = sessions.get(&id) else { return false };
        // The pause has timed out. The collecting host may have crashed, and writes must go on.
        if session.pause.is_some() {
            return false;
        }

        let has_caller = Arc::strong_count(&session.reader) > 1;
        has_caller || now < session.used_at + IDLE_MAX
    }
}

impl Reader {
    async fn next_chunk(&mut self) -> Result<Bytes, String> {
        while self.unsent.is_empty()
            && let Some(chunk) = self.chunks.next().await
        {
            self.unsent = chunk?;
        }
        Ok(self.unsent.split_to(self.unsent.len().min(CHUNK_BYTES)))
    }
}

/// Fetches a chunk, with retries in case a proxy has closed the connection.
pub(crate) async fn fetch_chunk<F: Future<Output = Result<Bytes, String>>>(
    runtime: &AnyRuntime,
    fetch: impl Fn() -> F,
) -> Result<Bytes, String> {
    for pause in RETRY_PAUSES {
        if let Ok(chunk) = fetch().await {
            return Ok(chunk);
        }
        runtime.sleep(pause).await;
    }
    fetch().await
}

const EXPIRED: &str = "the backup was aborted because a part stopped or a host was too \
                       slow: take another one";

/// The longest time for which a backup delays the writes of a part.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The idle timeout. Until then, an abandoned session prevents the compaction of its part's log.
const IDLE_MAX: Duration = Duration::from_secs(300);

/// One backup uses up to two sessions at a host: one for its file, and one for a capture.
const SESSIONS_MAX: usize = 8;

const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
