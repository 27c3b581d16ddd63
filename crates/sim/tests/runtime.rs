//! The addresses, the crashes and the limits of virtual runtimes.

use std::future::{pending, poll_fn};
use std::io::ErrorKind;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::AsyncReadExt as _;
use quorate_core::{NodeId, Runtime as _};
use quorate_sim::{Knobs, Network, VirtualTime};

fn network(nodes: usize) -> (VirtualTime, Network) {
    let time = VirtualTime::new();
    let network = Network::new(&time, nodes, 7, &Knobs::calm());
    (time, network)
}

#[test]
fn a_node_is_reached_only_at_its_own_address() {
    let (time, network) = network(300);
    let [client, server] = [1, 300].map(|node| network.runtime(NodeId(node)));
    let (listener, address) = server.listen(([0; 4], 80).into()).expect("the port is free");
    assert_eq!(address.to_string(), "10.0.1.44:80");
    let foreign = client.listen(address).expect_err("the address belongs to another node");
    assert_eq!(foreign.kind(), ErrorKind::AddrNotAvailable);

    let connect = |address| time.run(client.connect(address)).map(drop).map_err(|it| it.kind());
    assert_eq!(connect("10.0.1.44:80"), Ok(()));
    let (_, from) = time.run(server.accept(&listener)).expect("the client has connected");
    assert_eq!(from.ip().to_string(), "10.0.0.1");
    assert_eq!(connect("10.0.1.44:81"), Err(ErrorKind::ConnectionRefused));
    assert_eq!(connect("127.0.0.1:80"), Err(ErrorKind::ConnectionRefused));
    assert_eq!(connect("10.0.1.45:80"), Err(ErrorKind::AddrNotAvailable));
    assert_eq!(connect("db.internal:80"), Err(ErrorKind::NotFound));
    network.cut(NodeId(300), NodeId(1));
    assert_eq!(connect("10.0.1.44:80"), Err(ErrorKind::TimedOut));
}

#[test]
fn a_crash_drops_tasks_frees_ports_and_breaks_connections() {
    let (time, network) = network(2);
    let [client, server] = [1, 2].map(|node| network.runtime(NodeId(node)));
    let (listener, address) = server.listen(([0; 4], 80).into()).expect("the port is free");
    let mut stream = time.run(client.connect("10.0.0.2:80")).expect("the server listens");
    let _accepted = time.run(server.accept(&listener)).expect("the client has connected");
    let owned = Arc::new(());
    for runtime in [&client, &server] {
        let owned = Arc::clone(&owned);
        runtime.spawn(async move {
            pending::<()>().await;
            drop(owned);
        });
    }
    time.advance(Duration::ZERO);

    server.crash();
    assert_eq!(Arc::strong_count(&owned), 2, "only the task of the client is left");
    let read = time.run(stream.read(&mut [0])).map_err(|error| error.kind());
    assert_eq!(read, Err(ErrorKind::ConnectionReset));
    assert!(time.run(server.accept(&listener)).is_err());
    server.listen(address).expect("the port is free again");
}

#[test]
#[should_panic(expected = "livelock")]
fn a_task_that_always_wakes_itself_panics() {
    let (time, network) = network(1);
    network.runtime(NodeId(1)).spawn(poll_fn(|cx| {
        cx.waker().wake_by_ref();
        Poll::Pending
    }));
    time.run(pending::<()>());
}
