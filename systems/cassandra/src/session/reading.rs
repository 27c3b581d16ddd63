//! Runs a `SELECT`: reads partitions in their order, until the page is complete.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use futures::future::join_all;
use quorate_partitioning::CassandraMurmur3;

use super::paging::Page;
use super::scan::Scan;
use crate::call::{Answer, Operation};
use crate::clock::wall_seconds;
use crate::error::{Result, unsupported};
use crate::level::Level;
use crate::node::Node;
use crate::partition::{Partition, Row, Slice};
use crate::plan::{Position, Select, foreign_state};
use crate::protocol::{Parameters, Rows};
use crate::value::Value;
use crate::value::sortable::end_of;

pub(super) struct Reading<'a> {
    node: &'a Node,
    select: &'a Select,
    level: Level,
    /// The routing keys that remain to be read. `None` for a whole table.
    partitions: Option<Vec<Bytes>>,
    tokens: Range<i128>,
    ranges: Vec<Range<Bytes>>,
    resumed: Option<Position>,
    now: u64,
    page: Page<'a>,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        node: &'a Node,
        select: &'a Select,
        values: &[Value],
        options: &Parameters,
    ) -> Result<Self> {
        let state = options.paging_state.as_deref();
        let resumed = state.map(|state| Position::decode(state, select)).transpose()?;
        let mut partitions = None;
        if !select.keys.is_scan() {
            let mut keys = select.keys.partitions(values)?;
            if select.is_ordered && keys.len() > 1 {
                return Err(unsupported("ORDER BY over several partitions"));
            }
            if let Some(position) = &resumed {
                let index = keys.iter().position(|key| *key == position.routing_key);
                keys.drain(..index.ok_or_else(foreign_state)?);
            }
            partitions = Some(keys);
        }
        let limit = select.limit(values)?;
        let limit = resumed.as_ref().map_or(limit, |position| position.remaining.min(limit));
        let now = wall_seconds();
        let page = Page::new(select, options.page_size, limit, now);
        let ranges = select.keys.ranges(values)?;
        Ok(Self {
            node,
            select,
            level: options.level,
            partitions,
            tokens: select.tokens(values)?,
            ranges,
            resumed,
            now,
            page,
        })
    }

    pub(super) async fn of_stores(mut self) -> Result<Rows> {
        let _place = match self.partitions.as_deref() {
            Some([_]) => None,
            _ => self.node.scans.acquire().await.ok(),
        };
        if let Some(keys) = self.partitions.take() {
            _ = self.read_each(&keys).await?;
            return self.page.finish();
        }
        let first = self.resumed.as_ref().map(|position| position.routing_key.clone());
        let mut scan = Scan::new(self.node, &self.select.table, self.level, first);
        while let Some(mut keys) = scan.next_keys().await? {
            keys.retain(|key| self.has_token_of(key));
            if self.read_each(&keys).await?.is_break() {
                break;
            }
        }
        self.page.finish()
    }

    /// Reads a system table, whose partitions are given by routing key.
    pub(super) fn of_memory(mut self, table: &BTreeMap<Bytes, Partition>) -> Result<Rows> {
        let first = self.resumed.as_ref().map(|it| it.routing_key.clone()).unwrap_or_default();
        let all = || table.range(first..).map(|(key, _)| key.clone()).collect();
        for key in self.partitions.take().unwrap_or_else(all) {
            let Some(partition) = table.get(&key).filter(|_| self.has_token_of(&key)) else {
                continue;
            };
            if self.page.add(&key, partition.read(&self.slice(&key)))?.is_break() {
                break;
            }
        }
        self.page.finish()
    }

    async fn read_each(&mut self, keys: &[Bytes]) -> Result<ControlFlow<()>> {
        for chunk in keys.chunks(CONCURRENT_MAX) {
            let partitions = join_all(chunk.iter().map(|key| self.read(key))).await;
            for (key, rows) in chunk.iter().zip(partitions) {
                if self.page.add(key, rows?)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn read(&self, routing_key: &Bytes) -> Result<Vec<Row>> {
        let table = &self.select.table;
        let store = self.node.ring.store_of(routing_key, table.factor);
        let route = self.node.route(store, table.factor, self.level)?;
        let key = table.id.store_key(routing_key);
        let read = Operation::Read { key, slice: self.slice(routing_key), copies: route.copies };
        match self.node.gather(&route, read, 1).await?.pop() {
            Some(Answer::Rows(rows)) => Ok(rows),
            _ => Err(Answer::unexpected()),
        }
    }

    fn has_token_of(&self, routing_key: &[u8]) -> bool {
        self.tokens.contains(&CassandraMurmur3::token(routing_key).into())
    }

    fn slice(&self, routing_key: &Bytes) -> Slice {
        let is_reversed = self.select.is_reversed;
        let mut ranges = self.ranges.clone();
        if let Some(last) = self.resumed.as_ref().filter(|it| it.routing_key == routing_key) {
            let next = end_of(&last.row_key);
            for range in &mut ranges {
                if is_reversed {
                    range.end = range.end.clone().min(last.row_key.clone());
                } else {
                    range.start = range.start.clone().max(next.clone());
                }
            }
            ranges.retain(|range| !range.is_empty());
        }
        Slice { ranges, is_reversed, max_rows: self.page.wanted_rows(), now: self.now }
    }
}

/// Each read may return a whole partition.
const CONCURRENT_MAX: usize = 16;
