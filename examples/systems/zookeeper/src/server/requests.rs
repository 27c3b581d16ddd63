//! Handles the requests of a connection, strictly in their order.

use super::connection::{Connection, Phase};
use super::watches::{Kinds, Watches};
use super::{Server, reads};
use crate::path::Path;
use crate::state::ConnectionId;
use crate::tree::Tree;
use crate::wire::{Code, Malformed, Request, next_frame, put_response};

/// The reason why the next request of a connection has to wait.
enum Wait {
    /// For the client, or for a job that is under way.
    Other,
    Command,
    Tree,
}

/// The parts of the server that a request may use.
struct Context<'a> {
    zxid: i64,
    /// `None` unless it has that zxid.
    tree: Option<&'a Tree>,
    watches: &'a mut Watches,
    handled: u64,
}

impl Server {
    /// Handles requests until one has to wait.
    pub(super) fn advance(&mut self, id: ConnectionId) {
        let (Some(zxid), Some(connection)) = (self.zxid, self.connections.get_mut(&id)) else {
            return;
        };
        let tree = self.tree.as_ref().filter(|tree| tree.zxid() == zxid);
        let mut context = Context { zxid, tree, watches: &mut self.watches, handled: 0 };
        let result = connection.handle_requests(&mut context);
        self.counts.received += context.handled;
        self.counts.sent += context.handled;
        match result {
            Ok(Wait::Other) => {}
            Ok(Wait::Command) => {
                connection.has_job = true;
                self.writers.push_back(id);
                self.signals.command.notify_one();
            }
            Ok(Wait::Tree) => {
                self.readers.insert(id);
                self.signals.tree.notify_one();
            }
            Err(Malformed) => {
                self.counts.malformed += 1;
                self.close(id);
            }
        }
    }
}

impl Connection {
    fn handle_requests(&mut self, context: &mut Context<'_>) -> Result<Wait, Malformed> {
        // The requests borrow from the inbox, while their responses change the connection.
        let inbox = std::mem::take(&mut self.inbox);
        let mut handled_bytes = 0;
        let mut wait = Wait::Other;
        while self.is_ready()
            && let Some(frame) = next_frame(&inbox[handled_bytes..])?
        {
            let (xid, request) = Request::decode(frame)?;
            if let Err(reason) = self.handle(xid, &request, context) {
                wait = reason;
                break;
            }
            self.has_response |= request != Request::Ping;
            context.handled += 1;
            handled_bytes += 4 + frame.len();
        }
        self.inbox = inbox;
        self.consume(handled_bytes);
        Ok(wait)
    }

    fn handle(
        &mut self,
        xid: i32,
        request: &Request<'_>,
        context: &mut Context<'_>,
    ) -> Result<(), Wait> {
        let Context { zxid, tree, ref mut watches, .. } = *context;
        let id = self.holder.connection;
        let out = &mut self.outbox;
        match *request {
            Request::Write(_) => return Err(Wait::Command),
            Request::Read(ref read) => {
                reads::answer(self, xid, read, tree.ok_or(Wait::Tree)?, watches);
            }
            Request::Ping => put_response(xid, zxid, out, |_| Ok(())),
            Request::Auth { scheme, secret } => {
                let result = self.identities.authenticate(scheme, secret);
                put_response(xid, 0, out, |_| result);
                if result.is_err() {
                    self.phase = Phase::Closing;
                }
            }
            Request::WhoAmI => put_response(xid, zxid, out, |body| {
                self.identities.put_users(body);
                Ok(())
            }),
            Request::CheckWatches { path, kind, removes } => put_response(xid, zxid, out, |_| {
                let path = Path::new(path)?;
                let kinds = Kinds::of_type(kind).ok_or(Code::BadArguments)?;
                if !watches.has(id, path, kinds) {
                    return Err(Code::NoWatcher);
                }
                if removes {
                    watches.remove(id, path, kinds);
                }
                Ok(())
            }),
            Request::AddWatch { path, mode } => put_response(xid, zxid, out, |body| {
                let kinds = Kinds::of_mode(mode).ok_or(Code::BadArguments)?;
                watches.add(id, Path::new(path)?, kinds);
                // The body is an error code of 0.
                body.extend([0; 4]);
                Ok(())
            }),
            Request::Unknown => put_response(xid, -1, out, |_| Err(Code::Unimplemented)),
        }
        Ok(())
    }
}
