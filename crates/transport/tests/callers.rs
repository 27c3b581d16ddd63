//! Each caller gets the outcome of its request, or an error.

use std::convert::Infallible;

use futures::FutureExt as _;
use futures::executor::block_on;
use quorate_core::{
    FetchId, Instant, NoStorage, NodeId, OutputOf, Outputs, Protocol, Reply, RequestId, WriteId,
};
use quorate_transport::{
    CallError, Callers, CommandError, Driver, Handle, Network, ThreadTimer, drive,
};

/// A core that halves even numbers. It delivers each result when the next request arrives.
#[derive(Default)]
struct Halver {
    last: RequestId,
    waiting: Option<Reply<u64>>,
    outputs: Outputs<OutputOf<Self>>,
}

#[derive(Debug, PartialEq)]
struct Odd;

impl Halver {
    fn halve(&mut self, number: u64) -> Result<RequestId, Odd> {
        if let Some(reply) = self.waiting.take() {
            self.outputs.deliver(reply);
        }
        if !number.is_multiple_of(2) {
            return Err(Odd);
        }
        self.last.0 += 1;
        self.waiting = Some(Reply { request: self.last, outcome: number / 2 });
        Ok(self.last)
    }
}

impl Protocol for Halver {
    type Message = Infallible;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Reply<u64>;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, _: NodeId, message: Infallible) {
        match message {}
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}

type Numbers = Handle<Halver, Callers<u64>>;

async fn halve(handle: &Numbers, number: u64) -> Result<u64, CallError<Odd>> {
    handle.call(move |core, _| core.halve(number)).await
}

#[test]
fn each_caller_gets_the_outcome_of_its_request() {
    let (driver, handle) = Driver::new(Halver::default(), Callers::default(), 10);
    let timer = ThreadTimer::start().expect("a thread can be started");
    let driving = drive(driver, Network::new().join(NodeId(1)), NoStorage, timer);
    let asking = async {
        let mut first = Box::pin(halve(&handle, 8));
        assert!(first.as_mut().now_or_never().is_none());
        let (first, odd) = futures::join!(first, halve(&handle, 7));
        assert_eq!((first, odd), (Ok(4), Err(CallError::Refused(Odd))));
        // The core never answers the last request.
        halve(&handle, 6).await
    };
    let mut driving = Box::pin(driving);
    let mut asking = Box::pin(asking);
    block_on(async {
        // Run the driver until the last request waits for its outcome.
        for _ in 0..1000 {
            assert!(driving.as_mut().now_or_never().is_none());
            assert!(asking.as_mut().now_or_never().is_none());
        }
    });
    drop(driving);
    assert_eq!(block_on(asking), Err(CallError::Ended));
    assert_eq!(block_on(halve(&handle, 2)), Err(CallError::Command(CommandError::Closed)));
}
