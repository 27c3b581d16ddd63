//! Node 1 is the store, and each other node runs a process that has no disk.

use std::convert::Infallible;
use std::fmt::Display;
use std::marker::PhantomData;
use std::time::Duration;

use quorate_core::{
    FetchId, Instant, NodeId, Output, OutputOf, Outputs, Protocol, SplitMix64, Storage as _, Wall,
    WriteId,
};
use quorate_object_store::Error;
use quorate_object_store::internal::{Client, Condition, Message, Request, Response, Rule, STORE};
use quorate_sim::{Boot, Clock, Done, Invoked, Node, OpId, Records, Refused, System, World};

use crate::model::Model;

pub(super) struct Processes<P>(pub(super) PhantomData<fn() -> P>);

/// A program that uses the cores at random.
pub(super) trait Process: Default + 'static {
    /// The things that it tells the law.
    type Report: Clone + Display;

    /// Runs at each message and timeout, and passes each of its cores to [`Context::run`].
    fn run(&mut self, context: &mut Context<Self::Report>);
}

pub(super) struct Machine<P: Process> {
    pub(super) context: Context<P::Report>,
    /// `None` for the store.
    process: Option<P>,
    model: Model,
}

pub(super) struct Context<R> {
    pub(super) now: Instant,
    pub(super) clock: Clock,
    pub(super) random: SplitMix64,
    message: Option<Message>,
    wake_at: Option<Instant>,
    last_progress: Option<Wall>,
    outputs: Outputs<Output<Message, Request, Infallible, R>>,
}

impl<R> Context<R> {
    pub(super) fn start<C: Rule>(&mut self, rule: C, timeout: Duration) -> Option<Client<C>> {
        Some(Client::new(self.now, rule, timeout, self.random.next_u64()))
    }

    /// Gives `client` the present message and its timeout, and returns its deliveries.
    pub(super) fn run<C: Rule>(&mut self, client: &mut Option<Client<C>>) -> Vec<C::Delivery> {
        let Some(client) = client else { return Vec::new() };
        match &self.message {
            Some(message) => client.handle_message(self.now, STORE, message.clone()),
            None => client.handle_timeout(self.now),
        }

        let mut deliveries = Vec::new();
        while let Some(output) = client.poll_output() {
            match output {
                Output::Send { to, message } => self.outputs.send(to, message),
                Output::Deliver(delivery) => deliveries.push(delivery),
                Output::Event(_) => {}
            }
        }
        self.wake_at = self.wake_at.into_iter().chain(client.poll_timeout()).min();
        deliveries
    }

    /// Returns whether the time `at` has come, and then moves it on by up to `max_millis`.
    pub(super) fn is_due(&mut self, at: &mut Instant, max_millis: u64) -> bool {
        let is_due = *at <= self.now;
        if is_due {
            *at = self.now + Duration::from_millis(1 + self.random.below(max_millis));
        }
        self.wake_at = self.wake_at.into_iter().chain([*at]).min();
        is_due
    }

    pub(super) fn report(&mut self, report: R) {
        self.outputs.deliver(report);
    }

    pub(super) fn note_progress(&mut self) {
        self.last_progress = Some(self.clock.true_time());
    }
}

impl<P: Process> Machine<P> {
    fn run(&mut self, now: Instant, message: Option<Message>) {
        self.context.now = now;
        self.context.message = message;
        self.context.wake_at = None;
        if let Some(process) = &mut self.process {
            process.run(&mut self.context);
        }
    }

    /// Answers as S3 does, behind a client library that repeats requests by itself.
    fn serve(&mut self, request: Request) -> Result<Response, Error> {
        let failure = Error::Unavailable { reason: "InternalError".to_owned() };
        let is_conditional =
            matches!(&request, Request::Put { condition, .. } if *condition != Condition::Always);

        match self.context.random.below(40) {
            0 => Err(failure),
            1 if is_conditional => Ok(Response::Refused),
            2 => {
                self.apply(request);
                Err(failure)
            }
            3 => {
                self.apply(request.clone());
                Ok(self.apply(request))
            }
            _ => Ok(self.apply(request)),
        }
    }

    fn apply(&mut self, request: Request) -> Response {
        let response = self.model.apply(request.clone());
        if matches!(response, Response::Written(_) | Response::Deleted) {
            self.context.outputs.persist(request);
        }
        response
    }
}

impl<P: Process> Protocol for Machine<P> {
    type Message = Message;
    type Record = Request;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = P::Report;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Request { id, request } => {
                let result = self.serve(request);
                self.context.outputs.send_when_durable(from, Message::Response { id, result });
            }
            Message::Response { .. } => self.run(now, Some(message)),
        }
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.context.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.run(now, None);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.context.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.context.wake_at
    }
}

impl<P: Process> System for Processes<P> {
    type Core = Machine<P>;
    type Storage = Records<Machine<P>>;
    type Application = ();
    type Operation = Infallible;
    type Return = Infallible;

    fn boot(&self, boot: &Boot<'_, Machine<P>>) -> Result<(Machine<P>, Self::Storage), Refused> {
        let records = boot.records_without_fetch();
        let mut model = Model::default();
        for request in records.replay() {
            model.apply(request.map_err(Refused::new)?);
        }

        let context = Context {
            now: boot.now(),
            clock: boot.clock(),
            random: SplitMix64::new(boot.seed()),
            message: None,
            wake_at: Some(boot.now()),
            last_progress: None,
            outputs: Outputs::default(),
        };
        Ok((Machine { context, process: (boot.id() != STORE).then(P::default), model }, records))
    }

    fn invoke(
        &self,
        _: &mut Node<Self>,
        _: OpId,
        none: &Infallible,
        _: &mut Done<Infallible>,
    ) -> Invoked {
        match *none {}
    }

    fn deliver(&self, _: &mut Node<Self>, _: P::Report, _: &mut Done<Infallible>) {}
}

/// Succeeds once a process has made progress two seconds or more after the faults.
pub(super) fn has_recent_progress<P: Process>(world: &World<Processes<P>>) -> Result<(), String> {
    let calm_since = Instant::default() + world.plan().time + Duration::from_secs(2);
    let calm_nanos = world.now().saturating_duration_since(calm_since).as_nanos();
    let now = world.clock(STORE).true_time();

    let mut times = world.nodes().iter().filter_map(|node| node.core.context.last_progress);
    let is_recent = |time: Wall| u128::from(now.0 - time.0) < calm_nanos;
    if times.any(is_recent) { Ok(()) } else { Err("no process makes progress".to_owned()) }
}
