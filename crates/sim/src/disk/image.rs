//! The content of one file: the data that reads return, the durable data, and the unsynced changes.
//!
//! ```text
//! write, set_len --> content   the data that reads return, except for lost writes (`seen`)
//!                    changes   since the last sync, each with the data that it replaced
//! sync           --> durable   every sector that a change touched gets its data from `content`
//! crash          --> durable   some of these sectors, each in its state after one of the changes
//! ```

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use quorate_core::SplitMix64;

use super::Survival;
use crate::decision::scale;

/// A file without its name.
///
/// # Invariants
///
/// - Undoing `changes` in reverse order turns `content` into the content at the last sync.
#[derive(Clone, Debug, Default)]
pub(super) struct Image {
    content: Vec<u8>,
    durable: Vec<u8>,
    changes: Vec<Change>,
    /// Lost writes with their offsets. Reads return them in place of `content`.
    seen: Vec<(usize, Vec<u8>)>,
    /// The space that `allocate` has reserved.
    reserved: u64,
    /// The number of open handles. A file without a name is kept while it is open.
    pub(super) handles: u64,
}

#[derive(Clone, Debug)]
struct Change {
    kind: Kind,
    /// The changed bytes. A sync must write their sectors.
    touched: Range<usize>,
    /// The length before the change.
    old_len: usize,
    /// The earlier data in `touched`, up to `old_len`.
    old_bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Write,
    SetLen,
}

impl Image {
    /// Makes a file whose content is durable.
    pub(super) fn durable(bytes: &[u8]) -> Self {
        Self { content: bytes.to_vec(), durable: bytes.to_vec(), ..Self::default() }
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let touched = offset..offset + bytes.len();
        self.unsee(&touched);
        self.remember(Kind::Write, touched.clone());
        if self.content.len() < touched.end {
            resize(&mut self.content, touched.end);
        }
        self.content[touched].copy_from_slice(bytes);
    }

    pub(super) fn set_len(&mut self, len: usize) {
        let old_len = self.content.len();
        if len == old_len {
            return;
        }
        self.unsee(&(len..usize::MAX));
        self.remember(Kind::SetLen, len.min(old_len)..len.max(old_len));
        resize(&mut self.content, len);
        self.reserved = self.reserved.min(len as u64);
    }

    /// Makes all changes since the last sync durable.
    pub(super) fn sync(&mut self) {
        for change in self.changes.drain(..) {
            copy_sectors(&self.content, &mut self.durable, &change.touched);
        }
        resize(&mut self.durable, self.content.len());
    }

    /// Drops the list of changes. Reads still return the changed content, but it never becomes
    /// durable.
    pub(super) fn mark_clean(&mut self) {
        self.changes.clear();
    }

    /// Undoes all changes since the last sync.
    pub(super) fn revert(&mut self) {
        while let Some(change) = self.changes.pop() {
            change.undo(&mut self.content);
        }
        self.seen.clear();
    }

    /// Performs a write that reads return, but that never reaches the disk.
    pub(super) fn write_nowhere(&mut self, offset: usize, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        if self.content.len() < end {
            // The file system keeps the length itself, so the new length is not lost.
            self.set_len(end);
        }
        self.unsee(&(offset..end));
        self.seen.push((offset, bytes.to_vec()));
    }

    /// Removes lost writes in `range`, so that reads return `content` there.
    fn unsee(&mut self, range: &Range<usize>) {
        for (offset, bytes) in std::mem::take(&mut self.seen) {
            let before = range.start.clamp(offset, offset + bytes.len()) - offset;
            let after = range.end.clamp(offset, offset + bytes.len()) - offset;
            self.seen.push((offset, bytes[..before].to_vec()));
            self.seen.push((offset + after, bytes[after..].to_vec()));
        }
        self.seen.retain(|(_, bytes)| !bytes.is_empty());
    }

