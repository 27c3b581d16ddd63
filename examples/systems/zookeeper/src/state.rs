//! The replicated state: the tree, and the sessions. Logs and snapshots have the names of these
//! fields, so they never change.

mod effects;
#[cfg(test)]
mod tests;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate::StateMachine;
use quorate::coordination::{Due, Leases};
use serde::{Deserialize, Serialize};

use self::effects::Recorder;
pub(crate) use self::effects::{Effect, Effects};
use crate::acl::Identities;
use crate::path::Path;
use crate::tree::{Author, Transaction, Tree};
use crate::wire::{Password, Put as _, Request, Write, next_frame, put_response};

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct State {
    pub(crate) tree: Tree,
    pub(crate) sessions: Leases<i64, Session>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Session {
    password: Bytes,
    /// The connection that has opened or resumed it last. Commands of others have no effect.
    connection: ConnectionId,
}

/// Names a connection in the whole cluster. Each run of a server counts from a random number.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct ConnectionId(pub(crate) u64);

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Command {
    /// The waiting work of several connections. `time` is in milliseconds since 1970.
    Work {
        time: i64,
        jobs: Vec<Job>,
    },
    /// `sent_at` is a time on the clock of the sender. Only that server reads it.
    Renew {
        sent_at: u64,
        holders: Vec<Holder>,
    },
    Expire(Vec<Due<i64>>),
    DeleteEmptyContainers,
}

/// A connection that claims a session.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Holder {
    pub(crate) session: i64,
    pub(crate) connection: ConnectionId,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Job {
    pub(crate) holder: Holder,
    pub(crate) task: Task,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Task {
    Connect(Claim),
    /// Consecutive writes, as the frames of the client.
    Write {
        identities: Identities,
        frames: Bytes,
    },
}

/// The wish to open or resume a session.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Claim {
    pub(crate) is_new: bool,
    pub(crate) password: Bytes,
    pub(crate) timeout: Duration,
    pub(crate) last_zxid: i64,
    /// The connection that holds the session now. A first claim learns it, and a second one names
    /// it. So a claim that its client has abandoned cannot displace a later connection.
    pub(crate) replaces: Option<ConnectionId>,
}

impl State {
    fn connect(&mut self, holder: Holder, claim: &Claim, out: &mut Recorder) {
        let Holder { session: id, connection } = holder;
        // The state has all that was committed before, so such a client is from another cluster.
        if claim.last_zxid > self.tree.zxid() {
            return out.record(Effect::Dismissed(connection));
        }
        match self.sessions.get(&id) {
            None if claim.is_new => drop(Transaction::begin(&mut self.tree)),
            Some(_) if claim.is_new => return out.record(Effect::Dismissed(connection)),
            Some(session) if is_same(&session.password, &claim.password) => {
                if claim.replaces != Some(session.connection) {
                    return out.record(Effect::Occupied { connection, by: session.connection });
                }
                out.record(Effect::Dismissed(session.connection));
                // The client may ask for another timeout.
                self.sessions.revoke(&id);
            }
            _ => return out.record(Effect::Expired(connection)),
        }
        let password = Bytes::copy_from_slice(&claim.password);
        self.sessions.grant(id, claim.timeout, Session { password, connection });
        out.record(Effect::Opened(connection));
    }

    fn write_all(&mut self, holder: Holder, author: Author<'_>, frames: &[u8], out: &mut Recorder) {
        if !self.is_held_by(holder) {
            return;
        }
        let mut rest = frames;
        let mut response = Vec::new();
        while let Ok(Some(frame)) = next_frame(rest)
            && let Ok((xid, Request::Write(write))) = Request::decode(frame)
        {
            rest = &rest[4 + frame.len()..];
            response.clear();
            if let Write::Sync { path } = write {
                // Its way through the log is all that a sync needs.
                put_response(xid, self.tree.zxid(), &mut response, |body| {
                    body.put_text(Path::new(path)?.bytes());
                    Ok(())
                });
            } else {
                let mut transaction = Transaction::begin(&mut self.tree);
                let zxid = transaction.zxid();
                put_response(xid, zxid, &mut response, |it| transaction.write(author, &write, it));
                out.record_changes(transaction.finish());
            }
            out.record(Effect::Response(holder.connection, &response));
            if write == Write::Close {
                self.sessions.revoke(&holder.session);
                return out.record(Effect::Closed(holder.connection));
            }
        }
    }

    /// Deletes the nodes of a session whose lease has ended.
    fn end(&mut self, id: i64, session: &Session, out: &mut Recorder) {
        out.record(Effect::Dismissed(session.connection));
        let mut transaction = Transaction::begin(&mut self.tree);
        transaction.delete_ephemerals(id);
        out.record_changes(transaction.finish());
    }

    fn delete_empty_containers(&mut self, out: &mut Recorder) {
        for _ in 0..CONTAINERS_MAX {
            let Some(path) = self.tree.empty_container() else { return };
            let mut transaction = Transaction::begin(&mut self.tree);
            transaction.delete_unchecked(Path::stored(&path));
            out.record_changes(transaction.finish());
        }
    }

    fn is_held_by(&self, holder: Holder) -> bool {
        self.sessions.get(&holder.session).is_some_and(|it| it.connection == holder.connection)
    }
}

impl StateMachine for State {
    type Command = Command;
    type Answer = Effects;

    fn apply(&mut self, command: Command) -> Effects {
        let mut out = Recorder::default();
        match command {
            Command::Work { time, jobs } => {
                for Job { holder, task } in jobs {
                    match task {
                        Task::Connect(claim) => self.connect(holder, &claim, &mut out),
                        Task::Write { ref identities, frames } => {
                            let author = Author { session: holder.session, identities, time };
                            self.write_all(holder, author, &frames, &mut out);
                        }
                    }
                }
            }
            Command::Renew { holders, .. } => {
                for holder in holders {
                    if self.is_held_by(holder) {
                        self.sessions.renew(&holder.session);
                    }
                }
            }
            Command::Expire(leases) => {
                for due in leases {
                    if let Some(session) = self.sessions.expire(&due) {
                        self.end(*due.id(), &session, &mut out);
                    }
                }
            }
            Command::DeleteEmptyContainers => self.delete_empty_containers(&mut out),
        }
        out.finish(self.tree.zxid())
    }

    /// Lost commands may have passed a lock on, and clients may have seen their zxids. So all
    /// sessions end, and the zxids continue at the time in microseconds.
    fn after_restore(&mut self, time: SystemTime) {
        let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
        self.tree.skip_to(i64::try_from(micros).unwrap_or(ZXID_MAX).min(ZXID_MAX));
        for (id, session) in std::mem::take(&mut self.sessions).iter() {
            self.end(*id, session, &mut Recorder::default());
        }
    }
}

/// Compares passwords in a time that does not show where they differ.
fn is_same(stored: &[u8], given: &[u8]) -> bool {
    let difference = stored.iter().zip(given).fold(0, |bits, (a, b)| bits | (a ^ b));
    given.len() == size_of::<Password>() && difference == 0
}

/// The number of containers that one command deletes.
const CONTAINERS_MAX: usize = 10_000;

/// Even an absurd clock leaves zxids for further writes.
const ZXID_MAX: i64 = 1 << 62;
