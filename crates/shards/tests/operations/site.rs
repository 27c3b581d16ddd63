//! Machines that run a `Node` or `Shards`, each with any build of the application.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt as _, LocalBoxFuture, join_all};
use parking_lot::Mutex;
use quorate::{ClientError, Config, Health, Host, Node, NodeId, ShardCounts, Status, Tuning};
use quorate_core::Timer as _;
use quorate_redb::Redb;
use quorate_shards::{Layout, RangeStatus, Shards};
use quorate_sim::{Disk, Knobs, Network, VirtualTime};

use super::programs::{
    Build, CORRECTED, Command, MISCOUNTING, New, Number, Old, Program, WithQuota, convert,
};

pub(super) struct Site {
    pub(super) time: VirtualTime,
    pub(super) network: Network,
    /// `None` for a cluster of `Node`.
    layout: Option<Layout>,
    founders: u64,
    tune: fn(&mut Tuning),
    hosts: BTreeMap<u64, Host>,
    pub(super) nodes: BTreeMap<u64, Box<dyn AnyNode>>,
    disks: Arc<Mutex<BTreeMap<(u64, String), Disk>>>,
}

/// A `Node` ignores the keys.
pub(super) trait AnyNode: Any {
    fn send(&self, key: String, command: Command) -> LocalBoxFuture<'static, Answer>;
    fn number(&self, key: String) -> LocalBoxFuture<'_, Answer>;
    fn look(&self) -> LocalBoxFuture<'_, (Option<Status>, Health)>;
}

pub(super) type Answer = Result<u64, ClientError>;