    /// Performs a write that reads return, but that reaches another sector on the disk.
    pub(super) fn write_elsewhere(&mut self, offset: usize, bytes: &[u8], number: u64) {
        self.write_nowhere(offset, bytes);
        let sectors = self.durable.len() / SECTOR_BYTES;
        if sectors < 2 {
            return;
        }
        let own = offset / SECTOR_BYTES;
        let other = usize::try_from(scale(number, sectors as u64))
            .expect("the index is less than the length");
        let other = if other == own { (own + 1) % sectors } else { other };
        let start = other * SECTOR_BYTES;
        let count = bytes.len().min(SECTOR_BYTES);
        self.durable[start..start + count].copy_from_slice(&bytes[..count]);
    }

    /// Drops unsynced changes, except for those that survive by chance.
    pub(super) fn crash(&mut self, survival: Survival, number: u64) {
        match survival {
            Survival::Nothing => self.changes.clear(),
            Survival::Everything => self.sync(),
            Survival::Drawn => self.tear(&mut SplitMix64::new(number)),
        }
        self.content.clone_from(&self.durable);
        self.seen.clear();
        self.reserved = 0;
    }

    pub(super) fn flip(&mut self, offset: usize, bit: u32) {
        for bytes in [&mut self.durable, &mut self.content] {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= 1_u8.wrapping_shl(bit);
            }
        }
        for (start, bytes) in &mut self.seen {
            let place = offset.checked_sub(*start);
            if let Some(byte) = place.and_then(|place| bytes.get_mut(place)) {
                *byte ^= 1_u8.wrapping_shl(bit);
            }
        }
    }

    pub(super) fn reserve(&mut self, len: u64) {
        self.reserved = self.reserved.max(len);
    }

    pub(super) const fn len(&self) -> usize {
        self.content.len()
    }

    /// Returns the content as reads see it.
    pub(super) fn content(&self) -> Cow<'_, [u8]> {
        if self.seen.is_empty() {
            return Cow::Borrowed(&self.content);
        }
        let mut content = self.content.clone();
        for (offset, bytes) in &self.seen {
            content[*offset..offset + bytes.len()].copy_from_slice(bytes);
        }
        Cow::Owned(content)
    }

    pub(super) fn durable_content(&self) -> &[u8] {
        &self.durable
    }

    /// Returns how many bytes of the disk the file uses.
    pub(super) fn room(&self) -> u64 {
        self.reserved.max(self.content.len() as u64)
    }

    fn remember(&mut self, kind: Kind, touched: Range<usize>) {
        let old_len = self.content.len();
        let old = touched.start.min(old_len)..touched.end.min(old_len);
        let old_bytes = self.content[old].to_vec();
        self.changes.push(Change { kind, touched, old_len, old_bytes });
    }

    /// Keeps, drops or tears each change.
    ///
    /// File systems journal lengths: the lengths of a random number of the first changes survive,
    /// with or without their data. Data is not journaled: each sector may contain its state after
    /// any change. Whole pages are decided first, and then single sectors of torn pages. A torn
    /// write leaves random bytes only where it wrote.
    fn tear(&mut self, random: &mut SplitMix64) {
        let count = self.changes.len();
        let journaled = below(random, count + 1);
        let len = match (journaled, self.changes.get(journaled)) {
            (0, _) => self.durable.len(),
            (_, Some(next)) => next.old_len,
            (_, None) => self.content.len(),
        };
        let mut decided = BTreeSet::new();
        for index in (0..count).rev() {
            let change = self.changes.pop().expect("one per index");
            let touched = &change.touched;
            match change.kind {
                Kind::Write => self.tear_write(touched, &mut decided, random),
                Kind::SetLen if index < journaled => {
                    for sector in sectors(touched) {
                        self.settle(sector, Fate::New, touched, &mut decided, random);
                    }
                }
                Kind::SetLen => {}
            }
            change.undo(&mut self.content);
        }
        resize(&mut self.durable, len);
    }

    fn tear_write(
        &mut self,
        touched: &Range<usize>,
        decided: &mut BTreeSet<usize>,
        random: &mut SplitMix64,
    ) {
        let whole = Fate::draw(random);
        let mut page = usize::MAX;
        let mut page_fate = whole;
        for sector in sectors(touched) {
            if whole == Fate::Torn && sector / PAGE_SECTORS != page {
                (page, page_fate) = (sector / PAGE_SECTORS, Fate::draw(random));
            }
            let fate = if page_fate == Fate::Torn { Fate::of_sector(random) } else { page_fate };
            self.settle(sector, fate, touched, decided, random);
        }
    }

    /// Applies `fate` to `sector`, unless a later change has already decided about it.
    fn settle(
        &mut self,
        sector: usize,
        fate: Fate,
        touched: &Range<usize>,
        decided: &mut BTreeSet<usize>,
        random: &mut SplitMix64,
    ) {
        if fate == Fate::Old || !decided.insert(sector) {
            return;
        }
        let bytes = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
        if fate == Fate::New {
            return copy_sectors(&self.content, &mut self.durable, &bytes);
        }
        let written = bytes.start.max(touched.start)..bytes.end.min(touched.end);
        if self.durable.len() < written.end {
            resize(&mut self.durable, written.end);
        }
        for byte in &mut self.durable[written] {
            *byte = random.next_u64().to_le_bytes()[0];
        }
    }
}

