//! One interface for all kinds of handle: each counts the items that were added.

use std::error::Error;

use quorate::coordination::{ConsistentCore, Keys, WorkQueue};
use quorate::{
    Client, ClientConfig, Data, DiskMachine, Host, Node, OnDisk, Query as _, StartError, Tuning,
};
use quorate_redb::Redb;
use quorate_shards::transactions::{Rows, Transactions, TransactionsConfig};
use quorate_shards::{Layout, Shards};

use super::PATIENCE;
use crate::cluster::{Length, Text};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Node,
    Disk,
    Core,
    Queue,
    Shards,
    Rows,
}

#[derive(Debug)]
pub(super) enum Handle {
    Node(Node<Text>),
    Disk(Node<OnDisk<Items>>),
    Core(ConsistentCore),
    Queue(WorkQueue<usize>),
    Shards(Shards<Text>),
    Rows(Shards<Rows>, Transactions),
}

pub(super) struct Items;

type Outcome<T> = Result<T, Box<dyn Error>>;

impl DiskMachine for Items {
    type Command = usize;
    type Answer = ();

    fn apply(data: &mut Data, item: usize) {
        data.put(item.to_string(), "");
    }
}

impl Kind {
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) async fn open(self, host: &Host) -> Result<Handle, StartError> {
        self.open_as(host, &self.name()).await
    }

    pub(super) fn open_as(
        self,
        host: &Host,
        name: &str,
    ) -> impl Future<Output = Result<Handle, StartError>> + Send {
        let tune = |config: &mut Tuning| config.request_timeout = PATIENCE;
        let layout = Layout::hashed(2);
        let store = Redb::new();
        Box::pin(async move {
            Ok(match self {
                Self::Node => Handle::Node(Node::on_with(host, name, tune).await?),
                Self::Disk => Handle::Disk(Node::on_disk_with(host, name, store, tune).await?),
                Self::Core => Handle::Core(ConsistentCore::on_with(host, name, tune).await?),
                Self::Queue => Handle::Queue(WorkQueue::on_with(host, name, tune).await?),
                Self::Shards => of_texts(Shards::on_with(host, name, layout, store, tune).await?),
                Self::Rows => of_rows(Shards::on_with(host, name, layout, store, tune).await?),
            })
        })
    }

    pub(super) async fn start(self, config: quorate::Config) -> Result<Handle, StartError> {
        Ok(match self {
            Self::Node => Handle::Node(Node::start(config).await?),
            Self::Disk => Handle::Disk(Node::start_on(config, Redb::new()).await?),
            Self::Core => Handle::Core(ConsistentCore::start(config).await?),
            Self::Queue => Handle::Queue(WorkQueue::start(config).await?),
            Self::Shards => of_texts(Shards::start(config, Layout::hashed(2), Redb::new()).await?),
            Self::Rows => of_rows(Shards::start(config, Layout::hashed(2), Redb::new()).await?),
        })
    }

    pub(super) async fn add_remotely(self, mut config: ClientConfig, item: usize) -> Outcome<()> {
        config.timeout = PATIENCE;
        match self {
            Self::Node => _ = Client::<Text>::new(config)?.write("x".into()).await?,
            Self::Disk => Client::<OnDisk<Items>>::new(config)?.write(item).await?,
            Self::Core => {
                let client = quorate::coordination::Client::new(config)?;
                client.lock("lock").await?.unlock().await?;
                client.put(format!("item/{item}"), "").await?;
            }
            Self::Queue => _ = WorkQueue::remote(config)?.send(item).await?,
            Self::Shards => {
                quorate_shards::Client::<Text>::new(config)?.write("key", "x".into()).await?;
            }
            Self::Rows => {
                let client = quorate_shards::Client::new(config)?;
                append(&Transactions::remote(client, TransactionsConfig::default()), "x").await?;
            }
        }
        Ok(())
    }
}

impl Handle {
    pub(super) async fn add(&self, item: usize) -> Outcome<()> {
        match self {
            Self::Node(node) => _ = node.write("x".into()).await?,
            Self::Disk(node) => node.write(item).await?,
            Self::Core(core) => _ = core.put(format!("item/{item}"), "").await?,
            Self::Queue(queue) => _ = queue.send(item).await?,
            Self::Shards(shards) => _ = shards.write("key", "x".into()).await?,
            Self::Rows(_, rows) => _ = append(rows, "x").await?,
        }
        Ok(())
    }

    pub(super) async fn count(&self) -> Outcome<usize> {
        Ok(match self {
            Self::Node(node) => node.read(|text| Length.run(text)).await?,
            Self::Disk(node) => node.read(|data| data.iter().count()).await?,
            Self::Core(core) => core.list(Keys::prefix("item/")).await?.len(),
            Self::Queue(queue) => queue.stats().await?.ready.try_into()?,
            Self::Shards(shards) => shards.read("key", Length).await?,
            Self::Rows(_, rows) => append(rows, "").await?,
        })
    }

    pub(super) async fn stop(&self) {
        match self {
            Self::Node(node) => node.stop().await,
            Self::Disk(node) => node.stop().await,
            Self::Core(core) => core.stop().await,
            Self::Queue(queue) => queue.stop().await,
            Self::Shards(shards) => shards.stop().await,
            Self::Rows(shards, _) => shards.stop().await,
        }
    }

    pub(super) async fn admit(&self, node: quorate::NodeId, address: &str) {
        match self {
            Self::Node(own) => own.add(node, address).await.unwrap(),
            Self::Disk(own) => own.add(node, address).await.unwrap(),
            Self::Core(core) => core.node().add(node, address).await.unwrap(),
            Self::Queue(queue) => queue.node().unwrap().add(node, address).await.unwrap(),
            Self::Shards(shards) => shards.add(node, address).await.unwrap(),
            Self::Rows(shards, _) => shards.add(node, address).await.unwrap(),
        }
    }
}

fn of_texts(shards: Shards<Text>) -> Handle {
    shards.serve::<Length>();
    Handle::Shards(shards)
}

fn of_rows(shards: Shards<Rows>) -> Handle {
    Handle::Rows(shards.clone(), Transactions::new(shards, TransactionsConfig::default()))
}

/// Returns the former length of the row.
async fn append(rows: &Transactions, more: &str) -> Outcome<usize> {
    let appending = rows.transact(async |transaction| {
        let text = transaction.get("key").await?.unwrap_or_default();
        transaction.put("key", [&text, more.as_bytes()].concat())?;
        Ok(text.len())
    });
    Ok(appending.await?)
}

pub(super) const KINDS: [Kind; 6] =
    [Kind::Node, Kind::Disk, Kind::Core, Kind::Queue, Kind::Shards, Kind::Rows];
