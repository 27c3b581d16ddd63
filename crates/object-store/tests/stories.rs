//! The cores, one request at a time.

mod candidates;
mod writers;

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::{Instant, Output, Protocol as _, RequestId};
use quorate_object_store::internal::{Client, Link, Message, Request, Response, Rule, STORE};

use crate::model::Model;

/// A core with a clock that the test moves.
struct Actor<R: Rule> {
    client: Client<R>,
    now: Instant,
    unanswered: VecDeque<(RequestId, Request)>,
    deliveries: Vec<R::Delivery>,
    /// The first word of each request.
    sent: Vec<String>,
}

impl<R: Rule> Actor<R> {
    fn new(rule: R) -> Self {
        let now = at(0);
        let client = Client::new(now, rule, Duration::from_secs(30), 1);
        let unanswered = VecDeque::new();
        let mut actor = Self { client, now, unanswered, deliveries: Vec::new(), sent: Vec::new() };
        actor.drain();
        actor
    }

    fn command(&mut self, command: impl FnOnce(&mut R, &mut Link<R::Delivery>)) {
        self.client.command(self.now, command);
        self.drain();
    }

    fn wake_at(&mut self, now: Instant) {
        self.now = now;
        self.client.handle_timeout(now);
        self.drain();
    }

    /// Answers the oldest request, and waits for one if necessary.
    fn answer(&mut self, store: impl FnOnce(Request) -> Response) {
        while self.unanswered.is_empty() {
            self.wake_at(self.client.poll_timeout().unwrap().max(self.now));
        }
        let (id, request) = self.unanswered.pop_front().unwrap();
        let response = Message::Response { id, result: Ok(store(request)) };
        self.client.handle_message(self.now, STORE, response);
        self.drain();
    }

    /// Answers requests until the next delivery.
    fn next(&mut self, store: &mut impl Serve) -> R::Delivery {
        while self.deliveries.is_empty() {
            assert!(self.sent.len() < 10_000, "the core makes no progress");
            self.answer(|request| store.serve(request));
        }
        self.deliveries.remove(0)
    }

    fn drain(&mut self) {
        while let Some(output) = self.client.poll_output() {
            match output {
                Output::Send { message: Message::Request { id, request }, .. } => {
                    self.sent.extend(request.to_string().split(' ').next().map(str::to_owned));
                    self.unanswered.push_back((id, request));
                }
                Output::Deliver(delivery) => self.deliveries.push(delivery),
                _ => {}
            }
        }
    }
}

trait Serve {
    fn serve(&mut self, request: Request) -> Response;
}

impl Serve for Model {
    fn serve(&mut self, request: Request) -> Response {
        self.apply(request)
    }
}

impl<F: FnMut(Request) -> Response> Serve for F {
    fn serve(&mut self, request: Request) -> Response {
        self(request)
    }
}

fn at(millis: u64) -> Instant {
    Instant::default() + Duration::from_millis(millis)
}
