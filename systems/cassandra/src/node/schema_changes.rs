//! Changes the schema, and keeps the catalog of this node current.
//!
//! The schema is one key in a store of all nodes. The oldest node runs the changes one at a time,
//! so that of two equal `CREATE`s one fails. This is no lock: each side of a network partition has
//! an oldest node, and their results merge.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_core::NodeId;
use quorate_replication::Copies;
use tokio::time::{Instant, sleep};

use super::{Node, TICK};
use crate::call::{Answer, Call, Miss, Outcome};
use crate::catalog::Catalog;
use crate::error::{Result, Shortfall, check_limit};
use crate::level::Level;
use crate::packed::pack;
use crate::protocol::Event;
use crate::ring::StoreId;
use crate::schema::{Change, Schema};

impl Node {
    /// Returns whether the change had an effect.
    pub(crate) async fn change_schema(&self, change: &Change) -> Result<bool> {
        let oldest = self.gossip.oldest().node;
        let mut leaders = self.available_replicas(StoreId::SCHEMA);
        // `false < true`, so the oldest node is first.
        leaders.sort_by_key(|id| *id != oldest);
        let mut miss = Miss::Absent;
        for leader in leaders {
            // A change that is sent to a hanging node could not be repeated at another one.
            if leader != self.id && self.pull_schema(leader).await.is_err() {
                continue;
            }
            let within = self.options.request_timeout * 4;
            match self.call(leader, Call::Change(change.clone()), within).await {
                Ok(Answer::Changed { schema, had_effect }) => {
                    self.absorb(schema);
                    return Ok(had_effect);
                }
                Ok(_) => return Err(Answer::unexpected()),
                Err(other) => miss = miss.or_graver(other),
            }
            if matches!(miss, Miss::Refused(_) | Miss::TimedOut { .. }) {
                break;
            }
        }
        Err(miss.into_error(Shortfall { level: Level::ONE, needed: 1, found: 0 }, true))
    }

    /// Returns `None` for a node that is down, or whose version has not arrived.
    pub(crate) fn schema_version_of(&self, id: NodeId) -> Option<Bytes> {
        self.gossip.get(id, VERSION_KEY).filter(|_| self.is_up(id))
    }

    pub(super) async fn lead_change(&self, change: Change) -> Outcome {
        if self.has_full_disk(self.id) {
            return Err(Miss::DiskFull);
        }
        let _turn = self.schema_turn.lock().await;
        let reached = self.pull_schemas(self.live_peers()).await;
        self.read_schema(Copies::One).await?;
        let mut schema = self.catalog()?.schema.clone();
        let had_effect = schema.apply(&change, reached.len() + 1)?;
        if had_effect {
            if change.notice().is_created {
                check_limit("bytes in the schema", pack(&schema).len(), SCHEMA_BYTES_MAX)?;
            }
            let mut replicas = self.available_replicas(StoreId::SCHEMA);
            replicas.retain(|id| reached.contains(id) && !self.has_full_disk(*id));
            match self.write_schema(schema.clone(), Copies::Number(replicas.len() + 1)).await {
                // Hints bring the change to the others, once it is durable here.
                Ok(()) | Err(Miss::TimedOut { .. }) => {}
                Err(refusal) => return Err(refusal),
            }
            self.read_schema(Copies::One).await.map_err(|_| Miss::TimedOut { answered: 0 })?;
            // The peers thereby read their stores, before the client can use the change.
            self.pull_schemas(reached).await;
        }
        Ok(Answer::Changed { schema, had_effect })
    }

    pub(super) async fn share_schema(&self) -> Outcome {
        self.read_own_schema().await;
        Ok(Answer::Schema(self.catalog()?.schema.clone()))
    }

    pub(super) async fn refresh_schema(&self) {
        self.read_own_schema().await;
        self.pull_schemas(self.live_peers()).await;
    }

    /// Asks the peers that gossip another version. An emptied node gets its schema in this way
    /// long before its refill ends.
    pub(super) async fn follow_schema(&self) {
        let mut next_read_at = Instant::now();
        loop {
            let version = self.catalog().ok().map(|catalog| catalog.version.to_bytes());
            let mut peers = self.live_peers();
            peers.retain(|id| self.schema_version_of(*id).is_some_and(|it| Some(it) != version));
            self.pull_schemas(peers).await;
            if version.is_none() || Instant::now() >= next_read_at {
                self.reconcile_with_store().await;
                self.load_addresses().await;
                next_read_at = Instant::now() + READ_INTERVAL;
            }
            sleep(TICK).await;
        }
    }

    /// Adds the stored schema to the catalog, and returns the stored one.
    pub(super) async fn read_schema(&self, copies: Copies) -> Outcome<Schema> {
        let siblings = self.schema_replica().get(SCHEMA_KEY.into(), copies).await?;
        let stored = merge_siblings(&siblings)?;
        self.absorb(stored.clone());
        Ok(stored)
    }

    async fn read_own_schema(&self) -> Option<Schema> {
        // The read would wait for the disk.
        if self.schema_replica().log.is_full() && self.catalog().is_ok() {
            return None;
        }
        self.read_schema(Copies::One).await.ok()
    }

    /// A pulled change may have lost its only stored copy together with a disk.
    async fn reconcile_with_store(&self) {
        if let Some(stored) = self.read_own_schema().await
            && let Ok(catalog) = self.catalog()
            && catalog.schema != stored
        {
            // The next round tries again.
            _ = self.write_schema(catalog.schema.clone(), Copies::One).await;
        }
    }

    async fn write_schema(&self, schema: Schema, copies: Copies) -> Outcome<()> {
        let writing = self.schema_replica().update(SCHEMA_KEY.into(), copies, move |siblings| {
            let mut merged = merge_siblings(siblings)?;
            merged.merge(schema.clone());
            Ok(Some(merged.to_stored()))
        });
        writing.await
    }

    /// Returns the peers that have answered.
    async fn pull_schemas(&self, peers: Vec<NodeId>) -> Vec<NodeId> {
        let pull = |id| async move { self.pull_schema(id).await.map(|()| id) };
        join_all(peers.into_iter().map(pull)).await.into_iter().flatten().collect()
    }

    async fn pull_schema(&self, peer: NodeId) -> Outcome<()> {
        let answer = self.call_peer(peer, Call::Schema, self.options.request_timeout).await?;
        let Answer::Schema(schema) = answer else { return Err(Answer::unexpected().into()) };
        self.absorb(schema);
        Ok(())
    }

    /// Merges `schema` into the catalog, which therefore never goes back.
    fn absorb(&self, mut schema: Schema) {
        let mut present = self.catalog.write();
        if let Some(old) = &*present {
            schema.merge(old.schema.clone());
            if schema == old.schema {
                return;
            }
        }
        let catalog = Catalog::new(schema);
        self.gossip.set(VERSION_KEY, catalog.version.to_bytes()).expect("16 bytes fit a key");
        for notice in present.iter().flat_map(|old| catalog.changes_since(old)) {
            self.announce(Event::Schema(notice));
        }
        *present = Some(Arc::new(catalog));
    }
}

fn merge_siblings(siblings: &[Bytes]) -> Outcome<Schema> {
    let mut schema = Schema::default();
    for sibling in siblings {
        schema.merge(Schema::from_stored(sibling)?);
    }
    Ok(schema)
}

const SCHEMA_KEY: &str = "schema";
const VERSION_KEY: &str = "schema_version";
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The schemas of nine separated nodes still fit one value.
const SCHEMA_BYTES_MAX: usize = 448 << 10;
