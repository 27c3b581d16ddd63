//! The thread of a `Cluster`.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_core::Instant;

use super::{Cores, Shared};
use crate::Change;

pub(super) struct Worker {
    pub(super) shared: Arc<Shared>,
    /// The time of day at which the thread last ran.
    pub(super) awake_at: SystemTime,
}

impl Worker {
    /// Runs until the `Cluster` is dropped.
    pub(super) fn run(mut self, mut on_change: impl FnMut(Change)) {
        let shared = Arc::clone(&self.shared);
        let mut incoming = vec![0; 1 << 16];
        loop {
            self.count_error(shared.socket.set_nonblocking(true));
            self.receive(BURST, &mut incoming);
            let mut cores = shared.cores.lock();
            let deadline = self.run_deadlines(&mut cores);
            let datagrams = std::mem::take(&mut cores.datagrams);
            let changes = std::mem::take(&mut cores.changes);
            drop(cores);
            // A burst of answers may fill the buffer of the socket, so sends must wait.
            self.count_error(shared.socket.set_nonblocking(false));
            shared.drained.notify_all();
            for (to, datagram) in datagrams {
                self.count_error(shared.socket.send_to(&datagram, to));
            }
            // The thread ends only after the sends, which may announce a departure.
            let Some(deadline) = deadline else { return };
            self.wake_readers();
            for change in changes {
                let called = catch_unwind(AssertUnwindSafe(|| on_change(change)));
                if called.is_err() {
                    shared.cores.lock().swim.stats.panics += 1;
                }
            }
            let time = deadline.saturating_duration_since(shared.now());
            if !time.is_zero() {
                self.count_error(shared.socket.set_read_timeout(Some(time)));
                self.receive(1, &mut incoming);
            }
        }
    }

    /// Handles up to `count` datagrams.
    fn receive(&mut self, count: usize, buffer: &mut [u8]) {
        for _ in 0..count {
            match self.shared.socket.recv_from(buffer) {
                // Commands wake this thread with empty datagrams.
                Ok((0, _)) => {}
                Ok((length, source)) => self.handle_datagram(&mut buffer[..length], source),
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => return,
                    // Windows reports here that an earlier datagram found a closed port.
                    _ => self.count_error::<()>(Err(error)),
                },
            }
        }
    }

    fn handle_datagram(&mut self, datagram: &mut [u8], source: SocketAddr) {
        let shared = Arc::clone(&self.shared);
        let cores = &mut *shared.cores.lock();
        self.check_suspension(cores);
        cores.handle_datagram(shared.now(), datagram, source);
    }

    /// Returns the next deadline, or `None` if the thread must end.
    fn run_deadlines(&mut self, cores: &mut Cores) -> Option<Instant> {
        self.check_suspension(cores);
        let now = self.shared.now();
        let latest = now + WAIT_MAX;
        let deadline = cores.handle_timeout(now).map_or(latest, |at| at.min(latest));
        cores.commands = 0;
        if cores.is_dropped { None } else { Some(deadline) }
    }

    /// Joins again after a long sleep. The monotonic clock stands still while the machine is
    /// suspended, so only the time of day shows it.
    #[expect(clippy::disallowed_methods, reason = "this driver gives the time to the cores")]
    fn check_suspension(&mut self, cores: &mut Cores) {
        let before = std::mem::replace(&mut self.awake_at, SystemTime::now());
        let slept = self.awake_at.duration_since(before).unwrap_or_default();
        if slept > cores.swim.longest_sleep() + WAIT_MAX {
            cores.swim.rejoin(self.shared.now());
        }
    }

    fn wake_readers(&self) {
        let mut cores = self.shared.cores.lock();
        let mut wakers = std::mem::take(&mut cores.change_feed.to_wake);
        wakers.append(&mut cores.event_feed.to_wake);
        wakers.append(&mut cores.turn_feed.to_wake);
        drop(cores);
        for waker in wakers {
            waker.wake();
        }
    }

    fn count_error<T>(&self, result: io::Result<T>) {
        if result.is_err() {
            self.shared.cores.lock().swim.stats.socket_errors += 1;
        }
    }
}

/// Streams end with the thread, even after a panic.
impl Drop for Worker {
    fn drop(&mut self) {
        let mut cores = self.shared.cores.lock();
        cores.change_feed.close();
        cores.event_feed.close();
        cores.turn_feed.close();
        drop(cores);
        self.wake_readers();
    }
}

/// The number of datagrams after which deadlines get their turn.
const BURST: usize = 256;

/// The longest wait. The system rounds long timeouts of sockets up by as much as an eighth, and the
/// datagram that should wake the thread may be lost.
const WAIT_MAX: Duration = Duration::from_millis(250);