impl Site {
    pub(super) fn new(layout: Option<Layout>, founders: u64, tune: fn(&mut Tuning)) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, 6, 1, &Knobs::calm());
        let mut site = Self {
            time,
            network,
            layout,
            founders,
            tune,
            hosts: BTreeMap::new(),
            nodes: BTreeMap::new(),
            disks: Arc::default(),
        };
        for node in 1..=founders {
            site.start(node, Program::Old);
        }
        site.run(site.hosts[&1].init()).unwrap();
        site.until(|site| (1..=founders).all(|node| site.health(node).is_ready));
        site
    }

    pub(super) fn hashed(founders: u64) -> Self {
        Self::new(Some(Layout::hashed(12)), founders, |_| {})
    }

    pub(super) fn start(&mut self, node: u64, program: Program) {
        let peers = (1..=node.max(self.founders)).map(|id| (NodeId(id), address(id)));
        let config = Config::new(NodeId(node), "data", peers);

        let disks = Arc::clone(&self.disks);
        let disk =
            move |name: &str| Ok(disks.lock().entry((node, name.into())).or_default().clone());
        let builder = Host::builder(config).runtime(self.network.runtime(NodeId(node)));
        let host = self.run(builder.disks(disk).start()).unwrap();

        let handle = match program {
            Program::Old => self.open::<Old<0>>(&host),
            Program::New => self.open::<New>(&host),
            Program::WithQuota => self.open::<WithQuota>(&host),
            Program::Corrected => self.open::<Old<CORRECTED>>(&host),
            Program::Miscounting => self.open::<Old<MISCOUNTING>>(&host),
        };
        self.nodes.insert(node, handle);
        self.hosts.insert(node, host);
    }

    pub(super) fn add(&mut self, node: u64) {
        self.start(node, Program::Old);
        self.run(self.hosts[&1].add(NodeId(node), address(node))).unwrap();
    }

    pub(super) fn stop(&mut self, node: u64) {
        let host = self.hosts.remove(&node).unwrap();
        self.run(host.stop());
        self.nodes.remove(&node);
    }

    /// Restarts `nodes` in turn with `program`, and waits until each is ready.
    pub(super) fn roll(&mut self, nodes: &[u64], program: Program) {
        for &node in nodes {
            self.stop(node);
            self.start(node, program);
            self.until(|site| site.health(node).is_ready);
        }
    }

    pub(super) fn write(&self, node: u64, key: &str, command: Command) -> Answer {
        self.run(self.nodes[&node].send(key.to_owned(), command))
    }

    /// Writes `count` keys that begin with `prefix`, and returns the number of failures.
    pub(super) fn write_keys(
        &self,
        node: u64,
        prefix: &str,
        count: usize,
        command: &Command,
    ) -> usize {
        let writes = (0..count)
            .map(|key| self.nodes[&node].send(format!("{prefix}{key:04}"), command.clone()));
        self.run(join_all(writes)).iter().filter(|answer| answer.is_err()).count()
    }

    pub(super) fn read(&self, node: u64, key: &str) -> Answer {
        self.run(self.nodes[&node].number(key.to_owned()))
    }

    /// Returns `None` if the node has stopped.
    pub(super) fn status(&self, node: u64) -> Option<Status> {
        self.run(self.nodes[&node].look()).0
    }

    pub(super) fn health(&self, node: u64) -> Health {
        self.run(self.nodes[&node].look()).1
    }

    pub(super) fn counts(&self, node: u64) -> ShardCounts {
        self.status(node).unwrap().shards.unwrap()
    }

    /// Returns a sharded node with the old program.
    pub(super) fn shards(&self, node: u64) -> &Shards<Old<0>> {
        (&*self.nodes[&node] as &dyn Any).downcast_ref().unwrap()
    }

    pub(super) fn ranges(&self, node: u64) -> Vec<RangeStatus> {
        self.run(self.shards(node).range_statuses()).unwrap()
    }

    #[track_caller]
    pub(super) fn until(&self, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..600 {
            if is_reached(self) {
                return;
            }
            self.pass(200);
        }
        let statuses = self.nodes.keys().filter_map(|node| self.status(*node));
        panic!("the moment never came: {:#?}", Vec::from_iter(statuses.map(|it| it.to_string())));
    }

    pub(super) fn pass(&self, millis: u64) {
        self.run(self.sleep(millis));
    }

    pub(super) async fn sleep(&self, millis: u64) {
        self.time.timer().sleep_until(self.time.now() + Duration::from_millis(millis)).await;
    }

    pub(super) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let limit = self.sleep(300_000).map(|()| panic!("the test hangs"));
        self.time.run(smol::future::or(future, limit))
    }

    fn open<S: Build>(&self, host: &Host) -> Box<dyn AnyNode> {
        let Some(layout) = self.layout else {
            return Box::new(self.run(Node::<S>::on_with(host, "app", self.tune)).unwrap());
        };
        let shards =
            self.run(Shards::<S>::on_with(host, "app", layout, Redb::new(), self.tune)).unwrap();
        shards.serve::<Number>();
        Box::new(shards)
    }
}

impl<S: Build> AnyNode for Node<S> {
    fn send(&self, _: String, command: Command) -> LocalBoxFuture<'static, Answer> {
        let node = self.clone();
        Box::pin(async move { Ok(node.write(convert(&command)).await?) })
    }

    fn number(&self, _: String) -> LocalBoxFuture<'_, Answer> {
        Box::pin(async { Ok(self.read(S::number).await?) })
    }

    fn look(&self) -> LocalBoxFuture<'_, (Option<Status>, Health)> {
        Box::pin(async { (self.status().await.ok(), self.health().await) })
    }
}

impl<S: Build> AnyNode for Shards<S> {
    fn send(&self, key: String, command: Command) -> LocalBoxFuture<'static, Answer> {
        let node = self.clone();
        Box::pin(async move { node.write(key, convert(&command)).await })
    }

    fn number(&self, key: String) -> LocalBoxFuture<'_, Answer> {
        Box::pin(self.read(key, Number))
    }

    fn look(&self) -> LocalBoxFuture<'_, (Option<Status>, Health)> {
        Box::pin(async { (self.status().await.ok(), self.health().await) })
    }
}

fn address(node: u64) -> String {
    format!("10.0.0.{node}:7100")
}
