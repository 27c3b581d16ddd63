//! The thread of a `Cluster`.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use quorate_core::Instant;

use super::cores::Outgoing;
use super::{Cores, Driver, Shared};
use crate::Change;

pub(super) struct Worker {
    pub(super) shared: Arc<Shared>,
    pub(super) socket: Arc<UdpSocket>,
    pub(super) started_at: std::time::Instant,
    /// The time of day at which the thread last ran.
    pub(super) awake_at: SystemTime,
}

/// The handle of a running [`Worker`]. Dropping it waits for the thread.
pub(super) struct OwnThread {
    pub(super) thread: Option<JoinHandle<()>>,
    pub(super) socket: Arc<UdpSocket>,
    /// The address at which the socket receives its own datagrams.
    pub(super) wake_address: SocketAddr,
    pub(super) started_at: std::time::Instant,
}

impl Worker {
    /// Runs until the `Cluster` is dropped.
    pub(super) fn run(mut self, mut on_change: impl FnMut(Change)) {
        let shared = Arc::clone(&self.shared);
        let mut incoming = vec![0; 1 << 16];
        loop {
            self.count_error(self.socket.set_nonblocking(true));
            self.receive(BURST, &mut incoming);
            let mut cores = shared.cores.lock();
            let deadline = self.run_deadlines(&mut cores);
            let datagrams = std::mem::take(&mut cores.datagrams);
            let changes = std::mem::take(&mut cores.changes);
            drop(cores);
            // A burst of answers may fill the buffer of the socket, so sends must wait.
            self.count_error(self.socket.set_nonblocking(false));
            shared.drained.notify_all();
            for Outgoing { to, bytes, .. } in datagrams {
                self.count_error(self.socket.send_to(&bytes, to));
            }
            // The thread ends only after the sends, which may announce a departure.
            let Some(deadline) = deadline else { return };
            shared.wake_readers();
            for change in changes {
                let called = catch_unwind(AssertUnwindSafe(|| on_change(change)));
                if called.is_err() {
                    shared.cores.lock().swim.stats.panics += 1;
                }
            }
            let time = deadline.saturating_duration_since(self.now());
            if !time.is_zero() {
                self.count_error(self.socket.set_read_timeout(Some(time)));
                self.receive(1, &mut incoming);
            }
        }
    }

    /// Handles up to `count` datagrams.
    fn receive(&mut self, count: usize, buffer: &mut [u8]) {
        for _ in 0..count {
            match self.socket.recv_from(buffer) {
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
        cores.handle_datagram(self.now(), datagram, source);
    }

    /// Returns the next deadline, or `None` if the thread must end.
    fn run_deadlines(&mut self, cores: &mut Cores) -> Option<Instant> {
        self.check_suspension(cores);
        let now = self.now();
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
            cores.swim.rejoin(self.now());
        }
    }

    fn now(&self) -> Instant {
        Instant::default() + self.started_at.elapsed()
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
        self.shared.end_streams();
    }
}

impl Driver for OwnThread {
    fn now(&self) -> Instant {
        Instant::default() + self.started_at.elapsed()
    }

    fn wake(&self) {
        // Without this datagram, the thread wakes up at its next deadline.
        _ = self.socket.send_to(&[], self.wake_address);
    }

    fn may_block_caller(&self) -> bool {
        self.thread.as_ref().is_some_and(|it| it.thread().id() != thread::current().id())
    }
}

impl Drop for OwnThread {
    fn drop(&mut self) {
        if self.may_block_caller()
            && let Some(thread) = self.thread.take()
        {
            // A panic of the thread was printed already.
            _ = thread.join();
        }
    }
}

/// The number of datagrams after which deadlines get their turn.
pub const BURST: usize = 256;

/// The longest wait. The system rounds long timeouts of sockets up by as much as an eighth, and the
/// datagram that should wake the thread may be lost.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(250);
