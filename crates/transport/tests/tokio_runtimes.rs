//! Tokio runtimes that are idle, and those whose clock is paused.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use quorate_core::Timer;
use quorate_transport::rpc::{Cause, Client, RequestError, Server};
use quorate_transport::{Tokio, TokioTimer};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, advance, sleep};

use crate::calls::{PATIENCE, Place, echo};

const SHORT: Duration = Duration::from_millis(100);
const HOUR: Duration = Duration::from_secs(3600);

fn one_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("there is room for a runtime")
}

/// Runs `work` on another thread, and fails if it hangs.
fn finishes<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().spawn(move || sender.send(work())).expect("a thread can be started");
    receiver.recv_timeout(PATIENCE).expect("the work ends")
}

#[test]
fn a_call_ends_at_its_deadline_while_the_runtime_of_its_client_is_idle() {
    let servers = Runtime::new().expect("threads can be started");
    let server = servers.block_on(async { Place::new(Tokio).server(echo) });
    let client = Client::new(Tokio, server.address());
    let home = one_thread();
    home.block_on(client.call("tea", PATIENCE)).expect("the server runs");

    let callers: [fn(Client) -> _; 3] = [
        |client| one_thread().block_on(client.call("tea", SHORT)),
        |client| {
            let without_timers = Builder::new_current_thread().build().expect("there is room");
            without_timers.block_on(client.call("tea", SHORT))
        },
        |client| futures::executor::block_on(client.call("tea", SHORT)),
    ];
    for caller in callers {
        let client = client.clone();
        let outcome = finishes(move || caller(client));
        assert!(matches!(outcome, Err(RequestError::NotSent(Cause::Deadline))), "{outcome:?}");
    }
    home.block_on(client.call("tea", PATIENCE)).expect("the task runs again");
    assert_eq!((client.stats().not_sent, client.stats().open), (3, 0));
    assert_eq!(server.stats().responses, 2, "the calls that were not sent never run");
}

#[test]
fn a_sent_call_is_unknown_if_the_runtime_of_its_client_becomes_idle() {
    let servers = Runtime::new().expect("threads can be started");
    let server = servers.block_on(async { Place::new(Tokio).server(echo) });
    let client = Client::new(Tokio, server.address());
    let home = one_thread();
    home.block_on(client.call("tea", PATIENCE)).expect("the server runs");
    let outcome = thread::scope(|scope| {
        let call = || one_thread().block_on(client.call("", Duration::from_secs(2)));
        let caller = scope.spawn(call);
        home.block_on(Place::new(Tokio).eventually("it runs", || server.stats().open == 1));
        caller.join().expect("the caller does not panic")
    });
    assert!(matches!(outcome, Err(RequestError::Unknown(Cause::Deadline))), "{outcome:?}");
}

#[test]
fn a_close_ends_in_its_time_while_the_runtime_of_its_server_is_idle() {
    let home = one_thread();
    let server = home.block_on(async { Place::new(Tokio).server(echo) });
    let client = Client::new(Tokio, server.address());
    home.block_on(client.call("tea", PATIENCE)).expect("the server runs");
    finishes(move || one_thread().block_on(Server::close(server, SHORT)));
}

#[tokio::test(start_paused = true)]
async fn the_timers_follow_a_paused_clock() {
    follows_the_clock(TokioTimer::new()).await;
    follows_the_clock(Tokio).await;
    assert_eq!(TokioTimer::new().now().as_nanos(), 0, "a new timer starts at 0");
}

async fn follows_the_clock(timer: impl Timer) {
    let began = timer.now();
    let began_on_tokio = Instant::now();
    timer.sleep_until(began + HOUR).await;
    advance(HOUR).await;
    timer.sleep_until(timer.now() + HOUR).await;
    // Tokio rounds each sleep up to a millisecond.
    for passed in [timer.now().saturating_duration_since(began), began_on_tokio.elapsed()] {
        assert_eq!(passed.as_secs(), 3 * 3600);
    }
}

/// A driver sleeps again whenever it wakes before its deadline. If its timer showed the real time,
/// it would never be idle, and tokio would never advance its clock.
#[tokio::test(start_paused = true)]
async fn a_sleep_of_the_user_ends_beside_a_task_with_heartbeats() {
    let timer = TokioTimer::new();
    let heartbeats = async {
        let mut due = timer.now();
        for _ in 0..62 {
            due = due + Duration::from_secs(60);
            timer.sleep_until(due).await;
            assert!(timer.now() >= due, "the sleep has ended early");
        }
    };
    tokio::select! {
        () = heartbeats => panic!("more than an hour has passed"),
        () = sleep(HOUR) => assert_eq!(timer.now().as_nanos() / 1_000_000_000, 3600),
    }
}
