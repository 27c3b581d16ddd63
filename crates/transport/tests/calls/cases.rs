//! Cases with correct clients and servers.

use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, FusedFuture as _, FutureExt as _, join, join_all, select};
use parking_lot::Mutex;
use quorate_core::Runtime;
use quorate_transport::rpc::RequestError::{NotSent, Rejected, Unknown};
use quorate_transport::rpc::{Cause, Client, Context, Reason, Request, Server};

use super::{PATIENCE, Place, echo};

pub(super) async fn answers(client: &Client) {
    assert_eq!(client.call("tea", PATIENCE).await.expect("the server runs").body, "tea");
}

pub(super) async fn each_response_belongs_to_its_request<R: Runtime>(place: Place<R>) {
    let started = Arc::new(Mutex::new(Vec::new()));
    let (journal, inner) = (Arc::clone(&started), place.clone());
    let server = place.with(|it| it.max_requests = 50).server(move |request: Request| {
        let number = request.body[0];
        journal.lock().push(number);
        let place = inner.clone();
        async move {
            place.sleep(u64::from(number) % 5).await;
            (u16::from(number), request.body)
        }
    });
    let client = place.client(server.address());
    let call = |number: u8| {
        let body =
            Bytes::from(vec![
                number;
                if number % 50 == 7 { 1 << 20 } else { 1 + usize::from(number) }
            ]);
        let client = client.clone();
        async move {
            let response = client.call(body.clone(), PATIENCE).await.expect("the server runs");
            assert!(response.status == u16::from(number) && response.body == body, "{number}");
        }
    };
    join_all((0..200).map(call)).await;
    assert!(started.lock().iter().copied().eq(0..200), "requests start in the order of the calls");
    for stats in [client.stats(), server.stats()] {
        assert_eq!((stats.responses, stats.open, stats.connections), (200, 0, 1));
    }
}

pub(super) async fn a_port_in_use_is_named<R: Runtime>(place: Place<R>) {
    let server = place.server(echo);
    let address = server.address();
    let error = Server::start(place.runtime, address, echo).expect_err("the port is in use");
    assert_eq!(error.to_string(), format!("cannot listen at {address}"));
}

/// The calls have no deadline, so only the failure can end them.
pub(super) async fn a_call_without_a_server_is_not_sent<R: Runtime>(place: Place<R>) {
    let address = place.server(echo).address().to_string();
    for address in [&address, "an address without a port"] {
        let client = Client::with_config(place.runtime.clone(), address, place.config.clone());
        for _ in 0..3 {
            let outcome = client.call("tea", Duration::MAX).await;
            assert!(matches!(outcome, Err(NotSent(Cause::Unreachable(_)))), "{outcome:?}");
        }
    }
}

pub(super) async fn a_dropped_server_leaves_running_requests_unknown<R: Runtime>(place: Place<R>) {
    let server = place.server(echo);
    let address = server.address();
    let client = place.client(address);
    answers(&client).await;
    let restart = async {
        place.eventually("the request runs", || server.stats().open == 1).await;
        drop(server);
        Server::with_config(place.runtime.clone(), address, echo, place.config.clone())
    };
    let (outcome, next) = join(client.call("", PATIENCE), restart).await;
    assert!(matches!(outcome, Err(Unknown(Cause::Disconnected))), "{outcome:?}");
    let _next = next.expect("the port is free at once");
    answers(&client).await;
}

/// The request never ends, and neither the call nor the first `close` has a time limit.
pub(super) async fn a_close_that_is_dropped_or_out_of_time_ends_all_requests<R: Runtime>(
    place: Place<R>,
) {
    for within in [Duration::MAX, Duration::from_millis(20)] {
        let server = place.server(echo);
        let client = place.client(server.address());
        let close = async {
            place.eventually("the request runs", || server.stats().open == 1).await;
            let mut closing = pin!(server.close(within));
            if within == Duration::MAX {
                select(&mut closing, pin!(place.sleep(50))).await;
                assert_eq!(client.stats().open, 1, "the request continues while the server closes");
            } else {
                closing.await;
            }
        };
        let ended = join(client.call("", Duration::MAX), close);
        let Either::Left(((outcome, ()), _)) = select(pin!(ended), pin!(place.sleep(20_000))).await
        else {
            panic!("the connection stays open after a close within {within:?}");
        };
        assert!(matches!(outcome, Err(Unknown(Cause::Disconnected))), "{outcome:?}");
    }
}

