//! Reads the rows of a search, in the order of their keys or of an index.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_shards::KeyRange;

use crate::error::Result;
use crate::expr::satisfies;
use crate::plan::{Search, Span};
use crate::table::index::missing_row;
use crate::transaction::{FETCH_KEYS_MAX, PAGE_KEYS_MAX, Transaction};
use crate::value::Value;

pub(super) struct Scan<'a> {
    search: &'a Search,
    /// The spans that are not read to their end.
    spans: &'a [Span],
    /// The key at which the first span continues. Ranges may split and move between two pages.
    resume: Option<Bytes>,
    page: VecDeque<(Bytes, Bytes)>,
    /// The keys of the rows that the index has named, and that are not read yet.
    named: VecDeque<Bytes>,
    page_keys: usize,
    effort_per_row: usize,
    /// Whether the commit validates all that the scan reads, at every level.
    pins: bool,
}

#[derive(Default)]
pub(super) struct Found {
    pub(super) key: Bytes,
    pub(super) row: Vec<Value>,
}

impl<'a> Scan<'a> {
    /// The first page has only the `wanted` rows, so that `LIMIT` reads and validates no more.
    pub(super) fn new(search: &'a Search, wanted: Option<usize>, weight: usize) -> Self {
        Self {
            search,
            spans: &search.spans,
            resume: None,
            page: VecDeque::new(),
            named: VecDeque::new(),
            page_keys: wanted.unwrap_or(usize::MAX).clamp(1, PAGE_KEYS_MAX),
            effort_per_row: weight + search.table.columns.len(),
            pins: false,
        }
    }

    /// Returns a scan whose result must still hold when its transaction commits.
    pub(super) fn pinning(search: &'a Search) -> Self {
        Self { pins: true, ..Self::new(search, None, 0) }
    }

    pub(super) async fn next(&mut self, transaction: &mut Transaction) -> Result<Option<Found>> {
        let Search { table, conditions, .. } = self.search;
        loop {
            while let Some((key, value)) = self.page.pop_front() {
                transaction.spend(self.effort_per_row).await;
                let row = table.decode_row(&key, &value)?;
                if satisfies(&row, conditions)? {
                    return Ok(Some(Found { key, row }));
                }
            }
            if !self.named.is_empty() {
                self.read_named(transaction).await?;
                continue;
            }

            match self.spans.first() {
                Some(Span::Key(_)) => self.read_keys(transaction).await?,
                Some(Span::Range(range)) => self.read_range(transaction, range).await?,
                None => return Ok(None),
            }
            self.page_keys = PAGE_KEYS_MAX.min(self.page_keys * 4);
            if self.search.index.is_some() {
                self.named = self.page.drain(..).map(|(_, value)| table.row_key(&value)).collect();
            }
        }
    }

    async fn read_named(&mut self, transaction: &mut Transaction) -> Result<()> {
        let keys: Vec<Bytes> = self.named.drain(..self.named.len().min(FETCH_KEYS_MAX)).collect();
        self.fetch(transaction, &keys).await?;
        for key in keys {
            let value = transaction.get(&key).await?.ok_or_else(missing_row)?;
            self.page.push_back((key, value));
        }
        Ok(())
    }

    async fn read_keys(&mut self, transaction: &mut Transaction) -> Result<()> {
        let keys = self.spans.iter().take(FETCH_KEYS_MAX).map_while(Span::key);
        let keys: Vec<Bytes> = keys.cloned().collect();
        self.spans = &self.spans[keys.len()..];
        self.fetch(transaction, &keys).await?;
        for key in keys {
            if let Some(value) = transaction.get(&key).await? {
                self.page.push_back((key, value));
            }
        }
        Ok(())
    }

    async fn fetch(&self, transaction: &mut Transaction, keys: &[Bytes]) -> Result<()> {
        if self.pins {
            for key in keys {
                transaction.pin(key)?;
            }
        }
        transaction.fetch(keys.to_vec()).await
    }

    async fn read_range(&mut self, transaction: &mut Transaction, range: &KeyRange) -> Result<()> {
        if self.pins && self.resume.is_none() {
            transaction.pin_range(range.clone())?;
        }
        let start = self.resume.take().unwrap_or_else(|| range.start.clone());
        let keys = KeyRange { start, end: range.end.clone() };
        let page = transaction.scan(keys, self.page_keys).await?;
        self.page = page.items.into();
        self.resume = page.next;
        if self.resume.is_none() {
            self.spans = &self.spans[1..];
        }
        Ok(())
    }
}
