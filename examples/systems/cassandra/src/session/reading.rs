//! Runs a `SELECT`: reads partitions in their order, until the page is complete.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use futures::future::join_all;
use quorate_partitioning::hash::CassandraMurmur3;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use super::paging::Page;
use crate::clock::wall_seconds;
use crate::error::{Error, Result, invalid, unsupported};
use crate::key::{PartitionKey, token_span};
use crate::level::Level;
use crate::node::Node;
use crate::operation::{Answer, Portion, Slice, Task};
use crate::partition::{Partition, is_within};
use crate::plan::{Position, Select, foreign_state};
use crate::protocol::{Parameters, Rows};
use crate::value::Value;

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
    /// Held by reads that may gather a large result.
    permit: Option<SemaphorePermit<'a>>,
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
            permit: None,
        })
    }

    pub(super) async fn of_stores(mut self) -> Result<Rows> {
        if !matches!(self.partitions.as_deref(), Some([] | [_])) {
            if self.level.is_serial() {
                return Err(invalid("a SERIAL read must name one partition"));
            }
            self.enter_bulkhead().await;
        }

        if let Some(keys) = self.partitions.take() {
            self.read_each(keys).await?;
        } else {
            let slice = self.slice_of_table();
            let first = self.read(None, slice.clone()).await?;
            _ = self.drain(None, slice, first).await?;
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

            let stored = self.key(key.clone());
            let slice = self.slice(&stored);
            let mut rows: Vec<_> = partition.clone().into_rows(self.now).collect();
            rows.retain(|row| is_within(&slice.spans, &stored.row(&row.key)));
            if slice.is_reversed {
                rows.reverse();
            }
            if self.page.add(&key, rows)?.is_break() {
                break;
            }
        }
        self.page.finish()
    }

    async fn read_each(&mut self, mut routing_keys: Vec<Bytes>) -> Result<()> {
        routing_keys.retain(|key| self.has_token_of(key));
        let keys: Vec<_> = routing_keys.into_iter().map(|key| self.key(key)).collect();
        for chunk in keys.chunks(CONCURRENT_MAX) {
            let firsts = join_all(chunk.iter().map(|key| self.read(Some(key), self.slice(key))));
            for (key, first) in chunk.iter().zip(firsts.await) {
                if self.drain(Some(key), self.slice(key), first?).await?.is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Adds `portion` and the rest of its slice to the page. Breaks when the page is complete.
    async fn drain(
        &mut self,
        key: Option<&PartitionKey>,
        mut slice: Slice,
        mut portion: Portion,
    ) -> Result<ControlFlow<()>> {
        loop {
            for (routing_key, rows) in portion.partitions {
                if self.page.add(&routing_key, rows)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            slice.advance(portion.reached.as_ref());
            if slice.spans.is_empty() {
                return Ok(ControlFlow::Continue(()));
            }

            let waiting = timeout(self.node.options.request_timeout, self.enter_bulkhead());
            waiting
                .await
                .map_err(|_| Error::Overloaded("too many large reads are running".into()))?;
            portion = self.read(key, slice.clone()).await?;
        }
    }

    async fn enter_bulkhead(&mut self) {
        if self.permit.is_none() {
            self.permit = self.node.scans.acquire().await.ok();
        }
    }

    /// `key` is `None` in a scan of the table.
    async fn read(&self, key: Option<&PartitionKey>, mut slice: Slice) -> Result<Portion> {
        let Some(first) = slice.spans.first() else { return Ok(Portion::default()) };
        let factor = Some(self.select.table.factor);
        let route = self.node.route(first.start.clone(), factor, self.level)?;

        slice.max_rows = self.page.wanted_rows();
        let task = match key {
            Some(key) if self.level.is_serial() => Task::SerialRead { key: key.clone(), slice },
            _ => Task::Read(slice),
        };
        match self.node.send(&route, task).await? {
            Answer::Rows(portion) => Ok(portion),
            _ => Err(Answer::unexpected()),
        }
    }

    fn has_token_of(&self, routing_key: &[u8]) -> bool {
        self.tokens.contains(&CassandraMurmur3::token(routing_key).into())
    }

    fn key(&self, routing_key: Bytes) -> PartitionKey {
        PartitionKey::new(self.select.table.id, routing_key)
    }

    fn slice(&self, key: &PartitionKey) -> Slice {
        let mut slice = Slice::new(key, &self.ranges, self.select.is_reversed, self.now);
        if let Some(last) = self.resumed.as_ref().filter(|it| it.routing_key == key.routing_key) {
            slice.advance(Some(&slice.bound_after(key, &last.row_key)));
        }
        slice
    }

    fn slice_of_table(&self) -> Slice {
        let mut spans = vec![token_span(self.select.table.id, &self.tokens)];
        spans.retain(|span| !span.is_empty());
        let mut slice = Slice { spans, is_reversed: false, max_rows: usize::MAX, now: self.now };
        if let Some(last) = &self.resumed {
            let key = self.key(last.routing_key.clone());
            slice.advance(Some(&slice.bound_after(&key, &last.row_key)));
        }
        slice
    }
}

/// Each read may return a few MiB.
const CONCURRENT_MAX: usize = 16;
