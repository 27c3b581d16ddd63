//! Simulated clients. Each one runs one operation after the other, and records the results in the
//! history.
//!
//! ```text
//! client   Starts --invoke--> Sends --------------------> ReplyArrives --> Starts
//!                               |  ^ refused: another        ^
//!                               v  | node, after a pause     |
//! node                      RequestArrives --System::invoke--> Done
//! ```
//!
//! The times in the history are those of the world's clock: before the request is sent, and after
//! the reply has arrived. After a timeout, a client does not know whether its operation was carried
//! out. It records the result `info`, and continues as a new process.

use std::fmt;
use std::sync::Arc;

use super::site::{ClientStep, Event, NodeReply};
use super::{Kind, World};
use crate::client::{Draw, Invoked, OpId, Reply};
use crate::decision::{Delay, nanos, scale};
use crate::history::{Call, History, Process};
use crate::law::Broken;
use crate::plan::Plan;
use crate::stream::{Purpose, Stream};
use crate::system::System;
use crate::trace::TraceEvent;

/// Draws the next operation of a client.
pub(crate) type Workload<O> = Arc<dyn Fn(&mut Draw) -> O + Send + Sync>;

/// All clients, and the history of their operations.
pub(super) struct Clients<S: System> {
    clients: Vec<Client<S::Operation>>,
    history: History<S::Operation, S::Return>,
    workload: Option<Workload<S::Operation>>,
    is_stopped: bool,
    /// Whether clients may start more operations than the plan has.
    is_unlimited: bool,
}

struct Client<O> {
    stream: Stream,
    /// The number of operations that the client started.
    count: u64,
    /// Increases with each try. Events with a lower number are outdated.
    turn: u64,
    tries: u32,
    process: Option<Process>,
    open: Option<Open<O>>,
}

/// An operation without a result yet.
struct Open<O> {
    id: OpId,
    operation: O,
    call: Call,
    /// The node that got the request, or that the next request goes to.
    node: Option<usize>,
}

impl<S: System> Clients<S> {
    pub(super) fn new(plan: &Plan) -> Self {
        let client = |client: usize| Client {
            stream: Stream::new(plan.seed, Purpose::Client, client as u64, 0),
            count: 0,
            turn: 0,
            tries: 0,
            process: None,
            open: None,
        };
        Self {
            clients: (0..plan.clients).map(client).collect(),
            history: History::new(),
            workload: None,
            is_stopped: false,
            is_unlimited: false,
        }
    }

    pub(super) const fn history(&self) -> &History<S::Operation, S::Return> {
        &self.history
    }

    /// Returns all operations that were started, including those that the plan skips.
    pub(super) fn started(&self) -> impl Iterator<Item = OpId> {
        (0..)
            .zip(&self.clients)
            .flat_map(|(client, it)| (0..it.count).map(move |number| OpId::new(client, number)))
    }

    fn id(&self, client: usize) -> OpId {
        let number = self.clients[client].count;
        OpId::new(u32::try_from(client).expect("a million clients at most"), number)
    }
}

impl<S: System> World<S> {
    /// Sets the operations of the clients: `workload` draws each one. Without a workload, clients
    /// do nothing.
    #[must_use]
    pub fn with_workload(
        self,
        workload: impl Fn(&mut Draw) -> S::Operation + Send + Sync + 'static,
    ) -> Self {
        self.with_shared_workload(Arc::new(workload))
    }

    pub(crate) fn with_shared_workload(mut self, workload: Workload<S::Operation>) -> Self {
        self.clients.workload = Some(workload);
        self
    }

    /// Stops clients from starting new operations. Open operations can still complete.
    pub fn stop_clients(&mut self) {
        self.clients.is_stopped = true;
    }

    /// Returns the number of open operations, which have no result yet.
    #[must_use]
    pub fn open_operations(&self) -> usize {
        self.clients.clients.iter().filter(|client| client.open.is_some()).count()
    }

    /// Removes the limit of the plan on the number of operations.
    pub(super) fn remove_operation_limit(&mut self) {
        self.clients.is_unlimited = true;
        self.schedule_idle_clients();
    }

    pub(super) fn start_clients(&mut self) {
        if self.clients.workload.is_some() {
            self.schedule_idle_clients();
        }
    }

    /// Schedules the next operation of each client without an open one. Some clients may already
    /// have one, because a request can be made between two outputs of a node, even while nodes
    /// start.
    fn schedule_idle_clients(&mut self) {
        for client in 0..self.clients.clients.len() {
            if self.clients.clients[client].open.is_none() {
                self.schedule_next_operation(client);
            }
        }
    }

