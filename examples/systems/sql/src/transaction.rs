//! A transaction over tables and rows, on top of one over keys.

mod databases;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use quorate_shards::transactions::{self, Attempts, Conflict, Isolation};
use quorate_shards::{KeyRange, Page};
use tokio::time::Instant;

use crate::clock::{self, Past};
use crate::error::{Code, Error, Result};
use crate::memory::Reservation;
use crate::node::Node;
use crate::table::{Index, Table, key, undefined_table};

/// Dropping it rolls back.
pub(crate) struct Transaction {
    pub(crate) node: Arc<Node>,
    keys: transactions::Transaction,
    database: Arc<str>,
    /// Whether the client has chosen the snapshot.
    is_in_past: bool,
    pub(crate) has_writes: bool,
    /// From then on, the versions of its snapshot may be collected.
    pub(crate) expires_at: Instant,
    /// The definitions that were read or written, so that each costs one read.
    tables: BTreeMap<String, Option<Arc<Table>>>,
    /// The ids that this transaction has taken. No other one has written rows under them.
    new_ids: BTreeSet<u32>,
    /// The rows of the last [`fetch`](Self::fetch) that were not written since.
    fetched: BTreeMap<Bytes, Option<Bytes>>,
    memory: Reservation,
    /// The expressions that were evaluated since other tasks last ran.
    effort: usize,
}

impl Transaction {
    pub(crate) async fn begin(
        node: &Arc<Node>,
        isolation: Isolation,
        likely_keys: &[Bytes],
    ) -> Result<Self> {
        Ok(Self::new(node, node.transactions.begin_prefetching(isolation, likely_keys).await?))
    }

    pub(crate) async fn begin_at(node: &Arc<Node>, past: Past) -> Result<Self> {
        let present = node.transactions.begin(Isolation::Snapshot).await?.snapshot();
        let at = past.resolve(present, clock::now())?;
        Ok(Self { is_in_past: true, ..Self::new(node, node.transactions.begin_at(at).await?) })
    }

    fn new(node: &Arc<Node>, keys: transactions::Transaction) -> Self {
        Self {
            node: Arc::clone(node),
            keys,
            database: key::FIRST_DATABASE.into(),
            is_in_past: false,
            has_writes: false,
            expires_at: Instant::now() + node.retention,
            tables: BTreeMap::new(),
            new_ids: BTreeSet::new(),
            fetched: BTreeMap::new(),
            memory: node.memory.empty_reservation(),
            effort: 0,
        }
    }

    pub(crate) fn enlist(&mut self, attempts: &Attempts) {
        attempts.enlist(&mut self.keys);
    }

