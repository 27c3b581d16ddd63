//! Reports writes into a table that the majority had already dropped or truncated.
//!
//! A node without a majority keeps serving, although its schema may be outdated. Before its first
//! write to a table, it adds the table to `UNCONFIRMED`, with a line such as `7 shop.carts`. Once
//! it learns that the table is gone, it adds a line to `lost-writes.txt`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_systems::Failure;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{Node, RETRY_PAUSE};
use crate::call::Outcome;
use crate::directory::{read, replace};
use crate::schema::TableId;

pub(crate) struct LostWrites {
    data: PathBuf,
    /// The content of `UNCONFIRMED`.
    tables: Mutex<Tables>,
}

type Tables = BTreeMap<TableId, String>;

impl LostWrites {
    pub(super) fn load(data: &Path) -> Result<Self, Failure> {
        let bytes = read(&data.join(UNCONFIRMED))?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let tables = text.lines().filter_map(|line| {
            let (id, name) = line.split_once(' ')?;
            Some((TableId(id.parse().ok()?), name.to_owned()))
        });
        Ok(Self { data: data.to_owned(), tables: Mutex::new(tables.collect()) })
    }

    /// The warning stays until the operator deletes the file.
    pub(crate) fn warning(&self) -> Option<String> {
        let path = self.data.join(REPORT);
        path.exists().then(|| format!("writes were lost: read and delete {}", path.display()))
    }

    async fn save(&self, tables: &Tables) -> Result<(), Failure> {
        let lines: Vec<_> = tables.iter().map(|(id, name)| format!("{} {name}\n", id.0)).collect();
        let data = self.data.clone();
        Ok(spawn_blocking(move || replace(&data, UNCONFIRMED, lines.concat().as_bytes())).await??)
    }

    async fn record(&self, line: String) -> Result<(), Failure> {
        let data = self.data.clone();
        let appending = spawn_blocking(move || {
            let former = read(&data.join(REPORT))?.unwrap_or_default();
            Ok(replace(&data, REPORT, &[&former, line.as_bytes(), b"\n"].concat())?)
        });
        appending.await?
    }
}

impl Node {
    pub(super) async fn note_unconfirmed_write(&self, id: TableId) -> Outcome<()> {
        // Imports have no client, and an only node misses no change.
        if !self.is_serving() || self.metadata()?.members.len() == 1 {
            return Ok(());
        }

        let catalog = self.catalog()?;
        let mut tables = self.lost_writes.tables.lock().await;
        if let Some(table) = catalog.tables.get(&id).filter(|_| !tables.contains_key(&id)) {
            let name = format!("{}.{}", table.keyspace, table.name);
            tables.insert(id, name.clone());
            // A node with a full disk must still forward writes.
            if let Err(error) = self.lost_writes.save(&tables).await {
                self.report(format_args!(
                    "writes to {name} are lost if the majority has dropped it, and {UNCONFIRMED} \
                     cannot record them: {error}"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn keep_reviewing_writes(&self) {
        loop {
            sleep(RETRY_PAUSE).await;
            if !self.lost_writes.tables.lock().await.is_empty() {
                let is_current = self.is_confirmed() && self.confirm().await.is_ok();
                // The next round tries again.
                _ = self.review_writes(is_current).await;
            }
        }
    }

    /// Warns about the writes that only this node may have, because it ends for good.
    pub(super) async fn report_stranded_writes(&self) {
        for name in self.lost_writes.tables.lock().await.values() {
            self.report(format_args!("its writes to {name} without a majority may be lost"));
        }
    }

    async fn review_writes(&self, is_current: bool) -> Result<(), Failure> {
        let mut tables = self.lost_writes.tables.lock().await;
        let catalog = self.catalog()?;
        let mut remaining = Tables::new();
        for (id, name) in tables.iter() {
            if catalog.schema.has_assigned(*id) && !catalog.tables.contains_key(id) {
                let line = format!(
                    "{name} was dropped or truncated while this node had no majority, so the \
                     writes that it acknowledged meanwhile are lost"
                );
                self.lost_writes.record(line.clone()).await?;
                self.report(line);
            } else if !is_current || !self.is_confirmed() {
                remaining.insert(*id, name.clone());
            }
        }

        if remaining != *tables {
            self.lost_writes.save(&remaining).await?;
            *tables = remaining;
        }
        Ok(())
    }
}

const UNCONFIRMED: &str = "UNCONFIRMED";
const REPORT: &str = "lost-writes.txt";
