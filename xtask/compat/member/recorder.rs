//! Serves the requests that only a release needs. This module is never built with today's crates,
//! so it follows their API only when the next release is recorded.
//!
//! | request after `recorder` | effect |
//! |---|---|
//! | `write DIRECTORY` | gives an entry point without keys its data |
//! | `stop DIRECTORY` | stops cleanly, and ends the process |
//! | `remove-n2` | changes the members of a `Replica` or a `Store` |
//! | `add-to-part ID ADDRESS` | adds a host to this part, and to no other |

use std::any::Any;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use quorate::NodeId;
use quorate::quorate_host::internal::{AdminClient, MemberChange, Security, Selection};
use quorate_consensus::raft::{HardState, Record, SnapshotMeta};
use quorate_consensus::{Entry, LogId, Membership, Payload, Term};
use quorate_core::{Storage as _, WriteId};
use quorate_object_store::object_store::{ObjectStore as _, ObjectStoreExt as _};
use quorate_object_store::{Election, Lock};
use quorate_postgres::quorate_resilience::{Quota, SharedLimiter};
use quorate_transactions::workflow::EntryKind;
use quorate_transactions::xa::Branch;
use quorate_wal::{Batch, Compaction, Index, Keyed};

use crate::adapter::Result;
use crate::server::{END, Part};
use crate::workflows::{FINISHED, OPEN, id_of};
use crate::*;

/// Runs the statement for the type that `service` has.
macro_rules! by_type {
    ($service:expr, $it:ident; $($type:ty => $statement:expr,)*) => {
        $(if let Some($it) = $service.downcast_ref::<$type>() { $statement; })*
    };
}

