//! The servers n1 to n3, and a pool at n4 whose changes the test writes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use parking_lot::Mutex;
use quorate_core::Timer as _;
use quorate_pool::quorate_membership::{self as membership, Cause, Change, Member, Swim};
use quorate_pool::quorate_transport::rpc::{self, Request, Server};
use quorate_pool::{Call, CallError, Config, NodeId, Pool};
use quorate_sim::{Knobs, Network, VirtualRuntime, VirtualTime};

pub(crate) struct Site {
    pub(crate) time: VirtualTime,
    pub(crate) network: Network,
    pub(crate) pool: Pool<VirtualRuntime>,
    pub(crate) changes: mpsc::UnboundedSender<Change>,
    /// The requests whose service has started.
    pub(crate) runs: Arc<Mutex<Vec<Request>>>,
    servers: Mutex<BTreeMap<u8, Server>>,
    pub(crate) server_config: rpc::Config,
}

impl Site {
    pub(crate) fn calm(config: Config) -> Self {
        Self::new(1, &Knobs::calm(), config)
    }

    pub(crate) fn new(seed: u64, knobs: &Knobs, mut config: Config) -> Self {
        config.seed = seed;
        let time = VirtualTime::new();
        let network = Network::new(&time, 4, seed, knobs);
        let (changes, stream) = mpsc::unbounded();
        let site = Self {
            server_config: config.rpc.clone(),
            pool: Pool::with_config(network.runtime(CALLER), stream, config).expect("it is valid"),
            runs: Arc::default(),
            servers: Mutex::default(),
            time,
            network,
            changes,
        };
        for node in 1..=3 {
            site.restart(node);
        }
        site
    }

    /// Starts a server that answers with its id after 10 ms, but never to the body `hang`.
    pub(crate) fn restart(&self, node: u8) {
        self.kill(node);
        let runtime = self.network.runtime(NodeId(node.into()));
        let runs = Arc::clone(&self.runs);
        let clock = runtime.clone();
        let service = move |request: Request| {
            let time = if request.body == "hang" { 3600 * SECOND } else { SECOND / 100 };
            runs.lock().push(request);
            let clock = clock.clone();
            async move {
                clock.sleep_until(clock.now() + time).await;
                vec![node]
            }
        };
        let address = SocketAddr::from(([10, 0, 0, node], 7100));
        let server = Server::with_config(runtime, address, service, self.server_config.clone());
        self.servers.lock().insert(node, server.expect("the port is free"));
        self.tell(Change::Up(self.member(node, "0.0.0.0:7100")));
    }

    pub(crate) fn kill(&self, node: u8) {
        if let Some(_server) = self.servers.lock().remove(&node) {
            self.network.runtime(NodeId(node.into())).crash();
        }
    }

    pub(crate) fn evict(&self, node: u8) {
        self.tell(Change::Down { member: self.member(node, ""), cause: Cause::Failed });
    }

    pub(crate) fn tell(&self, change: Change) {
        self.changes.unbounded_send(change).expect("the pool exists");
    }

    pub(crate) fn member(&self, node: u8, metadata: &'static str) -> Member {
        let mut config = membership::Config::new(NodeId(node.into()), ([10, 0, 0, node], 1).into());
        config.metadata = metadata.into();
        config.generation = self.time.now().as_nanos();
        let swim = Swim::new(config, 0, self.time.now()).expect("it is valid");
        swim.members().next().expect("it has itself").clone()
    }

    /// Returns the server that has answered.
    pub(crate) fn call(&self, call: Call) -> Result<u8, CallError> {
        fn spawnable<F: Send>(future: F) -> F {
            future
        }
        Ok(self.time.run(spawnable(self.pool.call(call)))?.body[0])
    }

    pub(crate) fn runs_of(&self, body: &str) -> usize {
        self.runs.lock().iter().filter(|request| request.body == body).count()
    }

    pub(crate) async fn sleep(&self, time: Duration) {
        self.time.timer().sleep_until(self.time.now() + time).await;
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for node in 1..=4 {
            self.network.runtime(NodeId(node)).crash();
        }
    }
}

pub(crate) const CALLER: NodeId = NodeId(4);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
