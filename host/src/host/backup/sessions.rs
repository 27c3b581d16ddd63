//! The captures and backups whose pieces a caller fetches.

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

use super::{Capture, PIECE_BYTES};
use crate::host::Shared;

/// The open sessions, by their random numbers.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<u64, Session>>);

struct Session {
    pause: Option<Box<dyn Send>>,
    used_at: Instant,
    reader: Arc<futures::lock::Mutex<Reader>>,
}

struct Reader {
    pieces: Fuse<BoxStream<'static, Result<Bytes, String>>>,
    /// The rest of a piece that was too long.
    unsent: Bytes,
    next_number: u64,
    /// The answer for the number before, which a caller repeats after a lost connection.
    last: Result<Bytes, String>,
}

impl Shared {
    /// Keeps `capture` until it is closed or idle, or until `ended`.
    pub(crate) fn open_session(
        self: &Arc<Self>,
        capture: Capture,
        ended: impl Future<Output = ()> + Send + 'static,
    ) -> u64 {
        let runtime = &self.context.runtime;
        let Capture { pieces, pause } = capture;
        let reader = Reader {
            pieces: pieces.fuse(),
            unsent: Bytes::new(),
            next_number: 0,
            last: Ok(Bytes::new()),
        };
        let session = Session { pause, used_at: runtime.now(), reader: Arc::new(reader.into()) };

        let number = runtime.random();
        let mut sessions = self.sessions.0.lock();
        let idlest = sessions.iter().min_by_key(|(_, it)| it.used_at).map(|(number, _)| *number);
        sessions.insert(number, session);
        let is_full = sessions.len() > SESSIONS_MAX;
        drop(sessions);
        if is_full && let Some(idlest) = idlest {
            self.sessions.close(idlest);
        }

        let host = Arc::downgrade(self);
        let timer = runtime.clone();
        runtime.spawn(async move {
            let expiry = async {
                timer.sleep(PAUSE_MAX).await;
                while host.upgrade().is_some_and(|it| it.sessions.stays_open(number, timer.now())) {
                    timer.sleep(PAUSE_MAX).await;
                }
            };
            select(pin!(expiry), pin!(ended)).await;
            if let Some(host) = host.upgrade() {
                host.sessions.close(number);
            }
        });
        number
    }
}

impl Sessions {
    /// Ends the pause of a session, and keeps it open. Fails if the pause has ended by itself.
    pub(crate) fn resume(&self, number: u64, now: Instant) -> Result<(), String> {
        let mut sessions = self.0.lock();
        let session = sessions.get_mut(&number).ok_or(EXPIRED)?;
        session.used_at = now;
        session.pause = None;
        Ok(())
    }

    /// Returns the piece `wanted`, which is the next or the last one. An empty piece is the end.
    pub(crate) async fn piece(
        &self,
        number: u64,
        wanted: u64,
        runtime: &AnyRuntime,
    ) -> Result<Bytes, String> {
        let shared = Arc::clone(&self.0.lock().get(&number).ok_or(EXPIRED)?.reader);
        let mut reader = shared.lock().await;

        // An error stays, because the end after it would pass for that of a whole backup.
        if wanted == reader.next_number && reader.last.is_ok() {
            reader.last = reader.next_piece().await;
            reader.next_number += 1;
        }
        self.resume(number, runtime.now())?;
        if wanted.checked_add(1) != Some(reader.next_number) {
            return Err("the pieces were asked for out of order".to_owned());
        }
        reader.last.clone()
    }

    pub(crate) fn close(&self, number: u64) {
        // Dropping a session may close others, so it happens without the lock.
        let session = self.0.lock().remove(&number);
        drop(session);
    }

    pub(crate) fn close_all(&self) {
        let sessions = std::mem::take(&mut *self.0.lock());
        drop(sessions);
    }

    fn stays_open(&self, number: u64, now: Instant) -> bool {
        let sessions = self.0.lock();
        let Some(session) = sessions.get(&number) else { return false };
        // The collecting host may have failed, and must not stop the writes of the part.
        if session.pause.is_some() {
            return false;
        }
        let has_caller = Arc::strong_count(&session.reader) > 1;
        has_caller || now < session.used_at + IDLE_MAX
    }
}

impl Reader {
    async fn next_piece(&mut self) -> Result<Bytes, String> {
        while self.unsent.is_empty()
            && let Some(piece) = self.pieces.next().await
        {
            self.unsent = piece?;
        }
        Ok(self.unsent.split_to(self.unsent.len().min(PIECE_BYTES)))
    }
}

/// Asks for a piece, and again after a failure, because a proxy may have cut the connection.
pub(crate) async fn fetch_piece<F: Future<Output = Result<Bytes, String>>>(
    runtime: &AnyRuntime,
    fetch: impl Fn() -> F,
) -> Result<Bytes, String> {
    for pause in RETRY_PAUSES {
        if let Ok(piece) = fetch().await {
            return Ok(piece);
        }
        runtime.sleep(pause).await;
    }
    fetch().await
}

const EXPIRED: &str = "the backup was given up, because a part has stopped, or a host was too \
                       slow: take another one";

/// The longest time for which a backup delays the writes of a part.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// An abandoned session keeps the log of its part from shrinking for this time.
const IDLE_MAX: Duration = Duration::from_secs(300);

/// A backup has up to two at one host.
const SESSIONS_MAX: usize = 8;

const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
