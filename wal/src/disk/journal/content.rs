//! A sparse file in memory.

use std::collections::BTreeMap;
use std::ops::Range;

use super::record::Edit;

#[derive(Default)]
pub(super) struct Content {
    /// `None` once the file is removed or replaced. Open handles can still use it.
    pub(super) name: Option<String>,
    pub(super) len: u64,
    /// The pages by their offset. Missing pages, and the missing end of a page, are zeros.
    pub(super) pages: BTreeMap<u64, Vec<u8>>,
    pub(super) stored_bytes: usize,
}

impl Content {
    pub(super) fn apply(&mut self, edit: Edit<'_>) {
        match edit {
            Edit::SetLen(len) => {
                self.clear(len..u64::MAX);
                self.len = len;
            }
            Edit::Write { offset, bytes, zeros } => {
                let end = offset + bytes.len() as u64;
                self.write(offset, bytes);
                self.clear(end..end + zeros);
                self.len = self.len.max(end + zeros);
            }
        }
    }

    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> usize {
        let count = distance(offset, self.len, out.len());
        let end = offset + count as u64;
        out[..count].fill(0);
        for (&at, page) in self.pages.range(page_of(offset)..end) {
            let part = &page[distance(at, offset, page.len())..distance(at, end, page.len())];
            out[distance(offset, at, count)..][..part.len()].copy_from_slice(part);
        }
        count
    }

    fn write(&mut self, mut offset: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let start = distance(page_of(offset), offset, PAGE_BYTES);
            let (part, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES - start));
            let page = self.pages.entry(page_of(offset)).or_default();
            let end = start + part.len();
            if page.len() < end {
                self.stored_bytes += end - page.len();
                page.reserve_exact(end.next_power_of_two() - page.len());
                page.resize(end, 0);
            }
            page[start..end].copy_from_slice(part);

            offset += part.len() as u64;
            bytes = rest;
        }
    }

    fn clear(&mut self, range: Range<u64>) {
        let mut emptied = Vec::new();
        for (&at, page) in self.pages.range_mut(page_of(range.start)..range.end) {
            let start = distance(at, range.start, page.len());
            let end = distance(at, range.end, page.len());
            if end == page.len() {
                self.stored_bytes -= end - start;
                page.truncate(start);
            } else {
                page[start..end].fill(0);
            }
            if page.is_empty() {
                emptied.push(at);
            }
        }
        for at in emptied {
            self.pages.remove(&at);
        }
    }
}

const fn page_of(offset: u64) -> u64 {
    offset - offset % PAGE_BYTES as u64
}

/// Returns `to - from`, limited to `0..=max`.
fn distance(from: u64, to: u64, max: usize) -> usize {
    usize::try_from(to.saturating_sub(from)).map_or(max, |distance| distance.min(max))
}

/// A checkpoint has one record for each page.
const PAGE_BYTES: usize = 64 << 10;
