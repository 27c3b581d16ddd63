//! Each kind of part, as a collection of numbers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate::consensus::Register;
use quorate::crdt::Replicated;
use quorate::host::BoxError;
use quorate::replication::{Index, Replica, Store};
use quorate::transactions::{Participant, Resource};
use quorate::{Bytes, Host, Node, NodeId, Query, StateMachine};
use quorate_crdt::OrSet;
use quorate_redb::Redb;
use quorate_replication::Copies;
use quorate_shards::{Layout, Shards};
use quorate_transactions::saga::{self, Definition, SagaId, Sagas};
use quorate_transport::any_runtime::AnyRuntime;
use serde::{Deserialize, Serialize};

#[derive(Clone)]
pub(super) enum Handle {
    List(Node<Numbers>),
    Shards(Shards<Numbers>),
    Set(Replicated),
    Log(Replica),
    Store(Store),
    Register(Register<Vec<u32>>),
    /// Any host coordinates, and the hosts 1 and 2 have the data.
    Bank(Participant<Numbers>),
    Sagas(Sagas, Finished),
}

/// The sagas whose step has ended at any host.
pub(super) type Finished = Arc<Mutex<BTreeSet<u32>>>;

#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Numbers(Vec<u32>);

#[derive(Deserialize, Serialize)]
struct All;

impl Handle {
    pub(super) async fn open(
        host: &Host,
        part: &str,
        runtime: &AnyRuntime,
        finished: &Finished,
    ) -> Result<Self, BoxError> {
        Ok(match part {
            "list" => Self::List(Node::on(host, part).await?),
            "shards" => {
                let shards = Shards::on(host, part, Layout::hashed(2), Redb::new()).await?;
                shards.serve::<All>();
                Self::Shards(shards)
            }
            "set" => Self::Set(Replicated::on(host, part).await?),
            "log" => Self::Log(Replica::on(host, part).await?),
            "store" => Self::Store(Store::on(host, part).await?),
            "register" => Self::Register(Register::on(host, part).await?),
            "bank" => Self::Bank(Participant::on(host, part).await?),
            _ => Self::Sagas(
                open_sagas(host, runtime.clone(), Arc::clone(finished)).await?,
                Arc::clone(finished),
            ),
        })
    }

    /// Takes the weakest acknowledgment that survives a crash.
    pub(super) async fn write(&self, number: u32) -> Result<(), BoxError> {
        let bytes = Bytes::copy_from_slice(&number.to_be_bytes());
        match self {
            Self::List(node) => node.write(number).await?,
            Self::Shards(shards) => shards.write(KEYS[number as usize % 2], number).await?,
            Self::Set(node) => {
                node.value::<OrSet<u32>>("set").write(move |set| set.add(number)).await?;
            }
            Self::Log(log) => _ = log.append(bytes, Copies::All).await?,
            Self::Store(store) => _ = store.put(bytes, "", Copies::One).await?,
            Self::Register(register) => {
                let found = register.read().await?;
                let numbers = [found.value.unwrap_or_default(), vec![number]].concat();
                register.compare_and_set(found.version, numbers).await?;
            }
            Self::Bank(bank) => bank.transact([1, 2].map(|id| (NodeId(id), number))).await?,
            Self::Sagas(sagas, _) => sagas.submit(SagaId(number.into()), "trip", "").await?,
        }
        Ok(())
    }

    /// Returns the numbers, or `None` if this host is not meant to have them.
    pub(super) async fn read(&self, id: u64) -> Result<Option<Vec<u32>>, BoxError> {
        let number_of = |bytes: &Bytes| Some(u32::from_be_bytes(bytes[..].try_into().ok()?));
        Ok(Some(match self {
            Self::List(node) => node.read(|numbers| numbers.0.clone()).await?,
            Self::Shards(shards) => {
                [shards.read(KEYS[0], All).await?, shards.read(KEYS[1], All).await?].concat()
            }
            Self::Set(node) => {
                node.value::<OrSet<u32>>("set").read(|set| set.iter().copied().collect()).await?
            }
            Self::Log(log) if log.status().log.commit_index == Index(0) => Vec::new(),
            Self::Log(log) => {
                log.read(Index(1)).await?.iter().filter_map(|it| number_of(&it.data)).collect()
            }
            Self::Store(store) => store
                .scan(None, 10_000)
                .await?
                .iter()
                .filter_map(|(key, _)| number_of(key))
                .collect(),
            Self::Register(register) if id <= 3 => register.read().await?.value.unwrap_or_default(),
            Self::Bank(bank) if id <= 2 => bank.read(|numbers| numbers.0.clone()).await?,
            Self::Register(_) | Self::Bank(_) => return Ok(None),
            Self::Sagas(_, finished) => finished.lock().iter().copied().collect(),
        }))
    }
}

async fn open_sagas(
    host: &Host,
    runtime: AnyRuntime,
    finished: Finished,
) -> Result<Sagas, BoxError> {
    let act = move |task: saga::Task| {
        let runtime = runtime.clone();
        let finished = Arc::clone(&finished);
        async move {
            runtime.sleep(Duration::from_secs(3)).await;
            finished.lock().insert(u32::try_from(task.saga().0).unwrap());
            Ok(Bytes::new())
        }
    };
    let config = saga::Config::new([Definition::new("trip").step("flight", &[])]);
    Ok(Sagas::on(host, "sagas", config, act).await?)
}

impl StateMachine for Numbers {
    type Command = u32;
    type Answer = ();

    fn apply(&mut self, number: u32) {
        self.0.push(number);
    }
}

impl Query<Numbers> for All {
    type Answer = Vec<u32>;

    const NAME: &str = "all";

    fn run(self, numbers: &Numbers) -> Vec<u32> {
        numbers.0.clone()
    }
}

impl Resource for Numbers {
    type Work = u32;

    fn prepare(&self, _: &u32, _: &[u32]) -> bool {
        true
    }

    fn commit(&mut self, number: u32) {
        self.0.push(number);
    }
}

pub(super) const PARTS: [&str; 8] =
    ["list", "shards", "set", "log", "store", "register", "bank", "sagas"];

const KEYS: [&str; 2] = ["even", "odd"];
