//! Traffic in both directions over loopback sockets, through a relay that slows it down.
//!
//! The sockets buffer megabytes, so writes wait for a long time. To be quick, the tests shorten the
//! time limits, and the link becomes fast after a few seconds. This command runs them with the
//! default limits and at one speed, and prints the figures:
//!
//! ```text
//! BYTES_PER_SECOND=16000 cargo test -p quorate-transport --test main relay:: -- --nocapture
//! ```

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_transport::Tokio;
use quorate_transport::rpc::{self, Client, Server};
use quorate_transport::tcp::{self, Tcp};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until, timeout};

use crate::traffic::{Call, call_all, exchange, serve};

/// More than the buffers of a loopback socket.
const LARGE: usize = 6 << 20;

#[tokio::test]
async fn nodes_keep_their_connection_through_a_slow_relay() {
    compare("nodes", async |relay| {
        let [one, two] = [1, 2].map(|node| {
            let mut config = tcp::Config::new(NodeId(node), any_port(), [].into(), 1);
            shorten(&mut config.ping_interval, &mut config.handshake_timeout);
            Tcp::start(Tokio, config).expect("there are free ports")
        });
        two.set_peer(NodeId(1), one.local_address());
        one.set_peer(NodeId(2), relay.start(two.local_address()).await);
        exchange([&one, &two], [&[10, LARGE, 10], &[LARGE, 10]]).await
    })
    .await;
}

#[tokio::test]
async fn calls_keep_their_connection_through_a_slow_relay() {
    compare("calls", async |relay| {
        let mut config = rpc::Config::default();
        shorten(&mut config.ping_interval, &mut config.handshake_timeout);
        let server = Server::with_config(Tokio, any_port(), serve, config.clone());
        let server = server.expect("there are free ports");
        let client = Client::with_config(Tokio, relay.start(server.address()).await, config);
        let download = Call { request_bytes: 0, response_bytes: LARGE };
        let upload = Call { request_bytes: LARGE, response_bytes: 0 };
        call_all(&client, &[download, upload]).await
    })
    .await;
}

/// Runs `traffic` through a fast relay and through a slow one.
#[expect(clippy::print_stdout, reason = "the figures are for a person")]
async fn compare(name: &str, traffic: impl AsyncFn(Arc<Relay>) -> Result<(), String>) {
    let mut carried = Vec::new();
    let began = Instant::now();
    let patience = chosen_speed().map_or(0, |speed| 3 * LARGE as u64 / speed) + 120;
    for is_slow in [false, true] {
        let relay = Arc::new(Relay { is_slow, carried_bytes: AtomicU64::new(0) });
        let result = timeout(Duration::from_secs(patience), traffic(Arc::clone(&relay))).await;
        assert_eq!(result, Ok(Ok(())), "slow: {is_slow}");
        carried.push(relay.carried_bytes.load(Ordering::Relaxed));
    }
    let [fast, slow] = carried[..] else { unreachable!("there are two runs") };
    println!("{name}: {slow} bytes in {:.0?}, and {fast} on a fast link", began.elapsed());
    assert!(fast > 2 * LARGE as u64 && slow * 5 <= fast * 6, "{slow} bytes, and {fast} if fast");
}

struct Relay {
    is_slow: bool,
    carried_bytes: AtomicU64,
}

impl Relay {
    /// Returns an address whose connections are passed on to `target`.
    async fn start(self: Arc<Self>, target: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind(any_port()).await.expect("there are free ports");
        let address = listener.local_addr().expect("the socket is bound");
        tokio::spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&self).carry(caller, target));
            }
        });
        address
    }

    async fn carry(self: Arc<Self>, mut caller: TcpStream, target: SocketAddr) -> io::Result<()> {
        let mut callee = TcpStream::connect(target).await?;
        let (from_caller, to_caller) = caller.split();
        let (from_callee, to_callee) = callee.split();
        tokio::select! {
            ended = self.copy(from_caller, to_callee) => ended,
            ended = self.copy(from_callee, to_caller) => ended,
        }
    }

    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; 1400];
        let began = Instant::now();
        let mut free_at = began;
        while let length @ 1.. = from.read(&mut buffer).await? {
            self.carried_bytes.fetch_add(length as u64, Ordering::Relaxed);
            if let Some(speed) = self.speed(began.elapsed()) {
                // Timers are a little late, so a busy link may make up for some milliseconds.
                free_at = free_at.max(Instant::now() - Duration::from_millis(5));
                free_at += Duration::from_nanos(length as u64 * 1_000_000_000 / speed);
                sleep_until(free_at).await;
            }
            to.write_all(&buffer[..length]).await?;
        }
        Ok(())
    }

    /// Returns the bytes per second of a connection at its `age`, or `None` for no limit.
    fn speed(&self, age: Duration) -> Option<u64> {
        let by_age = match age.as_millis() {
            0..3000 => Some(16_000),
            3000..3500 => Some(1_250_000),
            _ => None,
        };
        chosen_speed().or(by_age).filter(|_| self.is_slow)
    }
}

/// Makes a round trip and the allowed silence together shorter than the slow time of the link.
fn shorten(ping_interval: &mut Duration, handshake_timeout: &mut Duration) {
    if chosen_speed().is_none() {
        *ping_interval = Duration::from_millis(500);
        *handshake_timeout = Duration::from_secs(1);
    }
}

fn chosen_speed() -> Option<u64> {
    let text = std::env::var("BYTES_PER_SECOND").ok()?;
    Some(text.parse().expect("the variable is a number"))
}

fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}
