//! Circuit Breaker: a server stops and starts again. The breaker rejects calls while the server is
//! down, and lets probes through to find out when it is back.
//!
//! ```text
//! cargo example resilience_breaker
//! ```

use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU16;
use std::thread;
use std::time::{Duration, Instant as Clock};

use quorate_resilience::breaker::{Config, Window};
use quorate_resilience::{CircuitBreaker, Instant, Observer, breaker::State};

/// Prints changes of the breaker's state. A service would write them to its log.
struct Print;

impl Observer for Print {
    fn changed(&self, now: Instant, _: State, to: State) {
        match to {
            State::Open { until } => println!("{now}: open until {until}"),
            _ => println!("{now}: {to:?}"),
        }
    }
}

/// Answers `calls` connections with one byte each, and stops.
#[expect(clippy::disallowed_methods, reason = "the server is a thread")]
fn serve(listener: TcpListener, calls: usize) -> thread::JoinHandle<io::Result<()>> {
    thread::spawn(move || {
        let mut connections = listener.incoming().take(calls);
        connections.try_for_each(|connection| connection?.write_all(b"!"))
    })
}

fn request(server: SocketAddr) -> io::Result<u8> {
    let mut answer = [0];
    TcpStream::connect(server)?.read_exact(&mut answer)?;
    Ok(answer[0])
}

#[expect(clippy::disallowed_methods, reason = "the client runs in real time")]
fn main() -> Result<(), Box<dyn Error>> {
    let start = Clock::now();
    let now = || Instant::default() + start.elapsed();
    // book: circuit-breaker
    let breaker = CircuitBreaker::new(
        Config {
            window: Window::Consecutive(NonZeroU16::new(3).ok_or("a number above 0")?),
            half_open_calls: 2,
            open_for: Duration::from_millis(300),
            ..Config::default()
        },
        Print,
    )?;
    // Here, every error counts as a failure of the server. An answer such as "not found" should
    // not.
    let call = |server| breaker.call_blocking(now, Result::is_err, || request(server));
    // book: end

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let server = listener.local_addr()?;
    let first = serve(listener, 5);
    (0..5).try_for_each(|_| call(server).map(|answer| assert_eq!(answer, b'!')))?;
    first.join().map_err(|_| "the server panicked")??;

    // The server is down. Three calls fail and open the breaker; the others are rejected.
    let answers: Vec<_> = (0..1_000).map(|_| call(server)).collect();
    println!("3 calls failed, {} were rejected", breaker.snapshot(now()).rejected);
    assert!(answers.iter().all(Result::is_err));
    assert_eq!(breaker.snapshot(now()).rejected, 997);

    // The server is back. A rejected caller learns when to try again. Two successful probes close
    // the breaker.
    let second = serve(TcpListener::bind(server)?, 100);
    let mut answered = 0;
    while answered < 100 {
        match breaker.acquire(now()) {
            Ok(permit) => {
                request(server)?;
                permit.success(now());
                answered += 1;
            }
            Err(rejected) => thread::sleep(rejected.retry_after.ok_or("forced open")?),
        }
    }
    second.join().map_err(|_| "the server panicked")??;
    assert_eq!(breaker.state(now()), State::Closed);
    println!("ok");
    Ok(())
}
