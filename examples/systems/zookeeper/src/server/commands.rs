//! Gathers the waiting work of all connections into commands.

use bytes::Bytes;
use quorate_core::Instant;

use super::Server;
use super::connection::{Connection, Phase};
use crate::state::{Command, ConnectionId, Job, Task};
use crate::wire::{Request, next_frame};

/// The receipt for a command that is under way.
pub(crate) struct Ticket {
    connections: Vec<ConnectionId>,
    bytes: usize,
}

impl Server {
    /// Returns the next command, if there is work and room. `time` is in milliseconds since 1970.
    pub(crate) fn take_command(&mut self, now: Instant, time: i64) -> Option<(Command, Ticket)> {
        let mut ticket = Ticket { connections: Vec::new(), bytes: 0 };
        // Renewals never wait for room, so a flood of writes costs no session.
        if !self.renewals.is_empty() {
            let holders = self.renewals.split_off(self.renewals.len().saturating_sub(HOLDERS_MAX));
            return Some((Command::Renew { sent_at: now.as_nanos(), holders }, ticket));
        }
        let mut jobs = Vec::new();
        while self.command_bytes + ticket.bytes < UNDER_WAY_BYTES_MAX
            && ticket.bytes < COMMAND_BYTES
            && let Some(id) = self.writers.pop_front()
        {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let (task, bytes) = connection.take_task(&mut self.counts.received);
            jobs.push(Job { holder: connection.holder, task });
            ticket.connections.push(id);
            ticket.bytes += JOB_BYTES + bytes;
        }
        if jobs.is_empty() {
            return None;
        }
        ticket.bytes += TICKET_BYTES;
        self.command_bytes += ticket.bytes;
        Some((Command::Work { time, jobs }, ticket))
    }

    /// Notes the end of a command. If it was applied, its effects come separately.
    pub(crate) fn handle_written(&mut self, ticket: Ticket, is_applied: bool) {
        self.command_bytes -= ticket.bytes;
        if !is_applied {
            // The protocol has one way to say "perhaps": the loss of the connection.
            for id in ticket.connections {
                self.close(id);
            }
        }
    }
}

impl Connection {
    /// Returns the job of the connection, and its size.
    fn take_task(&mut self, received: &mut u64) -> (Task, usize) {
        if let Phase::Connecting { claim, .. } = &self.phase {
            *received += 1;
            return (Task::Connect(claim.clone()), 0);
        }
        let was_full = !self.wants_input();
        let mut end = 0;
        while end < COMMAND_BYTES
            && let Ok(Some(frame)) = next_frame(&self.inbox[end..])
            && let Ok((_, Request::Write(_))) = Request::decode(frame)
        {
            end += 4 + frame.len();
            *received += 1;
        }
        let frames = Bytes::copy_from_slice(&self.inbox[..end]);
        self.consume(end);
        if was_full {
            self.signal.notify_one();
        }
        let bytes = end + self.identities.bytes();
        (Task::Write { identities: self.identities.clone(), frames }, bytes)
    }
}

/// A command, and a job in it, take no further work above this size. With one more job and one more
/// frame, a command stays below 2 MiB.
const COMMAND_BYTES: usize = 256 << 10;

/// The node buffers 16 MiB of commands and effects for `follow`, which the servers share.
const UNDER_WAY_BYTES_MAX: usize = 2 << 20;

/// The size of an empty job, with the names of its fields.
const JOB_BYTES: usize = 512;

/// This limits the commands under way to 1,024, which leaves the node room for other requests.
const TICKET_BYTES: usize = 2 << 10;

/// The sessions in one renewal, which then has half a MiB.
const HOLDERS_MAX: usize = 10_000;