/// Leaves the sagas of [`FINISHED`] and [`OPEN`] in the states that their names say.
macro_rules! write_trips {
    ($trips:expr) => {
        for kind in FINISHED.into_iter().chain(OPEN) {
            let id = id_of(kind, $trips.node);
            let saga = $trips.sagas.submit("trip", &id, $trips.node.to_string()).await?;
            if kind == "parked" {
                while saga.status().await?.last_error.is_none() {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                saga.park().await?;
                continue;
            }

            while !saga.history().await?.iter().any(|entry| entry.kind == EntryKind::Waiting) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            if FINISHED.contains(&kind) {
                saga.signal("approved", kind == "done").await?;
                _ = saga.result::<(String, Option<Option<u8>>)>().await;
            }
        }
    };
}

pub(crate) async fn answer(part: &Part, words: &[&str]) -> Result {
    let service: &dyn Any = &*part.service;
    match *words {
        ["write", ref data @ ..] => write(service, Path::new(&data.join(" "))).await?,
        ["stop", ref data @ ..] => stop(service, Path::new(&data.join(" "))).await?,
        ["remove-n2"] => {
            by_type!(service, it;
                replica::Log => it.replica.set_replicas([NodeId(1), NodeId(3)]).await?,
                store::Quorums => it.0.remove_member(NodeId(2)).await?,
            );
        }
        ["add-to-part", id, address] => {
            let host = host::running().ok_or("there is no host")?;
            let own = [host.status().await.hosts[&host.node()].clone()];
            let timeout = Duration::from_secs(30);
            let admin = AdminClient::connect(&own, &Security::default(), None, timeout).await?;
            let change = MemberChange::Add { node: id.parse()?, address: address.to_owned() };
            admin.change(change, Selection::of(&[&part.name])).await?;
        }
        _ => return Err(format!("unknown request {words:?}").into()),
    }
    Ok(())
}

async fn write(service: &dyn Any, data: &Path) -> Result {
    by_type!(service, it;
        wal::Records => write_wal(it)?,
        raft_store::RaftLog => write_raft_log(it).await?,
        workflows::Local => write_trips!(it),
        workflows::InDatabase => {
            write_trips!(it.trips);
            SharedLimiter::new(it.database.limits()?, Quota::per_second(100)).check("key").await?;
            lead_twice(it.database.election("leader")).await?;
        },
        sagas::Graphs => {
            it.sagas.start(it.finished, "trip", "finished").await?;
            it.sagas.submit(it.open, "trip", "open").await?;
            tokio::time::sleep(SETTLE_TIME).await;
        },
        xa::Transfers => {
            for names in [["first", "second"], ["third", xa::LATE]] {
                it.coordinator.commit(names.map(|name| Branch::new(&it.files, name))).await?;
            }
            tokio::time::sleep(SETTLE_TIME).await;
        },
        bucket::Objects => {
            write_trips!(it.trips);
            write_bucket_log(it).await?;
            lead_twice(it.bucket.election("leader")).await?;
            save_objects(it, data).await?;
        },
    );
    Ok(())
}

async fn stop(service: &dyn Any, data: &Path) -> Result {
    let lock = LOCK.lock().await.take();
    if let Some(lock) = lock {
        lock.unlock().await?;
    }

    if let Some(host) = host::running() {
        host.stop().await;
    } else {
        by_type!(service, it;
            node::InMemory => it.0.stop().await,
            nested::Nested => it.0.stop().await,
            on_disk::OnRedb => it.0.stop().await,
            consistent_core::Keys => it.core.stop().await,
            work_queue::Queues => it.0.stop().await,
            shards::Ranges => it.0.stop().await,
            replicated::Map => it.node.stop().await,
            register::OneValue => it.0.stop().await,
            participant::Copies => it.participant.stop().await,
            replica::Log => it.replica.stop().await,
            store::Quorums => it.0.stop().await,
            database::Requests => tokio::join!(it.sagas.stop(), it._relay.stop()),
            workflows::Local => it.sagas.stop().await,
            workflows::InDatabase => it.trips.sagas.stop().await,
            xa::Transfers => it.coordinator.stop().await,
            bucket::Objects => {
                it._host.stop().await;
                save_objects(it, data).await?;
            },
        );
    }
    END.notify_one();
    Ok(())
}

/// Leaves a snapshot, a compacted segment, a sealed one, and each kind of frame.
fn write_wal(records: &wal::Records) -> Result {
    let wal = &records.wal;
    for number in 1..=12 {
        wal.append(format!("{}={number}", number % 6))?.wait()?;
    }
    let mut writer = records.snapshots.create(Index(3), b"meta")?;
    writer.append(b"the first three records")?;
    writer.finish()?;
    records.snapshots.install(Index(3))?;
    wal.roll()?;
    wal.compact(&Compaction::default(), 0, |record| Keyed::Value(record[..1].into()))?;

    wal.append_batch(["kept", "truncated"])?.wait()?;
    wal.truncate_suffix(Index(14))?.wait()?;
    wal.roll()?;
    wal.write(Batch::new().set_state("state").skip_to(Index(20)).append("after a gap"))?.wait()?;
    Ok(wal.append("last")?.wait()?)
}

/// Leaves a vote, a snapshot, and entries of which a later leader has replaced one.
async fn write_raft_log(log: &raft_store::RaftLog) -> Result {
    let entry = |index: u64, term| Entry {
        index: quorate::Index(index),
        term: Term(term),
        payload: Payload::Data(format!("{index}@{term}").into()),
    };
    let meta = SnapshotMeta {
        last: LogId { term: Term(1), index: quorate::Index(2) },
        membership: Arc::new(Membership::of([1, 2, 3].map(NodeId))),
        writer: NodeId(1),
    };
    let records = [
        Record::HardState(HardState { term: Term(1), ..HardState::default() }),
        Record::SnapshotChunk { meta, offset: 0, data: "snapshot".into(), last: true },
        Record::Entries(vec![entry(3, 1), entry(4, 1)]),
        Record::HardState(HardState { term: Term(2), vote: Some(NodeId(2)), ..Default::default() }),
        Record::Entries(vec![entry(4, 2), entry(5, 2)]),
    ];
    for (write, record) in (1..).map(WriteId).zip(records) {
        log.0.append(write, record)?;
    }
    log.0.sync().await?;
    Ok(())
}

/// Leaves a low-water mark, the fence of a second writer, and a record that needs a segment.
async fn write_bucket_log(objects: &bucket::Objects) -> Result {
    objects.bucket.log("orders").await?.append_all(["removed", "first"]).await?;
    let log = objects.bucket.log("orders").await?;
    log.append(format!("large{}", " ".repeat(70_000))).await?;
    log.append("last").await?;
    Ok(log.truncate_prefix(2).await?)
}

async fn lead_twice(election: Election) -> Result {
    let election = election.with_ttl(bucket::TTL).with_value("address");
    election.campaign().await?.unlock().await?;
    *LOCK.lock().await = Some(election.campaign().await?);
    Ok(())
}

async fn save_objects(objects: &bucket::Objects, data: &Path) -> Result {
    let mut saved = BTreeMap::new();
    for object in objects._store.list(None).try_collect::<Vec<_>>().await? {
        let bytes = objects._store.get(&object.location).await?.bytes().await?;
        saved.insert(object.location.to_string(), bytes.to_vec());
    }
    fs::create_dir_all(data)?;
    Ok(fs::write(data.join(bucket::FILE), serde_json::to_vec(&saved)?)?)
}

/// The lease that a killed process still holds.
static LOCK: tokio::sync::Mutex<Option<Lock>> = tokio::sync::Mutex::const_new(None);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Lets background work reach the point at which it is stuck.
const SETTLE_TIME: Duration = Duration::from_secs(2);
