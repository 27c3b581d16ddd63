//! Nodes with transactions in virtual time, on stores that count their work.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use imbl::OrdMap;
use parking_lot::Mutex;
use quorate::store::{Change, Order, Store, View, Visit};
use quorate::{Host, NodeId, Tuning};
use quorate_shards::transactions::{Rows, Transactions, TransactionsConfig};
use quorate_shards::{Layout, Shards};
use quorate_transport::any_runtime::AnyRuntime;

use crate::parts::world::World;

pub(super) struct VirtualCluster {
    pub(super) nodes: BTreeMap<u64, Node>,
    pub(super) world: World,
    pub(super) stores: BTreeMap<u64, CountingStore>,
    layout: Layout,
    tune: fn(&mut Tuning),
    idle_hosts: BTreeMap<u64, Host>,
}

pub(super) struct Node {
    pub(super) db: Transactions,
    pub(super) shards: Shards<Rows>,
    pub(super) runtime: AnyRuntime,
    _host: Host,
}

/// Clones share their pairs, which so outlive a crash.
#[derive(Clone, Default)]
pub(super) struct CountingStore {
    pairs: Arc<Mutex<OrdMap<Bytes, Bytes>>>,
    work: Arc<Mutex<Work>>,
}

#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) searches: u64,
    pub(super) pairs: u64,
}

struct CountingView {
    pairs: OrdMap<Bytes, Bytes>,
    work: Arc<Mutex<Work>>,
}

impl VirtualCluster {
    /// Runs nodes on the first `count` of three hosts.
    pub(super) fn new(seed: u64, count: u64, layout: Layout, tune: fn(&mut Tuning)) -> Self {
        let mut world = World::new(seed);
        world.parts.entry(PART.into()).or_default().members =
            Some((1..=count).map(NodeId).collect());
        let idle_hosts = (1..=3).map(|id| (id, world.start(id))).collect();
        world.pass(6);
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            world,
            stores: BTreeMap::new(),
            layout,
            tune,
            idle_hosts,
        };

        for id in 1..=count {
            cluster.start(id);
        }
        cluster.world.pass(3);
        cluster
    }

    pub(super) fn start(&mut self, id: u64) {
        let host = self.idle_hosts.remove(&id).unwrap_or_else(|| self.world.start(id));
        let store = self.stores.entry(id).or_default().clone();
        let shards =
            self.world.run(Shards::on_with(&host, PART, self.layout, store, self.tune)).unwrap();

        let db = Transactions::new(shards.clone(), TransactionsConfig::default());
        let runtime = AnyRuntime::new(self.world.network.runtime(NodeId(id)));
        self.nodes.insert(id, Node { db, shards, runtime, _host: host });
    }

    pub(super) fn crash(&mut self, id: u64) {
        self.world.crash(id, self.nodes.remove(&id));
    }

    pub(super) fn pass_millis(&self, millis: u64) {
        self.world.run(self.nodes[&1].sleep(millis));
    }

    /// Writes the accounts, and waits until the stores and the version of the cluster have settled.
    pub(super) fn fill(&self, accounts: Range<u64>) {
        self.world.run(super::fill(&self.nodes[&1].db, accounts));
        self.world.pass(3);
    }
}

impl Node {
    pub(super) async fn sleep(&self, millis: u64) {
        self.runtime.sleep(Duration::from_millis(millis)).await;
    }
}

impl CountingStore {
    /// Returns the work since the last call.
    pub(super) fn take_work(&self) -> Work {
        std::mem::take(&mut self.work.lock())
    }
}

impl Store for CountingStore {
    fn open(&mut self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        Ok(Box::new(CountingView {
            pairs: self.pairs.lock().clone(),
            work: Arc::clone(&self.work),
        }))
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        let mut pairs = self.pairs.lock();
        for Change { key, value } in changes.iter().cloned() {
            match value {
                Some(value) => pairs.insert(key, value),
                None => pairs.remove(&key),
            };
        }
        Ok(())
    }
}

impl View for CountingView {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.work.lock().searches += 1;
        Ok(self.pairs.get(key).cloned())
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        self.work.lock().searches += 1;
        let bounds = (Bound::Included(keys.start), Bound::Excluded(keys.end));
        let mut pairs =
            self.pairs.range::<_, [u8]>(bounds).inspect(|_| self.work.lock().pairs += 1);
        _ = match order {
            Order::Ascending => pairs.try_for_each(|(key, value)| visit(key, value)),
            Order::Descending => pairs.rev().try_for_each(|(key, value)| visit(key, value)),
        };
        Ok(())
    }
}

const PART: &str = "rows";