impl Change {
    fn undo(self, content: &mut Vec<u8>) {
        resize(content, self.old_len);
        let start = self.touched.start;
        if !self.old_bytes.is_empty() {
            content[start..start + self.old_bytes.len()].copy_from_slice(&self.old_bytes);
        }
    }
}

/// How a write, a page or a sector survives a crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fate {
    New,
    Old,
    /// For a write or a page: its parts survive differently. For a sector: it has random bytes.
    Torn,
}

impl Fate {
    /// Draws the fate of a write or a page. Half of them are torn.
    fn draw(random: &mut SplitMix64) -> Self {
        match random.below(4) {
            0 => Self::New,
            1 => Self::Old,
            _ => Self::Torn,
        }
    }

    fn of_sector(random: &mut SplitMix64) -> Self {
        match random.below(3) {
            0 => Self::New,
            1 => Self::Old,
            _ => Self::Torn,
        }
    }
}

/// Cuts `bytes` to `len`, or fills them up with zeros. `Vec::resize` does this byte by byte in
/// programs that are not optimized.
fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    bytes.append(&mut vec![0; len - bytes.len()]);
}

/// Copies the whole sectors that contain `touched`, up to the end of `from`.
fn copy_sectors(from: &[u8], to: &mut Vec<u8>, touched: &Range<usize>) {
    let start = touched.start / SECTOR_BYTES * SECTOR_BYTES;
    let end = touched.end.div_ceil(SECTOR_BYTES) * SECTOR_BYTES;
    let copied = start.min(from.len())..end.min(from.len());
    if to.len() < copied.end {
        resize(to, copied.end);
    }
    to[copied.clone()].copy_from_slice(&from[copied.clone()]);
    // The part after the end of `from` is cleared: it reads as zeros if the file grows again.
    let cut = copied.end.max(start).min(to.len())..end.min(to.len());
    to[cut].fill(0);
}

fn sectors(touched: &Range<usize>) -> Range<usize> {
    touched.start / SECTOR_BYTES..touched.end.div_ceil(SECTOR_BYTES)
}

fn below(random: &mut SplitMix64, end: usize) -> usize {
    usize::try_from(random.below(end as u64)).expect("below a usize")
}

/// The unit that a disk writes atomically, unless the power fails.
pub(super) const SECTOR_BYTES: usize = 512;

/// The unit that a file system writes back: 4 KiB.
const PAGE_SECTORS: usize = 8;
