//! Servers and states without sockets, threads or clocks. A test decides when each command is
//! applied, when a server learns of that, and when it gets a tree.

mod order;
mod random;
mod sessions;

use std::collections::VecDeque;
use std::time::Duration;

use quorate::StateMachine as _;
use quorate_core::Instant;

use super::{Arrival, Input, Server, Ticket};
use crate::client::{Event, Response};
use crate::state::{Command, ConnectionId, Effects, State};
use crate::wire::{Connect, Connected, EVENT_XID, Reader, Request};

/// Two servers. They share one state, which is never behind their streams.
struct World {
    now: Instant,
    state: State,
    servers: [Server; 2],
    /// The applied commands that each server has not handled yet.
    streams: [VecDeque<(Command, Effects)>; 2],
    /// The commands that are written, and not applied yet.
    under_way: Vec<Written>,
    last_session: i64,
}

struct Written {
    server: usize,
    command: Command,
    ticket: Ticket,
}

#[derive(Clone, Copy)]
struct Socket {
    server: usize,
    id: ConnectionId,
}

impl World {
    fn new() -> Self {
        let mut servers = [Server::new(100), Server::new(u64::MAX - 1)];
        for server in &mut servers {
            server.resume(0);
        }
        Self {
            now: Instant::from_nanos(0),
            state: State::default(),
            servers,
            streams: Default::default(),
            under_way: Vec::new(),
            last_session: 0,
        }
    }

    fn open(&mut self, server: usize) -> Socket {
        self.connect(server, Connect::default()).0
    }

    /// Passes the first frame of a client to a server.
    fn arrive(&mut self, server: usize, connect: Connect) -> Socket {
        self.last_session += 1;
        let arrival = Arrival {
            address: ([127, 0, 0, 1], 1).into(),
            connect,
            timeout: TIMEOUT,
            new_session: self.last_session,
            new_password: [7; 16],
        };
        let id = self.servers[server].open(self.now, &arrival, Default::default()).unwrap();
        Socket { server, id }
    }

    /// Opens or resumes a session. Only the commands after this call are applied.
    fn connect(&mut self, server: usize, connect: Connect) -> (Socket, Connected) {
        let socket = self.arrive(server, connect);
        let delayed = std::mem::take(&mut self.under_way);
        self.settle();
        self.under_way = delayed;
        let output = self.servers[server].exchange(self.now, socket.id, Input::default()).unwrap();
        (socket, Connected::decode(&output.bytes[4..]).unwrap())
    }

    /// Passes requests to the server, and takes no output.
    fn send(&mut self, socket: Socket, xid: i32, request: &Request<'_>) {
        let mut bytes = Vec::new();
        request.put(xid, &mut bytes);
        let input = Input { bytes: &bytes, is_writing: true, ..Input::default() };
        self.servers[socket.server].exchange(self.now, socket.id, input);
    }

    /// Returns the frames that the server sends now, or `None` if it has closed the connection.
    fn receive(&mut self, socket: Socket) -> Option<Vec<Response>> {
        let output = self.servers[socket.server].exchange(self.now, socket.id, Input::default())?;
        let mut input = Reader(&output.bytes);
        Some(std::iter::from_fn(|| Response::decode(input.text().ok()?).ok()).collect())
    }

    /// Returns a line for each frame: the xid of a response, or the type and path of an event.
    fn lines(&mut self, socket: Socket) -> Vec<String> {
        let line = |frame: Response| match frame.event() {
            Ok(Event(event, path)) if frame.xid == EVENT_XID => format!("{event:?} {path}"),
            _ => format!("response {}", frame.xid),
        };
        self.receive(socket).unwrap().into_iter().map(line).collect()
    }

    fn call(&mut self, socket: Socket, request: &Request<'_>) -> Response {
        self.send(socket, 1, request);
        self.settle();
        self.receive(socket).unwrap().pop().unwrap()
    }

    /// Lets the servers write their commands.
    fn write(&mut self) {
        for server in 0..2 {
            while let Some((command, ticket)) = self.servers[server].take_command(self.now, 0) {
                self.under_way.push(Written { server, command, ticket });
            }
        }
    }

    /// Applies the command at `position` among those under way.
    fn apply(&mut self, position: usize) {
        let Written { server, command, ticket } = self.under_way.remove(position);
        self.apply_command(&command);
        self.servers[server].handle_written(ticket, true);
    }

    fn apply_command(&mut self, command: &Command) {
        let effects = self.state.apply(command.clone());
        for stream in &mut self.streams {
            stream.push_back((command.clone(), effects.clone()));
        }
    }

    /// Lets a server handle its next command.
    fn follow(&mut self, server: usize) {
        if let Some((command, effects)) = self.streams[server].pop_front() {
            self.servers[server].handle_applied(&command, &effects);
        }
    }

    fn give_tree(&mut self, server: usize) {
        if self.servers[server].wants_tree() {
            self.servers[server].handle_tree(self.state.tree.clone());
        }
    }

    /// Runs until nothing is left to do. The newest commands are applied first.
    fn settle(&mut self) {
        loop {
            self.write();
            let has_work =
                |it: usize| !self.streams[it].is_empty() || self.servers[it].wants_tree();
            if self.under_way.is_empty() && !(0..2).any(has_work) {
                return;
            }
            if let Some(last) = self.under_way.len().checked_sub(1) {
                self.apply(last);
            }
            for server in 0..2 {
                self.give_tree(server);
                self.follow(server);
            }
        }
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
        for server in &mut self.servers {
            server.tick(self.now);
        }
    }
}

const TIMEOUT: Duration = Duration::from_secs(6);
