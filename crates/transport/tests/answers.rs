//! An application may answer its core at once, or ignore everything.

use std::convert::Infallible;
use std::sync::mpsc;

use futures::FutureExt as _;
use quorate_core::{FetchId, Instant, NoStorage, NodeId, OutputOf, Outputs, Protocol, WriteId};
use quorate_transport::{Application, Driver, Network, ThreadTimer, drive};

/// A core that hands over a number, and then those that the application returns.
struct Numbers(Outputs<OutputOf<Self>>);

impl Numbers {
    fn new(first: u64) -> Self {
        let mut outputs = Outputs::default();
        outputs.deliver(first);
        Self(outputs)
    }
}

impl Protocol for Numbers {
    type Message = Infallible;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = u64;
    type Event = u64;

    fn handle_message(&mut self, _: Instant, _: NodeId, message: Infallible) {
        match message {}
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.0.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}

/// Answers each delivery with an event, and each event with a delivery, down to 0.
struct Countdown(mpsc::Sender<(&'static str, u64)>);

impl Application<Numbers> for Countdown {
    fn deliver(&mut self, _: u64) {
        panic!("the driver calls `deliver_to`");
    }

    fn deliver_to(&mut self, core: &mut Numbers, _: Instant, number: u64) {
        self.0.send(("delivery", number)).expect("the test waits");
        number.checked_sub(1).into_iter().for_each(|next| core.0.event(next));
    }

    fn event_to(&mut self, core: &mut Numbers, _: Instant, number: u64) {
        self.0.send(("event", number)).expect("the test waits");
        number.checked_sub(1).into_iter().for_each(|next| core.0.deliver(next));
    }
}

/// Drives a core until it has handed over everything. Returns whether its queue is empty then.
fn run(application: impl Application<Numbers>) -> bool {
    let (driver, handle) = Driver::new(Numbers::new(3), application, 10);
    let timer = ThreadTimer::start().expect("a thread can be started");
    let mut driving = Box::pin(drive(driver, Network::new().join(NodeId(1)), NoStorage, timer));
    assert!(driving.as_mut().now_or_never().is_none());
    let checking = handle.with(|core, _, _| core.0.is_empty());
    let mut checking = checking.expect("the driver runs");
    loop {
        if let Some(answer) = (&mut checking).now_or_never() {
            return answer.expect("the driver runs");
        }
        assert!(driving.as_mut().now_or_never().is_none());
    }
}

#[test]
fn an_application_answers_its_core_at_once() {
    let (sender, seen) = mpsc::channel();
    assert!(run(Countdown(sender)));
    let seen: Vec<_> = seen.try_iter().collect();
    assert_eq!(seen, [("delivery", 3), ("event", 2), ("delivery", 1), ("event", 0)]);
}

#[test]
fn no_application_takes_everything() {
    assert!(run(()));
}
