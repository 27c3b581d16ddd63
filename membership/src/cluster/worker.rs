//! The thread of a `Cluster`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::BytesMut;
use quorate_core::{Instant, NodeId, Output, Protocol as _};

use super::route::Route;
use super::{Cores, Shared, datagram};
use crate::message::Content;
use crate::{Change, Config, Message};

pub(super) struct Worker {
    pub(super) shared: Arc<Shared>,
    pub(super) config: Config,
    pub(super) seeds: BTreeMap<NodeId, SocketAddr>,
    pub(super) route: Route,
    /// The time of day at which the thread last ran.
    pub(super) awake_at: SystemTime,
    /// The outputs of the cores, which are carried out after the lock is released.
    pub(super) messages: Vec<(SocketAddr, Message)>,
    pub(super) changes: Vec<Change>,
}

/// The sender of the datagram that is being handled, and the address for answers to it.
#[derive(Clone, Copy)]
struct ReplyTo {
    node: NodeId,
    address: SocketAddr,
}

impl Worker {
    /// Runs until the `Cluster` is dropped.
    pub(super) fn run(mut self, mut on_change: impl FnMut(Change)) {
        let shared = Arc::clone(&self.shared);
        let mut incoming = vec![0; 1 << 16];
        let mut outgoing = BytesMut::new();
        loop {
            self.count_error(shared.socket.set_nonblocking(true));
            self.receive(BURST, &mut incoming);
            let deadline = self.run_deadlines(&mut shared.cores.lock());
            // A burst of answers may fill the buffer of the socket, so sends must wait.
            self.count_error(shared.socket.set_nonblocking(false));
            shared.drained.notify_all();
            for (to, message) in std::mem::take(&mut self.messages) {
                datagram::seal(&self.config.key, self.config.node, &message, &mut outgoing);
                let sent = match self.route.to(to) {
                    Some(to) => shared.socket.send_to(&outgoing, to),
                    None => Err(ErrorKind::AddrNotAvailable.into()),
                };
                self.count_error(sent);
            }
            // The thread ends only after the sends, which may announce a departure.
            let Some(deadline) = deadline else { return };
            for change in self.changes.drain(..) {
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
                Ok((length, source)) => self.handle_datagram(&buffer[..length], source),
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => return,
                    // Windows reports here that an earlier datagram found a closed port.
                    _ => self.count_error::<()>(Err(error)),
                },
            }
        }
    }

    fn handle_datagram(&mut self, datagram: &[u8], source: SocketAddr) {
        let shared = Arc::clone(&self.shared);
        let cores = &mut *shared.cores.lock();
        self.check_suspension(cores);
        // The outputs of earlier commands are no answers to this datagram.
        self.drain(cores, None);
        let opened = datagram::open(&self.config.key, datagram, &mut cores.swim.stats);
        let Some((from, message)) = opened else { return };
        if let Content::Swim(packet) = &message.0 {
            let address = packet.address_of(from, cores.swim.get(from)).unwrap_or(source);
            cores.swim.handle_message(shared.now(), from, message);
            self.drain(cores, Some(ReplyTo { node: from, address }));
        } else {
            cores.gossip.handle_message(shared.now(), from, message);
            self.drain(cores, None);
        }
    }

    /// Returns the next deadline, or `None` if the thread must end.
    fn run_deadlines(&mut self, cores: &mut Cores) -> Option<Instant> {
        self.check_suspension(cores);
        let now = self.shared.now();
        cores.gossip.handle_timeout(now);
        cores.swim.handle_timeout(now);
        self.drain(cores, None);
        cores.commands = 0;
        let deadlines = [cores.swim.poll_timeout(), cores.gossip.poll_timeout()];
        let deadline = deadlines.into_iter().flatten().fold(now + WAIT_MAX, Instant::min);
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

    /// Takes the outputs of both cores.
    fn drain(&mut self, cores: &mut Cores, reply_to: Option<ReplyTo>) {
        while let Some(output) = cores.swim.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let address = match reply_to {
                        // The table may lack the sender, or have another process with its id.
                        Some(sender) if sender.node == to => Some(sender.address),
                        _ => self.address(cores, to),
                    };
                    if let Some(address) = address {
                        self.messages.push((address, message));
                    }
                }
                Output::Deliver(change) => {
                    // `Gossip` has the same members as `Swim`.
                    match &change {
                        Change::Up(member) | Change::Updated(member) => {
                            cores.gossip.insert_member(member.node, member.generation);
                        }
                        Change::Down { member, .. } => cores.gossip.remove_member(member.node),
                        Change::Key { .. } => {}
                    }
                    self.changes.push(change);
                }
                #[cfg(feature = "tracing")]
                Output::Event(event) => tracing::warn!(node = %self.config.node, "{event}"),
                #[cfg(not(feature = "tracing"))]
                Output::Event(_) => {}
            }
        }
        let is_up = cores.swim.get(self.config.node).is_some_and(|local| local.state.is_up());
        while let Some(output) = cores.gossip.poll_output() {
            // A node that has left neither sends nor reports keys.
            if !is_up {
                continue;
            }
            match output {
                Output::Send { to, message } => {
                    if let Some(address) = self.address(cores, to) {
                        self.messages.push((address, message));
                    }
                }
                Output::Deliver(change) => self.changes.push(change),
            }
        }
    }

    fn address(&self, cores: &Cores, node: NodeId) -> Option<SocketAddr> {
        let member = cores.swim.get(node).map(|member| member.address);
        member
            .or_else(|| self.seeds.get(&node).copied())
            .or_else(|| cores.swim.contact_address(node))
    }

    fn count_error<T>(&self, result: io::Result<T>) {
        if result.is_err() {
            self.shared.cores.lock().swim.stats.socket_errors += 1;
        }
    }
}

/// The number of datagrams after which deadlines get their turn.
const BURST: usize = 256;

/// The longest wait. The system rounds long timeouts of sockets up by as much as an eighth, and the
/// datagram that should wake the thread may be lost.
const WAIT_MAX: Duration = Duration::from_millis(250);