    /// Schedules the next operation of the client after a random pause.
    fn schedule_next_operation(&mut self, client: usize) {
        let it = &mut self.clients.clients[client];
        let mean_nanos = nanos(self.plan.knobs.think);
        let time = Delay::Exponential { min_nanos: 1, mean_nanos }.draw(it.stream.next());
        it.turn += 1;
        self.queue_client(client, time, ClientStep::Starts);
    }

    fn queue_client(&mut self, client: usize, after: u64, step: ClientStep<S::Return>) {
        self.queue.push(self.now.saturating_add(after), Event::Client { client, step });
    }

    pub(super) fn run_client(
        &mut self,
        client: usize,
        step: ClientStep<S::Return>,
    ) -> Result<(), Broken> {
        let turn_now = self.clients.clients[client].turn;
        match step {
            ClientStep::Starts => self.start_operation(client),
            ClientStep::Sends { turn } if turn == turn_now => self.send_request(client),
            ClientStep::RequestArrives { turn, node } if turn == turn_now => {
                self.handle_request(client, node)?;
            }
            ClientStep::ReplyArrives { turn, reply } if turn == turn_now => match reply {
                NodeReply::Reply(reply) => self.complete(client, reply)?,
                NodeReply::Refused { redirect } => self.try_again(client, redirect)?,
            },
            ClientStep::TimesOut { turn } if turn == turn_now => {
                self.complete(client, Reply::Info)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn start_operation(&mut self, client: usize) {
        // A request between two outputs of a node may have started an operation meanwhile.
        if self.clients.clients[client].open.is_some() {
            return;
        }
        self.open_operation(client);
        if self.clients.clients[client].open.is_some() {
            self.send_request(client);
        }
    }

    /// Draws the client's next operation, if it may start one.
    fn open_operation(&mut self, client: usize) {
        let clients = &mut self.clients;
        let Some(workload) = &clients.workload else { return };
        let id = clients.id(client);
        let it = &mut clients.clients[client];
        if clients.is_stopped || it.open.is_some() {
            return;
        }
        if self.plan.operations <= it.count && !clients.is_unlimited {
            return;
        }
        it.count += 1;
        if self.plan.skipped.contains(&id) {
            return self.schedule_next_operation(client);
        }
        let operation = workload(&mut Draw::new(self.plan.seed, id));
        let process = it.process.take().unwrap_or_else(|| clients.history.start());
        let now = quorate_core::Instant::from_nanos(self.now);
        let call = clients.history.invoke(process, now, operation.clone());
        self.laws.iter_mut().for_each(|law| law.invoked(id, &operation));
        let traced = operation.clone();
        it.open = Some(Open { id, operation, call, node: None });
        it.tries = 0;
        self.stats.invoked += 1;
        self.note_all(Kind::Client, || TraceEvent::Invoked { id, operation: traced });
    }

    /// Sends the open operation to the node that a refusal named, or to a random one.
    fn send_request(&mut self, client: usize) {
        let count = self.nodes.ids.len() as u64;
        let it = &mut self.clients.clients[client];
        it.turn += 1;
        it.tries += 1;
        it.stream.advance();
        let any = usize::try_from(scale(it.stream.number(Purpose::Target), count)).expect("below");
        let Some(open) = &mut it.open else { return };
        let node = *open.node.get_or_insert(any);
        let turn = it.turn;
        let time = self.plan.knobs.client_delay.draw(it.stream.number(Purpose::Request));
        self.queue_client(client, time, ClientStep::RequestArrives { turn, node });
        let patience = nanos(self.plan.knobs.client_timeout);
        self.queue_client(client, patience, ClientStep::TimesOut { turn });
    }

    /// Hands the request to the node, and carries out the outputs that follow.
    fn handle_request(&mut self, client: usize, node: usize) -> Result<(), Broken> {
        self.hand_request_to(client, node);
        self.settle(node)
    }

    fn hand_request_to(&mut self, client: usize, node: usize) {
        let turn = self.clients.clients[client].turn;
        let Some(open) = &self.clients.clients[client].open else { return };
        let Some(live) = &mut self.nodes.slots[node] else {
            return self.answer(client, turn, NodeReply::Refused { redirect: None });
        };
        live.now = self.sites[node].clock.local(self.now);
        self.stats.events += 1;
        let invoked = if self.sites[node].is_old_copy_refused() {
            Invoked::BUSY
        } else {
            self.system.invoke(live, open.id, &open.operation, &mut self.done)
        };
        let id = open.id;
        self.note(Kind::Command, node, || TraceEvent::Asked { id, invoked });
        match invoked {
            Invoked::Started => {}
            Invoked::Refused { is_definite: true, redirect } => {
                let redirect = redirect.and_then(|to| self.nodes.index(to));
                self.answer(client, turn, NodeReply::Refused { redirect });
            }
            Invoked::Refused { is_definite: false, .. } => {
                self.answer(client, turn, NodeReply::Reply(Reply::Info));
            }
        }
    }

    /// Hands the request of an idle client to the node between two of its outputs.
    pub(super) fn request_between_outputs(&mut self, node: usize) {
        let idle = self.clients.clients.iter().position(|it| it.open.is_none() && it.tries == 0);
        let idle = idle.or_else(|| self.clients.clients.iter().position(|it| it.open.is_none()));
        let Some(client) = idle else { return };
        self.open_operation(client);
        let it = &mut self.clients.clients[client];
        let Some(open) = &mut it.open else { return };
        open.node = Some(node);
        (it.turn, it.tries) = (it.turn + 1, 1);
        let turn = it.turn;
        let patience = nanos(self.plan.knobs.client_timeout);
        self.queue_client(client, patience, ClientStep::TimesOut { turn });
        self.hand_request_to(client, node);
    }

    /// Schedules the arrival of a reply at the client.
    fn answer(&mut self, client: usize, turn: u64, reply: NodeReply<S::Return>) {
        let stream = self.clients.clients[client].stream;
        let time = self.plan.knobs.client_delay.draw(stream.number(Purpose::Reply));
        self.queue_client(client, time, ClientStep::ReplyArrives { turn, reply });
    }

    /// Schedules the arrival of all replies that nodes have given.
    #[inline]
    pub(super) fn answer_clients(&mut self) {
        self.trace_notes();
        for (id, reply) in std::mem::take(&mut self.done.replies) {
            let client = usize::try_from(id.client()).expect("a million clients at most");
            let Some(it) = self.clients.clients.get(client) else { continue };
            if it.open.as_ref().is_some_and(|open| open.id == id) {
                let turn = it.turn;
                self.answer(client, turn, NodeReply::Reply(reply));
            }
        }
    }

    /// Moves the notes of the system to the trace.
    #[inline]
    pub(super) fn trace_notes(&mut self) {
        for (node, text) in self.done.notes.drain(..) {
            self.trace.remark(self.now, node, TraceEvent::Note(text));
        }
    }

    fn try_again(&mut self, client: usize, redirect: Option<usize>) -> Result<(), Broken> {
        let it = &mut self.clients.clients[client];
        let Some(open) = &mut it.open else { return Ok(()) };
        open.node = redirect;
        if TRIES_MAX <= it.tries {
            return self.complete(client, Reply::Fail);
        }
        it.turn += 1;
        let turn = it.turn;
        let pause = Delay::Exponential { min_nanos: 0, mean_nanos: RETRY_NANOS };
        let time = pause.draw(it.stream.next());
        self.queue_client(client, time, ClientStep::Sends { turn });
        Ok(())
    }

    /// Ends the open operation.
    fn complete(&mut self, client: usize, reply: Reply<S::Return>) -> Result<(), Broken> {
        let now = self.now();
        let clients = &mut self.clients;
        let it = &mut clients.clients[client];
        it.turn += 1;
        let Some(Open { id, operation, call, .. }) = it.open.take() else { return Ok(()) };
        self.stats.events += 1;
        let result = reply.clone();
        it.process = match reply.clone() {
            Reply::Ok(returned) => {
                self.stats.completed += 1;
                Some(clients.history.ok(call, now, returned))
            }
            Reply::Fail => Some(clients.history.fail(call, now)),
            Reply::Info => {
                clients.history.info(call, now);
                None
            }
        };
        let traced = operation.clone();
        self.note_all(Kind::Client, || TraceEvent::Completed {
            id,
            operation: traced,
            reply: result,
        });
        for law in &mut self.laws {
            let checked = law.completed(id, &operation, &reply);
            checked.map_err(|why| Broken::law(law.name(), why))?;
        }
        self.schedule_next_operation(client);
        Ok(())
    }
}

impl<S: System> fmt::Debug for Clients<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clients").field("count", &self.clients.len()).finish_non_exhaustive()
    }
}

/// How often a client sends an operation that nodes refuse.
const TRIES_MAX: u32 = 10;

/// The mean time before a refused client tries another node.
const RETRY_NANOS: u64 = 20_000_000;
