//! Service Mesh: a sidecar for TCP. The application knows one local address, and has no code for
//! failures. The sidecar balances its connections over three replicas, and ejects one that is down.
//!
//! ```text
//! cargo example resilience_sidecar
//! ```
//!
//! `examples/systems/shop` has a sidecar for HTTP, with mTLS, deadlines, breakers and a budget of
//! retries.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_resilience::balance::{RoundRobin, Rules};
use quorate_resilience::health::{OutlierConfig, Outliers};
use quorate_resilience::quorate_core::{NodeId, Timer as _};
use quorate_resilience::{Balancer as _, Endpoint, Endpoints, Outcome};
use quorate_transport::TokioTimer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // n2 is down: its port is reserved, but nothing listens on it.
    let down = TcpSocket::new_v4()?;
    down.bind("127.0.0.1:0".parse()?)?;
    let mut replicas = BTreeMap::from([(NodeId(2), down.local_addr()?)]);
    for node in [1, 3].map(NodeId) {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        replicas.insert(node, listener.local_addr()?);
        tokio::spawn(serve_replica(listener, node));
    }

    let outliers = Outliers::new(OutlierConfig::default())?;
    outliers.set_nodes(replicas.keys().copied());
    let timer = TokioTimer::new();
    let sidecar = Arc::new(Sidecar { replicas, outliers, balancer: RoundRobin::new(7), timer });
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let local = listener.local_addr()?;
    tokio::spawn(serve_sidecar(listener, Arc::clone(&sidecar)));

    // The whole application.
    for _ in 0..20 {
        let mut answer = String::new();
        TcpStream::connect(local).await?.read_to_string(&mut answer).await?;
        assert!(answer == "n1" || answer == "n3");
    }
    assert!(sidecar.outliers.is_ejected(timer.now(), NodeId(2)));
    println!("all 20 calls were answered");
    Ok(())
}

struct Sidecar {
    replicas: BTreeMap<NodeId, SocketAddr>,
    outliers: Outliers,
    balancer: RoundRobin,
    timer: TokioTimer,
}

impl Sidecar {
    async fn forward(&self, mut application: TcpStream) -> io::Result<()> {
        // book: service-mesh
        // A connection that was never made has had no effect, so a retry is safe.
        for _ in 0..ATTEMPTS {
            let Some(pick) = self.balancer.pick(&self.endpoints(), self.timer.now(), None) else {
                break;
            };
            let node = pick.node();
            let connected = connect(self.replicas[&node]).await;
            let outcome = if connected.is_ok() { Outcome::Success } else { Outcome::Failure };
            self.balancer.complete(pick, self.timer.now(), outcome);
            if self.outliers.record(self.timer.now(), node, outcome).is_some() {
                println!("{node} is ejected");
            }
            if let Ok(mut replica) = connected {
                return copy_bidirectional(&mut application, &mut replica).await.map(drop);
            }
        }
        // book: end
        Err(io::Error::other("no replica accepts the connection"))
    }

    /// A sidecar with many calls keeps the endpoints, and replaces them when their health changes.
    fn endpoints(&self) -> Endpoints {
        let now = self.timer.now();
        let all = self.replicas.keys().copied().map(Endpoint::new);
        let is_healthy = |node| !self.outliers.is_ejected(now, node);
        Endpoints::default().successor(now, &Rules::default(), all, is_healthy)
    }
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
}

async fn serve_sidecar(listener: TcpListener, sidecar: Arc<Sidecar>) -> io::Result<()> {
    loop {
        let (application, _) = listener.accept().await?;
        let sidecar = Arc::clone(&sidecar);
        tokio::spawn(async move {
            if let Err(error) = sidecar.forward(application).await {
                eprintln!("a connection has failed: {error}");
            }
        });
    }
}

async fn serve_replica(listener: TcpListener, node: NodeId) -> io::Result<()> {
    loop {
        let (mut caller, _) = listener.accept().await?;
        caller.write_all(node.to_string().as_bytes()).await?;
    }
}

const ATTEMPTS: u32 = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
