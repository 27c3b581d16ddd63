//! Runtimes with one mistake each. They wrap a virtual runtime, whose time a thread advances.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures::AsyncWriteExt as _;
use quorate_core::{Instant, NodeId, Runtime, Timer};
use quorate_sim::kit::{self, Report};
use quorate_sim::{ByteStream, Knobs, Network, VirtualRuntime, VirtualTime};

use super::expect_failed;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    None,
    DropsTasks,
    AddsAByte,
    SharesPorts,
    RefusesWhileIdle,
}

#[derive(Clone)]
struct Faulty(VirtualRuntime, Fault);

impl Timer for Faulty {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.0.sleep_until(at)
    }
}

impl Runtime for Faulty {
    type Stream = ByteStream;
    type Listener = <VirtualRuntime as Runtime>::Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if self.1 != Fault::DropsTasks {
            self.0.spawn(task);
        }
    }

    async fn connect(&self, address: &str) -> io::Result<ByteStream> {
        let mut stream = self.0.connect(address).await?;
        if self.1 == Fault::AddsAByte {
            stream.write_all(b"x").await?;
        }
        Ok(stream)
    }

    fn listen(&self, mut address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        if self.1 == Fault::SharesPorts {
            address.set_port(0);
        }
        self.0.listen(address)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(ByteStream, SocketAddr)> {
        if self.1 == Fault::RefusesWhileIdle {
            let accepted = futures::FutureExt::now_or_never(self.0.accept(listener));
            return accepted.unwrap_or_else(|| Err(io::ErrorKind::WouldBlock.into()));
        }
        self.0.accept(listener).await
    }
}

fn runtime(time: &VirtualTime) -> VirtualRuntime {
    Network::new(time, 1, 7, &Knobs::calm()).runtime(NodeId(1))
}

fn check(fault: Fault) -> Report {
    let time = VirtualTime::new();
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                time.advance(Duration::from_millis(5));
                thread::park_timeout(Duration::from_micros(100));
            }
        });
        let report = kit::runtime::check(|| Faulty(runtime(&time), fault));
        is_done.store(true, Ordering::Relaxed);
        report
    })
}

#[test]
fn correct_runtimes_pass() {
    kit::runtime::check(|| runtime(&VirtualTime::new())).expect_passed();
    check(Fault::None).expect_passed();
}

#[test]
fn each_mistake_fails_its_case() {
    for (fault, case) in [
        (Fault::DropsTasks, "a_task_runs_and_can_sleep"),
        (Fault::AddsAByte, "bytes_arrive_in_order"),
        (Fault::SharesPorts, "a_port_has_one_listener"),
        (Fault::RefusesWhileIdle, "a_dropped_accept_loses_nothing"),
    ] {
        expect_failed(&check(fault), &[case]);
    }
}
