//! Cases in which the runtime changes: names move, descriptors run out, and tasks are dropped.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::{BoxFuture, Either, FutureExt as _, join};
use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Runtime, Timer};
use quorate_sim::{ByteStream, Knobs, Network, VirtualRuntime, VirtualTime};
use quorate_transport::rpc::{Cause, Client, RequestError};

use super::cases::answers;
use super::{PATIENCE, Place, echo, simulate};

/// A runtime in which every name has the same address.
#[derive(Clone)]
struct Changing {
    inner: VirtualRuntime,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    address: String,
    connects: u32,
    /// The number of calls of `accept` that will fail.
    failing_accepts: u32,
    /// The number of bytes after which writes to dialed sockets fail.
    writable_bytes: Option<usize>,
    /// The next write drops this future, as another thread could, and takes no byte.
    dropped_in_write: Option<BoxFuture<'static, ()>>,
    /// The time that has passed while no task could run.
    blocked_nanos: u64,
}

struct Dialed(ByteStream, Arc<Mutex<State>>);

impl AsyncRead for Dialed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Dialed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        let dropped = self.1.lock().dropped_in_write.take();
        if dropped.is_some() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let left = self.1.lock().writable_bytes;
        if left == Some(0) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let from = &from[..from.len().min(left.unwrap_or(usize::MAX))];
        let count = ready!(Pin::new(&mut self.0).poll_write(cx, from))?;
        self.1.lock().writable_bytes = left.map(|left| left - count);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_close(cx)
    }
}

impl Timer for Changing {
    fn now(&self) -> Instant {
        self.inner.now() + Duration::from_nanos(self.state.lock().blocked_nanos)
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        let nanos = at.as_nanos().saturating_sub(self.state.lock().blocked_nanos);
        self.inner.sleep_until(Instant::from_nanos(nanos))
    }
}

impl Runtime for Changing {
    type Stream = Either<Dialed, ByteStream>;
    type Listener = <VirtualRuntime as Runtime>::Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.spawn(task);
    }

    async fn connect(&self, _: &str) -> io::Result<Self::Stream> {
        self.state.lock().connects += 1;
        let address = self.state.lock().address.clone();
        Ok(Either::Left(Dialed(self.inner.connect(&address).await?, Arc::clone(&self.state))))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        self.inner.listen(address)
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Self::Stream, SocketAddr)> {
        let failing = self.state.lock().failing_accepts.checked_sub(1);
        let Some(failing) = failing else {
            return self.inner.accept(listener).await.map(|(it, from)| (Either::Right(it), from));
        };
        self.state.lock().failing_accepts = failing;
        Err(io::Error::other("too many open files"))
    }
}

fn changing(place: Place<VirtualRuntime>) -> Place<Changing> {
    Place::new(Changing { inner: place.runtime, state: Arc::default() })
}

#[test]
fn a_name_is_resolved_at_every_attempt() {
    simulate(async |place| {
        let place = changing(place);
        let client = Client::new(place.runtime.clone(), "db.internal:7100");
        let servers = [(); 2].map(|()| place.server(echo));
        for server in servers {
            place.runtime.state.lock().address = server.address().to_string();
            answers(&client).await;
            drop(server);
            place.sleep(10).await;
        }
    });
}

#[test]
fn a_missing_server_is_dialed_less_and_less_often() {
    simulate(async |place| {
        let place = changing(place);
        let client = Client::new(place.runtime.clone(), "db.internal:7100");
        for _ in 0..6000 {
            assert!(client.call("tea", PATIENCE).await.is_err());
            place.sleep(10).await;
        }
        // The waits are between 50 ms and 2 s, and most are long.
        let connects = place.runtime.state.lock().connects;
        assert!((30..200).contains(&connects), "{connects} attempts in a minute");
    });
}

