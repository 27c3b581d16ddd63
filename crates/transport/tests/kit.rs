//! Runs the test kits of `quorate-sim` against the timers and transports of this crate.

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use futures::FutureExt as _;
use futures::task::{ArcWake, waker_ref};
use quorate_core::{NodeId, Timer as _};
use quorate_sim::kit;
use quorate_transport::{Network, ThreadTimer};

#[test]
fn the_thread_timer_passes_the_test_kit() {
    kit::timer::check(|| ThreadTimer::start().expect("a thread can be started")).expect_passed();
}

/// A driver begins a sleep in each round, and drops most of them.
#[test]
fn a_thread_timer_keeps_no_waker_of_a_dropped_sleep() {
    struct Task;
    impl ArcWake for Task {
        fn wake_by_ref(_: &Arc<Self>) {}
    }
    let timer = ThreadTimer::start().expect("a thread can be started");
    let task = Arc::new(Task);
    let mut sleep = timer.sleep_until(timer.now() + Duration::from_secs(3600)).boxed();
    for _ in 0..2 {
        assert!(sleep.poll_unpin(&mut Context::from_waker(&waker_ref(&task))).is_pending());
        assert_eq!(Arc::strong_count(&task), 2, "the timer has one waker for the sleep");
    }
    drop(sleep);
    assert_eq!(Arc::strong_count(&task), 1);
}

#[test]
fn the_network_in_memory_passes_the_test_kit() {
    let make = || {
        let network = Network::new();
        [1, 2].map(NodeId).map(|id| (id, network.join(id)))
    };
    kit::transport::check(make).expect_passed();
}

#[cfg(feature = "smol")]
#[test]
fn the_smol_timer_passes_the_test_kit() {
    kit::timer::check(quorate_transport::SmolTimer::new).expect_passed();
}

#[cfg(feature = "smol")]
#[test]
fn the_smol_runtime_passes_the_test_kits() {
    kit::runtime::check(|| quorate_transport::Smol).expect_passed();
    kit::timer::check(|| quorate_transport::Smol).expect_passed();
}

#[cfg(feature = "smol")]
#[test]
fn the_tcp_transport_on_smol_passes_the_test_kit() {
    use quorate_transport::tcp::{Config, Tcp};

    let pair = || {
        let nodes = [1, 2].map(NodeId).map(|id| {
            let config = Config::new(id, ([127, 0, 0, 1], 0).into(), [].into(), 1);
            (id, Tcp::start(quorate_transport::Smol, config).expect("there are free ports"))
        });
        for (one, other) in [(1, 0), (0, 1)] {
            nodes[one].1.set_peer(nodes[other].0, nodes[other].1.local_address());
        }
        nodes
    };
    kit::transport::check(pair).expect_passed();
}

#[cfg(feature = "tokio")]
mod on_tokio {
    use std::collections::BTreeMap;
    use std::future::Future;

    use bytes::Bytes;
    use quorate_core::{Closed, NodeId, Transport};
    use quorate_harness::Ports;
    use quorate_sim::kit;
    use quorate_transport::TokioTimer;
    use quorate_transport::tcp::{Config, Tcp, tcp};
    use tokio::runtime::Runtime;
    use tokio::task::JoinHandle;

    /// A node that runs until it is dropped.
    struct Node {
        tcp: Tcp,
        task: JoinHandle<()>,
    }

    impl Transport for Node {
        fn send(&self, to: NodeId, frame: Bytes) -> impl Future<Output = ()> + Send {
            self.tcp.send(to, frame)
        }

        fn recv(&self) -> impl Future<Output = Result<(NodeId, Bytes), Closed>> + Send {
            self.tcp.recv()
        }
    }

    impl Drop for Node {
        fn drop(&mut self) {
            self.task.abort();
        }
    }

    /// Starts two nodes.
    fn pair() -> [(NodeId, Node); 2] {
        let ports = Ports::for_test(2);
        let ids = [1, 2].map(NodeId);
        let addresses: BTreeMap<_, _> =
            ids.into_iter().zip(ports.addresses().iter().copied()).collect();
        ids.map(|id| {
            let config = Config::new(id, addresses[&id], addresses.clone(), 1);
            let (tcp, running) = tcp(config).expect("the port is reserved");
            (id, Node { tcp, task: tokio::spawn(running) })
        })
    }

    #[test]
    fn the_tokio_timer_passes_the_test_kit() {
        let runtime = Runtime::new().expect("a thread can be started");
        let _guard = runtime.enter();
        kit::timer::check(TokioTimer::new).expect_passed();
    }

    #[test]
    fn the_tokio_runtime_passes_the_test_kits() {
        let runtime = Runtime::new().expect("a thread can be started");
        let _guard = runtime.enter();
        kit::runtime::check(|| quorate_transport::Tokio).expect_passed();
        kit::timer::check(|| quorate_transport::Tokio).expect_passed();
    }

    #[test]
    fn the_tcp_transport_passes_the_test_kit() {
        let runtime = Runtime::new().expect("a thread can be started");
        let _guard = runtime.enter();
        kit::transport::check(pair).expect_passed();
    }
}