    pub(crate) async fn commit(self) -> Result<()> {
        match self.keys.commit().await {
            Ok(_) => Ok(()),
            Err(transactions::Error::Conflict(Conflict::Write { key })) => {
                let place = key::describe(&key, self.tables.values().flatten().map(Arc::as_ref));
                Err(conflict(format!("a concurrent transaction has written {place}: try again")))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn table(&mut self, name: &str) -> Result<Arc<Table>> {
        self.find_table(name, &[]).await?.ok_or_else(|| undefined_table(name))
    }

    /// Returns the likely definition of a table, without a read if this node has seen one.
    pub(crate) async fn guess_table(&mut self, name: &str) -> Result<Arc<Table>> {
        match self.node.tables.guess(&self.definition_key(name)) {
            Some(table) if !self.tables.contains_key(name) => Ok(table),
            _ => self.table(name).await,
        }
    }

    /// Returns the definition of a table. If that needs a read, it also fetches `rows`.
    pub(crate) async fn find_table(
        &mut self,
        name: &str,
        rows: &[Bytes],
    ) -> Result<Option<Arc<Table>>> {
        if let Some(table) = self.tables.get(name) {
            return Ok(table.clone());
        }
        let definition = self.definition_key(name);
        let values = self.keys.get_many(rows.iter().chain([&definition])).await;
        let mut values = self.check_read(values)?;
        let table = self.node.tables.decode(definition, values.pop().flatten().as_deref())?;
        self.tables.insert(name.to_owned(), table.clone());
        self.keep_fetched(rows, values)?;
        Ok(table)
    }

    /// Returns the tables of the database, in the order of their names.
    pub(crate) async fn all_tables(&mut self) -> Result<Vec<Table>> {
        self.tables_below(&self.definition_key("")).await
    }

    /// Returns the definitions whose keys begin with `prefix`.
    pub(crate) async fn tables_below(&mut self, prefix: &[u8]) -> Result<Vec<Table>> {
        let mut tables = Vec::new();
        let mut memory = self.node.memory.empty_reservation();
        let mut bytes = 0;
        let mut keys = key::span(prefix);
        loop {
            let page = self.scan(keys.clone(), PAGE_KEYS_MAX).await?;
            for (_, stored) in &page.items {
                bytes += stored.len();
                tables.push(Table::decode(stored)?);
            }
            memory.resize(bytes)?;
            let Some(next) = page.next else { return Ok(tables) };
            keys.start = next;
        }
    }

    /// Returns the name of the table that has the index `name`. The commit fails, at every level,
    /// if another transaction creates or drops such an index.
    pub(crate) async fn find_index(&mut self, name: &str) -> Result<Option<String>> {
        let key = key::index_name(&self.database, name);
        self.keys.validate(&key)?;
        let stored = self.keys.get(key).await;
        Ok(self.check_read(stored)?.map(|table| String::from_utf8_lossy(&table).into_owned()))
    }

    /// Stores `table` and its indexes under new ids, and so without rows. Sequences that have an id
    /// keep it.
    pub(crate) async fn create_table(&mut self, mut table: Table) -> Result<Arc<Table>> {
        table.id = self.take_id().await?;
        for column in table.columns.iter_mut().filter(|column| column.sequence == Some(0)) {
            column.sequence = Some(self.take_id().await?);
        }
        for index in &mut table.indexes {
            self.create_index(&table.name, index).await?;
        }
        self.store_table(table)
    }

    /// Gives `index` a new id. The caller stores its entries, and the definition of `table`.
    pub(crate) async fn create_index(&mut self, table: &str, index: &mut Index) -> Result<()> {
        index.id = self.take_id().await?;
        self.put(&key::index_name(&self.database, &index.name), table.as_bytes())
    }

    /// The caller stores the definition without `index`.
    pub(crate) fn drop_index(&mut self, index: &Index) -> Result<()> {
        self.delete(&key::index_name(&self.database, &index.name))?;
        self.put(&key::dropped(index.id).into(), &[])
    }

    pub(crate) fn store_table(&mut self, table: Table) -> Result<Arc<Table>> {
        self.put(&self.definition_key(&table.name), &table.encode())?;
        let table = Arc::new(table);
        self.tables.insert(table.name.clone(), Some(Arc::clone(&table)));
        Ok(table)
    }

    pub(crate) fn drop_sequences(&mut self, table: &Table) -> Result<()> {
        for id in table.columns.iter().filter_map(|column| column.sequence) {
            self.put(&key::dropped(id).into(), &[])?;
        }
        Ok(())
    }

    /// Keeps the sequences, because a table that replaces this one continues them.
    pub(crate) fn drop_table(&mut self, table: &Table) -> Result<()> {
        self.tables.insert(table.name.clone(), None);
        self.remove_table(&Arc::clone(&self.database), table)
    }

    /// Makes the commit fail, at every level, if another transaction changes the definition.
    /// Otherwise rows could be committed to a table that is gone.
    pub(crate) fn pin_definition(&mut self, name: &str) -> Result<()> {
        self.pin(&self.definition_key(name))
    }

    /// Makes the commit fail, at every level, if another transaction writes `key`.
    pub(crate) fn pin(&mut self, key: &[u8]) -> Result<()> {
        self.keys.validate(key)?;
        self.count_memory()
    }

    /// Like [`pin`](Self::pin), for all of `keys`, including new ones.
    pub(crate) fn pin_range(&mut self, keys: KeyRange) -> Result<()> {
        self.keys.validate_range(keys)?;
        self.count_memory()
    }

    /// Makes the commit fail, at every level, if another transaction writes a row of `table`.
    pub(crate) fn pin_rows(&mut self, table: &Table) -> Result<()> {
        self.pin_range(key::span(&key::rows(table.id)))
    }

    /// Reads `rows` in one round trip, so that [`get`](Self::get) needs none for them.
    pub(crate) async fn fetch(&mut self, mut rows: Vec<Bytes>) -> Result<()> {
        rows.retain(|key| key::owner(key).is_none_or(|id| !self.is_new(id)));
        if rows.iter().all(|key| self.fetched.contains_key(key)) {
            return Ok(());
        }
        let values = self.keys.get_many(&rows).await;
        self.keep_fetched(&rows, self.check_read(values)?)
    }

    /// Returns a row, or the value of an entry.
    pub(crate) async fn get(&mut self, key: &Bytes) -> Result<Option<Bytes>> {
        if let Some(value) = self.fetched.get(key) {
            return Ok(value.clone());
        }
        let table = key::owner(key).expect("rows and entries begin with an id");
        if self.is_new(table) && !self.keys.has_put(key) {
            return Ok(None);
        }
        let value = self.keys.get(key).await;
        self.check_read(value)
    }

    pub(crate) async fn scan(&mut self, keys: KeyRange, max_keys: usize) -> Result<Page<Bytes>> {
        let page = self.keys.scan(keys, max_keys).await;
        self.count_memory()?;
        self.check_read(page)
    }

    pub(crate) fn put(&mut self, key: &Bytes, value: &[u8]) -> Result<()> {
        self.fetched.remove(key);
        self.has_writes = true;
        self.keys.put(key, value)?;
        self.count_memory()
    }

    pub(crate) fn delete(&mut self, key: &Bytes) -> Result<()> {
        self.fetched.remove(key);
        self.has_writes = true;
        self.keys.delete(key)?;
        self.count_memory()
    }

    /// Drops the rows that the statement has fetched.
    pub(crate) fn end_statement(&mut self) {
        self.fetched.clear();
    }

    /// Lets other tasks run now and then. The node itself may share a thread with this statement.
    pub(crate) async fn spend(&mut self, effort: usize) {
        self.effort += effort;
        if self.effort > EFFORT_MAX {
            self.effort = 0;
            tokio::task::yield_now().await;
        }
    }

    /// Returns a unique key for a row of a table without a primary key. After a restart of this
    /// node, its numbers repeat, but its transactions begin later.
    pub(crate) fn hidden_key(&self, table: &Table) -> Bytes {
        let mut key = key::rows(table.id);
        key.extend(self.keys.snapshot().to_be_bytes());
        for number in [self.node.id.0, self.node.next_number()] {
            // The count of leading zeros stands for them, and keeps the order.
            let zeros = number.leading_zeros() / 8;
            key.push(8 - zeros.to_le_bytes()[0]);
            key.extend(&number.to_be_bytes()[zeros as usize..]);
        }
        key.into()
    }

    /// Returns the keys of the definitions that this transaction has used.
    pub(crate) fn definition_keys(&self) -> Vec<Bytes> {
        let mut keys: Vec<_> = self.tables.keys().map(|name| self.definition_key(name)).collect();
        if &*self.database != key::FIRST_DATABASE {
            keys.push(key::database(&self.database));
        }
        keys
    }

    /// Returns whether this transaction has created or truncated the table or the index `id`.
    pub(crate) fn is_new(&self, id: u32) -> bool {
        self.new_ids.contains(&id)
    }

    async fn take_id(&mut self) -> Result<u32> {
        let id = take_table_id(&self.node).await?;
        self.new_ids.insert(id);
        Ok(id)
    }

    fn definition_key(&self, name: &str) -> Bytes {
        key::definition(&self.database, name)
    }

    /// Leaves the rows to the collector, because older snapshots still read them.
    fn remove_table(&mut self, database: &str, table: &Table) -> Result<()> {
        self.delete(&key::definition(database, &table.name))?;
        for index in &table.indexes {
            self.delete(&key::index_name(database, &index.name))?;
        }
        for id in table.ids() {
            self.put(&key::dropped(id).into(), &[])?;
        }
        Ok(())
    }

    fn keep_fetched(&mut self, rows: &[Bytes], values: Vec<Option<Bytes>>) -> Result<()> {
        self.fetched = rows.iter().cloned().zip(values).collect();
        self.count_memory()
    }

    /// A collected snapshot is a conflict, unless a new attempt would choose the same one.
    fn check_read<T>(&self, result: std::result::Result<T, transactions::Error>) -> Result<T> {
        match result {
            Err(transactions::Error::Conflict(Conflict::TooOld { .. })) if self.is_in_past => {
                let remedy = "choose a later time, or raise --retention-seconds";
                Err(Code::SnapshotTooOld.error(format!("snapshot too old: {remedy}")))
            }
            result => Ok(result?),
        }
    }

    fn count_memory(&mut self) -> Result<()> {
        self.memory.resize(self.keys.bytes())
    }
}

/// Counts in a transaction of its own, so that long ones which create tables do not conflict.
async fn take_table_id(node: &Node) -> Result<u32> {
    let mut counter = node.transactions.begin(Isolation::Snapshot).await?;
    let mut attempts = 1;
    loop {
        let last = match counter.get(key::LAST_ID).await? {
            Some(stored) => stored[..].try_into().map_err(|_| Error::corrupted("id"))?,
            None => [0; 4],
        };
        let id = u32::from_be_bytes(last).checked_add(1);
        let id = id.ok_or_else(|| Code::LimitExceeded.error("all ids for tables are used up"))?;
        counter.put(key::LAST_ID, id.to_be_bytes())?;
        match counter.commit().await {
            Ok(_) => return Ok(id),
            Err(transactions::Error::Conflict(_)) if attempts < ID_ATTEMPTS_MAX => attempts += 1,
            // At most an id is lost. The transaction of the client has written nothing.
            Err(unknown @ transactions::Error::Unknown) => {
                return Err(Code::Unavailable.error(format!("cannot take an id: {unknown}")));
            }
            Err(error) => return Err(error.into()),
        }
        counter = node.transactions.begin(Isolation::Snapshot).await?;
    }
}

impl From<transactions::Error> for Error {
    fn from(error: transactions::Error) -> Self {
        use transactions::Error as Cause;
        let code = match &error {
            Cause::Conflict(Conflict::TooOld { .. }) => return too_old(),
            Cause::Conflict(cause) => return conflict(cause),
            Cause::Unavailable { .. } => Code::Unavailable,
            Cause::Refused { .. } => Code::WrongState,
            Cause::TooLarge { .. } => Code::LimitExceeded,
            Cause::ReadOnly => Code::ReadOnlyTransaction,
            Cause::Future { .. } => Code::InvalidParameterValue,
            // Only an error that is known to be definite may let the client repeat its work.
            _ => Code::UnknownOutcome,
        };
        code.error(error.to_string())
    }
}

pub(crate) fn too_old() -> Error {
    conflict("the transaction is older than --retention-seconds: try a shorter one")
}

fn conflict(cause: impl Display) -> Error {
    Code::Conflict.error(format!("could not serialize access: {cause}"))
}

/// The number of rows that are fetched together. Each may have a megabyte.
pub(crate) const FETCH_KEYS_MAX: usize = 128;

pub(crate) const PAGE_KEYS_MAX: usize = 4096;

/// About a millisecond.
const EFFORT_MAX: usize = 20_000;

const ID_ATTEMPTS_MAX: u32 = 100;