#[test]
fn failures_to_accept_are_counted_and_accepting_resumes_after_a_pause() {
    simulate(async |place| {
        let place = changing(place);
        place.runtime.state.lock().failing_accepts = 10;
        let server = place.server(echo);
        place.runtime.state.lock().address = server.address().to_string();
        let until = place.runtime.now() + 10 * place.config.min_backoff;
        answers(&place.client(server.address())).await;
        assert!(until <= place.runtime.now());
        assert_eq!(server.stats().accept_errors, 10);
    });
}

#[test]
fn calls_end_when_the_runtime_drops_their_task_and_the_next_call_spawns_another() {
    let time = VirtualTime::new();
    let network = Network::new(&time, 2, 7, &Knobs::calm());
    let [here, there] = [1, 2].map(|node| Place::new(network.runtime(NodeId(node))));
    let server = there.with(|it| it.max_requests = 1).server(echo);
    let client = here.client(server.address());
    time.run(async {
        let crash = async {
            here.eventually("a request runs", || server.stats().open == 1).await;
            here.runtime.crash();
        };
        let calls = join(client.call("", PATIENCE), client.call("waits", PATIENCE));
        let ((sent, waiting), ()) = join(calls, crash).await;
        assert!(matches!(sent, Err(RequestError::Unknown(Cause::Disconnected))), "{sent:?}");
        assert!(matches!(waiting, Err(RequestError::NotSent(Cause::Disconnected))), "{waiting:?}");
        answers(&client).await;
    });
}

#[cfg(feature = "tracing")]
#[test]
fn tracing_has_an_event_for_each_connection() {
    use std::fmt::{Debug, Write as _};

    use quorate_transport::tcp;
    use tracing::field::Field;
    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Metadata, Subscriber};

    struct Lines(Arc<Mutex<Vec<String>>>);
    impl Subscriber for Lines {
        fn event(&self, event: &Event<'_>) {
            let mut line = event.metadata().level().to_string();
            event.record(&mut |_: &Field, value: &dyn Debug| _ = write!(line, " {value:?}"));
            self.0.lock().push(line);
        }
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }
        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }
        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    let lines = Arc::<Mutex<Vec<String>>>::default();
    // With only one subscriber, threads of other tests would switch the events off for all.
    let _second = tracing::Dispatch::new(Lines(Arc::default()));
    let _guard = tracing::subscriber::set_default(Lines(Arc::clone(&lines)));
    simulate(async |place| {
        let server = place.server(echo);
        answers(&place.client(server.address())).await;
        place.sleep(10).await;
        _ = place.with(|it| it.cluster = 7).client(server.address()).call("tea", PATIENCE).await;
        place.sleep(10).await;
    });
    let mut sorted = lines.lock().clone();
    sorted.sort();
    let peer = "10.0.0.1:49152";
    let other_cluster =
        |found, expected| quorate_transport::HelloError::Cluster { found, expected };
    let expected = [
        format!("DEBUG connection began \"client\" {peer}"),
        format!("DEBUG connection began \"server\" {peer}"),
        format!("DEBUG connection ended \"client\" {peer} this side has closed the connection"),
        format!("DEBUG connection ended \"server\" {peer} the peer has closed the connection"),
        format!("WARN connection refused \"client\" {peer} {}", other_cluster(0, 7)),
        format!("WARN connection refused \"server\" {peer} {}", other_cluster(7, 0)),
    ];
    assert_eq!(sorted, expected);

    #[cfg(feature = "tls")]
    crate::tls::assert_refusals_have_events(&lines);

    simulate(async |place| {
        let nodes = [1, 2].map(|node| {
            let config = tcp::Config::new(NodeId(node), ([0; 4], 0).into(), [].into(), 1);
            tcp::Tcp::start(place.runtime.clone(), config).expect("there are free ports")
        });
        nodes[0].set_peer(NodeId(2), nodes[1].local_address());
        nodes[1].set_peer(NodeId(1), nodes[0].local_address());
        place.sleep(100).await;
        nodes[0].close();
        place.sleep(100).await;
    });
    for line in [
        "began \"node\" n2",
        "ended \"node\" n2 this side has closed the connection",
        "ended \"node\" n1 the peer has closed the connection",
    ] {
        assert!(lines.lock().contains(&format!("DEBUG connection {line}")), "{lines:?}");
    }
}

