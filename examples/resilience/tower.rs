//! Layers for `tower`: a client combines a fallback, retries, a bulkhead, a circuit breaker and a
//! timeout. Its server hangs, closes a connection, answers once, and stops. The client gets one
//! late answer, and then old ones from the fallback.
//!
//! ```text
//! cargo example resilience_tower
//! ```

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::num::NonZeroU16;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use quorate_resilience::breaker::{Config, State, Window};
use quorate_resilience::retry::{self, Allowance, Budget, Class, Policy};
use quorate_resilience::tower::{
    BreakerLayer, BulkheadLayer, CallLayer, FallbackLayer, Layer as _, RetryLayer, Service,
    TimeoutLayer,
};
use quorate_resilience::{Answer, Bulkhead, CircuitBreaker, Fallback, SystemTimer};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// Connects to a server, and reads its price.
#[derive(Clone)]
struct Client;

impl Service<SocketAddr> for Client {
    type Response = u8;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<u8>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, server: SocketAddr) -> Self::Future {
        Box::pin(async move { TcpStream::connect(server).await?.read_u8().await })
    }
}

/// Leaves the first connection without an answer, closes the second, answers the third, and stops.
fn serve(listener: TcpListener) -> io::Result<()> {
    let _kept = listener.accept()?;
    drop(listener.accept()?);
    io::Write::write_all(&mut listener.accept()?.0, &[42])
}

#[expect(clippy::disallowed_methods, reason = "the server is a thread")]
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let server = thread::spawn(move || serve(listener));

    let timer = SystemTimer;
    let window = Window::Consecutive(NonZeroU16::new(3).ok_or("a number above 0")?);
    let breaker = Arc::new(CircuitBreaker::new(Config { window, ..Config::default() }, ())?);
    let policy = Policy::new(retry::Config { is_idempotent: true, ..Default::default() })?;
    let last = Arc::new(Fallback::new(Duration::from_secs(60)));
    // book: choose-guard
    // From the outside in: each retry needs a slot, and the breaker counts each timeout.
    let stack = (
        FallbackLayer::new(timer, move |_: &_| Some(Arc::clone(&last))),
        RetryLayer::new(timer, policy, |_: &io::Error| Class::Unknown, 0x5eed)
            .within(Duration::from_secs(5)) // The deadline of all attempts.
            .with_budget(Arc::new(Budget::new(Allowance::default())?)),
        BulkheadLayer::new(Arc::new(Bulkhead::new(10, 0)?)),
        BreakerLayer::new(Arc::clone(&breaker), timer, Result::is_err),
        TimeoutLayer::new(timer, Duration::from_millis(200)),
        CallLayer,
    );
    let mut prices = stack.layer(Client);

    poll_fn(|cx| prices.poll_ready(cx)).await?;
    let answer = prices.call(address).await?;
    // book: end
    println!("the third try was answered: {answer:?}");
    assert_eq!(answer, Answer::Fresh(42));
    server.join().map_err(|_| "the server panicked")??;

    // The server is down. Three tries fail and open the breaker, which rejects all other calls.
    for _ in 0..100 {
        poll_fn(|cx| prices.poll_ready(cx)).await?;
        assert!(matches!(prices.call(address).await?, Answer::Stale { value: 42, .. }));
    }
    let snapshot = breaker.snapshot(timer.now());
    println!("100 old answers, {} calls rejected", snapshot.rejected);
    assert!(matches!(snapshot.state, State::Open { .. }));
    assert_eq!(snapshot.rejected, 99);
    println!("ok");
    Ok(())
}
