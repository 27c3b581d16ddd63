//! A store whose clock runs faster than that of its world, and whose replies can be printed.

use std::cell::OnceCell;
use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Protocol, Reply, WriteId};
use quorate_replication::leaderless::{Condition, Failed, Found, Message, Record, Store};

use super::laws::Ledger;

pub(super) struct Scaled {
    pub(super) store: Store,
    pub(super) speed: u64,
    pub(super) started_at: Instant,
    pub(super) ledger: OnceCell<Arc<Mutex<Ledger>>>,
}

#[derive(Clone)]
pub(super) struct Printed(pub(super) Reply<Result<Found, Failed>>);

impl Scaled {
    pub(super) fn time(&self, now: Instant) -> Instant {
        Instant::from_nanos((now.as_nanos() - self.started_at.as_nanos()) * self.speed)
    }
}

impl Protocol for Scaled {
    type Message = Message;
    type Record = Record;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Printed;
    type Event = Condition;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.store.handle_message(self.time(now), from, message);
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.store.handle_persisted(self.time(now), write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.store.handle_storage_full(self.time(now), is_full);
    }

    fn first_needed(&self) -> WriteId {
        self.store.first_needed()
    }

    fn handle_timeout(&mut self, now: Instant) {
        let now = self.time(now);
        if let Some(ledger) = self.ledger.get() {
            ledger.lock().unwrap().authority.finish(&mut self.store, now);
        }
        self.store.handle_timeout(now);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        Some(match self.store.poll_output()? {
            Output::Send { to, message } => Output::Send { to, message },
            Output::Persist { write, record } => Output::Persist { write, record },
            Output::Deliver(reply) => Output::Deliver(Printed(reply)),
            Output::Event(event) => Output::Event(event),
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let nanos = self.store.poll_timeout()?.as_nanos().div_ceil(self.speed);
        Some(self.started_at + Duration::from_nanos(nanos))
    }
}

impl fmt::Display for Printed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0.outcome {
            Ok(found) => write!(f, "{}: {found}", self.0.request),
            Err(failed) => write!(f, "{}: {failed}", self.0.request),
        }
    }
}