/// Tokio lets a task do 128 operations in one poll. This service uses all of them in every poll.
#[cfg(feature = "tokio")]
#[tokio::test]
async fn a_busy_service_does_not_starve_its_connection() {
    let place = Place::new(quorate_transport::Tokio);
    let server = place.server(async |request: quorate_transport::rpc::Request| {
        while request.body.is_empty() {
            tokio::task::coop::consume_budget().await;
        }
        request.body
    });
    let client = place.client(server.address());
    let others = async {
        place.eventually("the busy request runs", || server.stats().open == 1).await;
        answers(&client).await;
    };
    tokio::select! {
        outcome = client.call("", 2 * PATIENCE) => panic!("{outcome:?}"),
        () = others => {}
    }
}

/// One write of TLS is several writes of the socket. Here the server has all of the first request
/// when a later one fails.
#[cfg(feature = "tls")]
#[test]
fn a_failed_write_of_tls_leaves_its_requests_unknown() {
    simulate(async |place| {
        let place = place.with(|it| it.tls = Some(crate::tls::Authority::new().issue("10.0.0.1")));
        let server = place.server(echo);
        let place = Place { runtime: changing(place.clone()).runtime, config: place.config };
        place.runtime.state.lock().address = server.address().to_string();
        let client = place.client(server.address());
        answers(&client).await;
        place.runtime.state.lock().writable_bytes = Some(20_000);
        let calls = join(client.call("pay", PATIENCE), client.call(vec![7; 200_000], PATIENCE));
        let (outcome, _) = calls.await;
        assert!(matches!(outcome, Err(RequestError::Unknown(Cause::Disconnected))), "{outcome:?}");
        place.sleep(100).await;
        assert_eq!(server.stats().responses, 2, "the request ran once");
    });
}

/// The second request gets the id that the first one had in the refused write.
#[test]
fn a_call_that_is_dropped_during_its_write_does_not_cancel_the_next_one() {
    simulate(async |place| {
        let place = changing(place);
        let server = place.server(echo);
        place.runtime.state.lock().address = server.address().to_string();
        let client = place.client(server.address());
        answers(&client).await;
        let clone = client.clone();
        let mut first = async move { _ = clone.call("dropped", PATIENCE).await }.boxed();
        assert!(futures::poll!(&mut first).is_pending());
        place.runtime.state.lock().dropped_in_write = Some(first);
        answers(&client).await;
        let stats = server.stats();
        assert_eq!((client.stats().cancelled, stats.cancelled, stats.responses), (1, 0, 2));
    });
}

#[test]
fn the_time_of_a_close_counts_while_a_connection_is_blocked() {
    simulate(async |place| {
        let place = changing(place);
        let server = place.server(echo);
        place.runtime.state.lock().address = server.address().to_string();
        let client = place.client(server.address());
        let close = async {
            place.eventually("the request runs", || server.stats().open == 1).await;
            let began = place.runtime.now();
            let mut closing = server.close(Duration::from_millis(500)).boxed();
            assert!(futures::poll!(&mut closing).is_pending());
            place.runtime.state.lock().blocked_nanos = 400_000_000;
            closing.await;
            place.runtime.now().saturating_duration_since(began)
        };
        let (_, took) = join(client.call("", PATIENCE), close).await;
        assert_eq!(took, Duration::from_millis(500));
    });
}

#[tokio::test]
async fn a_client_resolves_a_host_name() {
    let server = Place::new(quorate_transport::Tokio).server(echo);
    let address = format!("localhost:{}", server.address().port());
    answers(&Client::new(quorate_transport::Tokio, address)).await;
}