pub(super) async fn a_long_body_is_not_sent<R: Runtime>(place: Place<R>) {
    let limited = place.with(|it| it.max_body_bytes = 100);
    // The longest possible trace does not count as a part of the body.
    let state: Vec<_> = (0..32).map(|it| format!("k{it:0255}={it:0256}")).collect();
    let mut context = Context::default();
    context.trace = crate::trace::read("00-T-S-01", &[&state.join(",")]);
    assert_eq!(context.trace.as_ref().map(|trace| trace.state().len()), Some(16_447));
    for (server, client) in [(&place, &limited), (&limited, &place)] {
        let server = server.server(echo);
        let client = client.client(server.address());
        let outcome = client.call(vec![7; 101], PATIENCE).await;
        let is_refused = matches!(outcome, Err(NotSent(Cause::TooLarge { bytes: 101, max: 100 })));
        assert!(is_refused, "{outcome:?}");
        client.call_in(&context, vec![7; 100]).await.expect("the body fits");
        assert_eq!((server.stats().responses, server.stats().bad_frames), (1, 0));
    }
}

pub(super) async fn a_failed_service_affects_no_other_request<R: Runtime>(place: Place<R>) {
    struct PanicsWhenDropped;
    impl Drop for PanicsWhenDropped {
        fn drop(&mut self) {
            resume_unwind(Box::new(()));
        }
    }
    let inner = place.clone();
    let server = place.server(move |request: Request| {
        if request.body == "panic at once" {
            resume_unwind(Box::new(()));
        }
        let place = inner.clone();
        async move {
            place.sleep(2).await;
            match &request.body[..] {
                b"panic later" => resume_unwind(Box::new(())),
                b"long" => vec![0; 101].into(),
                b"" => (PanicsWhenDropped, echo(request).await).1,
                _ => request.body,
            }
        }
    });
    let client = place.with(|it| it.max_body_bytes = 100).client(server.address());
    answers(&client).await;
    assert!(client.call("", Duration::from_millis(50)).await.is_err());
    for body in ["panic at once", "panic later", "long"] {
        let ((), outcome) = join(answers(&client), client.call(body, PATIENCE)).await;
        assert!(matches!(outcome, Err(Unknown(Cause::Failed))), "{body}: {outcome:?}");
    }
    let stats = server.stats();
    assert_eq!((stats.unknown, stats.open, stats.connections), (3, 0, 1));
}

pub(super) async fn calls_above_the_limits_wait_or_are_refused<R: Runtime>(place: Place<R>) {
    let by_count = place.with(|it| (it.max_requests, it.max_calls) = (2, 3));
    let by_size = place.with(|it| (it.max_request_bytes, it.max_call_bytes) = (8, 12));
    for place in [by_count, by_size] {
        let server = place.server(|_| std::future::pending::<Bytes>());
        let [first, second] = [(); 2].map(|()| place.client(server.address()));
        let waiting = join_all([(); 3].map(|()| first.call("milk", PATIENCE)));
        let others = async {
            place.eventually("two requests run", || server.stats().open == 2).await;
            let outcome = first.call("milk", PATIENCE).await;
            assert!(matches!(outcome, Err(NotSent(Cause::Full))), "{outcome:?}");
            let Err(Rejected { reason, retry_after }) = second.call("milk", PATIENCE).await else {
                panic!("the server is not overloaded");
            };
            assert_eq!(
                (reason, retry_after),
                (Reason::Overloaded, Some(Duration::from_millis(100)))
            );
            assert_eq!((first.stats().open, server.stats().rejected), (3, 1));
        };
        assert!(matches!(select(waiting, pin!(others)).await, Either::Right(_)));
    }
}

pub(super) async fn a_dropped_or_late_call_frees_its_place<R: Runtime>(place: Place<R>) {
    let place = place.with(|it| (it.max_requests, it.max_calls) = (1, 1));
    let server = place.server(echo);
    let client = place.client(server.address());
    let runs = place.eventually("the request runs", || server.stats().open == 1);
    select(pin!(client.call("", Duration::MAX)), pin!(runs)).await;
    answers(&client).await;
    assert_eq!((client.stats().cancelled, server.stats().cancelled), (1, 1));

    let outcome = client.call("", Duration::from_millis(30)).await;
    // A busy machine may not even send the request in time.
    assert!(
        matches!(outcome, Err(Unknown(Cause::Deadline) | NotSent(Cause::Deadline))),
        "{outcome:?}"
    );
    answers(&client).await;
    assert_eq!((client.stats().open, server.stats().open), (0, 0));
}

