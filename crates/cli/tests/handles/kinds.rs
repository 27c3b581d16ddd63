//! One interface for the handles that have peers: each stores a mark.

use std::error::Error;

use quorate::consensus::Register;
use quorate::coordination::{ConsistentCore, WorkQueue};
use quorate::crdt::{OrSet, Replicated};
use quorate::replication::{Index, Replica, Store};
use quorate::transactions::Participant;
use quorate::{Config, Host, Node, NodeId};
use quorate_redb::Redb;
use quorate_replication::Copies;
use quorate_shards::{Layout, Shards};

use crate::hosts::Balance;
use crate::sharded_data::All;
use crate::site::Words;

pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Node,
    Core,
    Queue,
    Shards,
    Crdt,
    Register,
    Participant,
    Replica,
    Store,
}

pub(super) const KINDS: [Kind; 9] = [
    Kind::Node,
    Kind::Core,
    Kind::Queue,
    Kind::Shards,
    Kind::Crdt,
    Kind::Register,
    Kind::Participant,
    Kind::Replica,
    Kind::Store,
];

pub(super) enum Handle {
    Node(Node<Words>),
    Core(ConsistentCore),
    Queue(WorkQueue<u8>),
    Shards(Shards<Words>),
    Crdt(Replicated),
    Register(Register<u8>),
    Participant(Participant<Balance>),
    Replica(Replica),
    Store(Store),
}

impl Kind {
    pub(super) async fn start(self, config: Config) -> Outcome<Handle> {
        let layout = Layout::hashed(1);
        Ok(match self {
            Self::Node => Handle::Node(Node::start(config).await?),
            Self::Core => Handle::Core(ConsistentCore::start(config).await?),
            Self::Queue => Handle::Queue(WorkQueue::start(config).await?),
            Self::Shards => serving(Shards::start(config, layout, Redb::new()).await?),
            Self::Crdt => Handle::Crdt(Replicated::start(config).await?),
            Self::Register => Handle::Register(Register::start(config).await?),
            Self::Participant => Handle::Participant(Participant::start(config).await?),
            Self::Replica => Handle::Replica(Replica::start(config).await?),
            Self::Store => Handle::Store(Store::start(config).await?),
        })
    }

    pub(super) async fn on(self, host: &Host, name: &str) -> Outcome<Handle> {
        let layout = Layout::hashed(1);
        Ok(match self {
            Self::Node => Handle::Node(Node::on(host, name).await?),
            Self::Core => Handle::Core(ConsistentCore::on(host, name).await?),
            Self::Queue => Handle::Queue(WorkQueue::on(host, name).await?),
            Self::Shards => serving(Shards::on(host, name, layout, Redb::new()).await?),
            Self::Crdt => Handle::Crdt(Replicated::on(host, name).await?),
            Self::Register => Handle::Register(Register::on(host, name).await?),
            Self::Participant => Handle::Participant(Participant::on(host, name).await?),
            Self::Replica => Handle::Replica(Replica::on(host, name).await?),
            Self::Store => Handle::Store(Store::on(host, name).await?),
        })
    }
}

impl Handle {
    pub(super) async fn mark(&self) -> Outcome {
        match self {
            Self::Node(node) => node.write(MARK.to_owned()).await?,
            Self::Core(core) => _ = core.put(MARK, "").await?,
            Self::Queue(queue) => _ = queue.send(1).await?,
            Self::Shards(shards) => shards.write(MARK, MARK.to_owned()).await?,
            Self::Crdt(crdt) => crdt.value::<OrSet<u8>>(MARK).write(|set| set.add(1)).await?,
            Self::Register(register) => _ = register.write(1).await?,
            Self::Participant(bank) => bank.transact([1, 2, 3].map(|id| (NodeId(id), 1))).await?,
            Self::Replica(log) => _ = log.append(MARK.into(), Copies::All).await?,
            Self::Store(store) => _ = store.put(MARK, "", Copies::All).await?,
        }
        Ok(())
    }

    pub(super) async fn is_marked(&self) -> Outcome<bool> {
        Ok(match self {
            Self::Node(node) => node.read(|words| !words.0.is_empty()).await?,
            Self::Core(core) => core.get(MARK).await?.is_some(),
            Self::Queue(queue) => queue.stats().await?.ready > 0,
            Self::Shards(shards) => !shards.read(MARK, All).await?.is_empty(),
            Self::Crdt(crdt) => crdt.value::<OrSet<u8>>(MARK).read(OrSet::len).await? > 0,
            Self::Register(register) => register.read().await?.value.is_some(),
            Self::Participant(bank) => bank.read(|balance| balance.0).await? > 0,
            Self::Replica(log) => !log.read(Index(1)).await?.is_empty(),
            Self::Store(store) => !store.get(MARK, Copies::All).await?.values.is_empty(),
        })
    }

    pub(super) async fn stop(&self) {
        match self {
            Self::Node(node) => node.stop().await,
            Self::Core(core) => core.stop().await,
            Self::Queue(queue) => queue.stop().await,
            Self::Shards(shards) => shards.stop().await,
            Self::Crdt(crdt) => crdt.stop().await,
            Self::Register(register) => register.stop().await,
            Self::Participant(bank) => bank.stop().await,
            Self::Replica(log) => log.stop().await,
            Self::Store(store) => store.stop().await,
        }
    }
}

fn serving(shards: Shards<Words>) -> Handle {
    shards.serve::<All>();
    Handle::Shards(shards)
}

const MARK: &str = "mark";
