//! Imports the rows of 0.1.1.
//!
//! Each node writes the cells of its own old logs, with their timestamps, to all new replicas. The
//! writes are idempotent, so no progress is stored. A node that restarts may have lost the rows
//! that it received, and therefore all nodes begin again.

use std::collections::BTreeSet;
use std::{fs, io};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_core::NodeId;
use quorate_replication::quorate_wal::Directory;
use quorate_systems::Failure;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{Node, RETRY_PAUSE, TICK, list};
use crate::directory::forbids_downgrade;
use crate::metadata::Migration;
use crate::packed::pack;
use crate::released::{NO_STORES, OldStore, PREFIX_BYTES, SCHEMA, find_stores};
use crate::replica::store_config;
use crate::schema::Table;
use crate::uuid::Uuid;

impl Node {
    /// Returns once all nodes have imported their rows.
    pub(super) async fn migrate(&self) -> Result<(), Failure> {
        let has_stores = !find_stores(&self.data, &self.identity.founders)?.is_empty();
        if self.metadata()?.migration.is_some() {
            if !has_stores && !self.options.accept_lost_records {
                return Err(format!("this node {NO_STORES}").into());
            }
            self.identity.forbid_downgrade(&self.data)?;
        } else if has_stores && !forbids_downgrade(&self.data)? {
            return Err(NOT_IMPORTED.into());
        }

        while let Some(tables) = self.metadata()?.migration.clone() {
            match self.digest_runs() {
                Ok(runs) if self.own_card().imported_into == Some(runs) => {
                    self.finish_migration(runs).await;
                }
                Ok(runs) => {
                    self.import_stores(&tables).await?;
                    let mut card = self.card.lock();
                    card.imported_into = Some(runs);
                    card.sequence += 1;
                }
                Err(id) => self.set_obstacle(format!("the migration from 0.1.1 waits for {id}")),
            }
            sleep(TICK).await;
        }

        if let Err(error) = self.retire_old_stores() {
            self.report(format_args!("the unused directories of 0.1.1 cannot be moved: {error}"));
        }
        Ok(())
    }

    pub(super) async fn read_old_store(
        &self,
        name: String,
        replicas: BTreeSet<NodeId>,
    ) -> Result<OldStore, Failure> {
        let config = store_config(self.id, replicas, &self.options);
        let data = self.data.clone();
        let options = self.options.clone();
        spawn_blocking(move || OldStore::read(&data, &name, config, &options)).await?
    }

    /// Identifies the running processes, or names a node that is not available.
    fn digest_runs(&self) -> Result<Uuid, NodeId> {
        let mut runs = Vec::new();
        for &id in &self.identity.founders {
            let run = if id == self.id {
                Some(self.own_card().run)
            } else {
                self.read_card(id, |it| it.run)
            };
            runs.push(run.filter(|_| self.is_available(id)).ok_or(id)?);
        }
        Ok(Uuid::digest(&pack(&runs)))
    }

    async fn finish_migration(&self, runs: Uuid) {
        let is_done = |id| self.read_card(id, |card| card.imported_into) == Some(Some(runs));
        let mut busy = self.identity.founders.clone();
        busy.retain(|id| *id != self.id && !is_done(*id));
        if !busy.is_empty() {
            return self.set_obstacle(format!("the migration from 0.1.1 waits for {}", list(busy)));
        }

        if let Err(error) = self.amend(|metadata| Ok(metadata.migration.take())).await {
            self.set_obstacle(format!("the migration from 0.1.1 cannot finish: {error}"));
        }
    }

    async fn import_stores(&self, tables: &Migration) -> Result<(), Failure> {
        let catalog = self.catalog()?;
        let mut stores = find_stores(&self.data, &self.identity.founders)?;
        stores.remove(SCHEMA);
        for (name, replicas) in stores {
            self.set_obstacle(format!("importing {name} of 0.1.1"));
            let old = self.read_old_store(name.clone(), replicas).await?;

            let mut imports = FuturesUnordered::new();
            let mut skipped = old.store.status().set_aside;
            for (key, found) in old.store.iter(None) {
                let id = key.get(..PREFIX_BYTES).and_then(|prefix| tables.get(prefix));
                let Some(table) = id.and_then(|id| catalog.tables.get(id)) else {
                    skipped += 1;
                    continue;
                };
                imports.push(self.import_partition(table, key.slice(PREFIX_BYTES..), found.values));
                if imports.len() == IMPORTS_MAX {
                    imports.next().await;
                }
            }
            while imports.next().await.is_some() {}

            if skipped > 0 {
                self.report(format_args!(
                    "{name}: {skipped} partitions are not imported, because they were set aside or \
                     their tables are not in the schema"
                ));
            }
        }
        Ok(())
    }

    /// Gives up only once the migration has ended, which an earlier import has then caused.
    async fn import_partition(&self, table: &Table, routing_key: Bytes, siblings: Vec<Bytes>) {
        while self.metadata().is_ok_and(|metadata| metadata.migration.is_some()) {
            let Err(error) = self.import(table, &routing_key, &siblings).await else { return };
            let Table { keyspace, name, .. } = table;
            self.set_obstacle(format!("importing {keyspace}.{name} of 0.1.1, after: {error}"));
            sleep(RETRY_PAUSE).await;
        }
    }

    fn retire_old_stores(&self) -> io::Result<()> {
        let stores = find_stores(&self.data, &self.identity.founders)?;
        if stores.is_empty() {
            return Ok(());
        }

        let retired = self.data.join(RETIRED);
        Directory::new(&retired)?;
        for name in stores.keys() {
            fs::rename(self.data.join(name), retired.join(name))?;
        }
        self.report(format_args!(
            "the cluster is migrated, and never reads the files in {} again",
            retired.display()
        ));
        Ok(())
    }
}

const NOT_IMPORTED: &str = "the cluster was migrated without these files of 0.1.1: save any rows \
    that only they have with 0.1.1 and COPY TO, and move `schema` and `rows-*` away";
const RETIRED: &str = "0.1.1";

/// Concurrent imports share their syncs.
const IMPORTS_MAX: usize = 64;