pub(super) async fn the_context_passes_through_a_service<R: Runtime>(place: Place<R>) {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let journal = Arc::clone(&seen);
    let last = place.server(move |request: Request| {
        journal.lock().push(request.context.clone());
        echo(request)
    });
    let next = place.client(last.address());
    let first = place.server(move |request: Request| {
        let next = next.clone();
        async move { next.call_in(&request.context, request.body).await.expect("it runs") }
    });
    let client = place.client(first.address());
    let mut context = Context::from(Some(place.runtime.now() + PATIENCE));
    context.trace = crate::trace::read("00-T-S-01", &["shop=7"]);
    let mut invalid = Context::default();
    invalid.trace = context.trace.clone();
    invalid.trace.as_mut().expect("the parent is valid").span_id = [0; 8];
    for context in [&context, &invalid] {
        client.call_in(context, "tea").await.expect("both servers run");
    }
    let seen = seen.lock();
    assert_eq!((&seen[0].trace, &seen[1]), (&context.trace, &Context::default()));
    // The time in transit is added, and that is less than the whole test.
    assert!(seen[0].until.is_some_and(|until| until <= place.runtime.now() + PATIENCE));
}

pub(super) async fn no_call_fails_while_a_server_is_replaced<R: Runtime>(place: Place<R>) {
    let runs = Arc::new(Mutex::new(0));
    let (counter, inner) = (Arc::clone(&runs), place.clone());
    let service = move |request: Request| {
        *counter.lock() += 1;
        let place = inner.clone();
        async move {
            place.sleep(2).await;
            request.body
        }
    };
    let mut server = place.server(service.clone());
    let address = server.address();
    let client = place.client(address);
    let is_done = AtomicBool::new(false);
    // Another thread may dial while no server has the port. In virtual time, there is no such gap.
    let had_gap = AtomicBool::new(false);
    let keep_calling = || async {
        while !is_done.load(Ordering::Relaxed) {
            match client.call("tea", PATIENCE).await {
                Err(NotSent(Cause::Unreachable(error))) if had_gap.load(Ordering::Relaxed) => {
                    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
                }
                outcome => assert_eq!(outcome.expect("a server runs").body, "tea"),
            }
        }
    };
    let replace = async {
        for _ in 0..5 {
            place.eventually("the server answers", || 10 < server.stats().responses).await;
            let mut closing = pin!(server.close(PATIENCE).fuse());
            let freed_at = place.runtime.now();
            // The first poll frees the port.
            (&mut closing).now_or_never();
            let next = Server::with_config(
                place.runtime.clone(),
                address,
                service.clone(),
                place.config.clone(),
            );
            server = next.expect("the port is free");
            had_gap.fetch_or(place.runtime.now() > freed_at, Ordering::Relaxed);
            if !closing.is_terminated() {
                closing.await;
            }
        }
        is_done.store(true, Ordering::Relaxed);
        server
    };
    let (_, _server) = join(join_all([(); 8].map(|()| keep_calling())), replace).await;
    assert_eq!(client.stats().responses, *runs.lock());
}

pub(super) async fn another_cluster_is_refused<R: Runtime>(place: Place<R>) {
    let server = place.with(|it| it.cluster = 7).server(echo);
    let client = place.client(server.address());
    let error = client.call("tea", PATIENCE).await.expect_err("the clusters differ");
    let reason = "cannot connect: the peer belongs to cluster 0x7, this node to 0x0";
    assert_eq!(error.to_string(), format!("the request was not sent: {reason}"));
    assert_eq!(client.stats().refused, 1);
    place.eventually("the server counts it", || server.stats().refused == 1).await;
}

pub(super) async fn the_last_clone_closes_the_connection<R: Runtime>(place: Place<R>) {
    let server = place.with(|it| it.max_connections = 1).server(echo);
    let client = place.client(server.address());
    answers(&client.clone()).await;
    let other = || place.client(server.address());
    assert!(other().call("tea", PATIENCE).await.is_err(), "the first connection is open");
    drop(client);
    for _ in 0..1000 {
        if other().call("tea", PATIENCE).await.is_ok() {
            return;
        }
        place.sleep(10).await;
    }
    panic!("the first connection stays open");
}
