//! Reading the intact parts of a corrupt log, and listing the lost ones. The documentation of
//! `Recovery` lists the kinds of corruption.
//!
//! The index of the next frame shows the effect of a corrupt truncation. If more than payloads is
//! corrupt, the log is read-only, because the last segment could not be sealed correctly.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use quorate_core::{Disk, File};

use super::doubt::{Doubts, Pending};
use super::edges::{ends_at, guess, is_first_frame};
use super::survey::apply_suffixes;
use super::tear::tear;
use super::{Lost, doing};
use crate::config::Config;
use crate::error::{Damage, OpenError, Why};
use crate::format::content::Content;
use crate::format::frame::{Frame, HEAD_BYTES, Kind};
use crate::format::header::{HEADER_BYTES, Header};
use crate::format::name::Name;
use crate::format::runs::{Runs, cut_rows, subtract};
use crate::format::seal::{Footer, Sealed};
use crate::index::Index;
use crate::log::segment::{Active, Segment, Segments};
use crate::reading::source::Source;
use crate::reading::walk::{Step, Walk};

/// The readable part of a corrupt log.
pub(super) struct Salvaged<F> {
    pub(super) segments: Segments<F>,
    pub(super) torn: Option<Damage>,
    pub(super) damaged: Vec<Damage>,
    pub(super) lost: Vec<Lost>,
    pub(super) doubtful: Vec<Range<Index>>,
    /// The first corruption that is not in the payload of a record.
    pub(super) broken: Option<Damage>,
}

impl<F> Salvaged<F> {
    /// Returns whether the log is writable and needs no segments before these.
    pub(super) fn is_all(&self) -> bool {
        let Segments { sealed, active, .. } = &self.segments;
        let start = sealed.first().map_or(active.header.next_index, |it| it.start_index);
        self.broken.is_none() && start <= active.content.first_index
    }
}

/// A segment as it was read.
struct SegmentRead<F> {
    /// The open file, for the last segment only.
    file: Option<F>,
    file_bytes: u64,
    header: Header,
    is_header_right: bool,
    content: Content,
    sealed: Option<Sealed>,
    torn: Option<Damage>,
    /// Records that the footer of a compacted segment lists, and that were not found.
    missing: Vec<(Range<u64>, Damage)>,
}

/// Reads the sorted files `names` of the log `log_id`.
pub(super) fn salvage<D: Disk>(
    disk: &D,
    config: &Config,
    names: &[Name],
    log_id: u64,
) -> Result<Salvaged<D::File>, OpenError> {
    let mut findings = Findings::default();
    let mut all: Vec<SegmentRead<D::File>> = Vec::new();
    for name in names {
        let is_last = names.last() == Some(name) && name.merged.is_none();
        let file = disk.open(&name.to_string()).map_err(doing("open a segment"))?;
        let before = all.last();
        if let Some(gap) = before.map(|it| it.header.name().last() + 1)
            && gap < name.first
        {
            findings.note_missing(Damage::new(Name::plain(gap), 0, None, Why::Missing));
        }
        let read = findings.read(file, *name, is_last, log_id, before)?;
        check_chain(before, &read)?;
        if let Some(before) = all.last_mut() {
            before.end_at(&read);
        }
        all.push(read);
    }
    if let Some(last) = all.last().filter(|it| it.header.merged.is_some()) {
        let missing = Name::plain(last.header.name().last() + 1);
        findings.note_missing(Damage::new(missing, 0, None, Why::Missing));
        let file = disk.open(&last.header.name().to_string()).map_err(doing("open a segment"))?;
        let empty = SegmentRead { file: Some(file), ..last.followed_by(missing) };
        all.push(empty);
    }
    Ok(findings.finish(config, all))
}

/// Returns the log id of the first intact header.
pub(super) fn log_id<D: Disk>(disk: &D, names: &[Name]) -> io::Result<Option<u64>> {
    for name in names {
        let file = disk.open(&name.to_string())?;
        if let Ok(Ok(header)) = Header::read(&mut Source::peek(&file)?, name.merged)? {
            return Ok(Some(header.log_id));
        }
    }
    Ok(None)
}

/// Refuses an intact segment that does not follow from the previous one.
fn check_chain<F>(before: Option<&SegmentRead<F>>, next: &SegmentRead<F>) -> Result<(), OpenError> {
    let is_next = |it: &&SegmentRead<F>| it.header.name().last() + 1 == next.header.sequence;
    let Some(before) = before.filter(is_next) else { return Ok(()) };
    let is_fork = before.sealed.as_ref().is_some_and(|it| it.chain_crc != next.header.previous_crc);
    if is_fork && next.is_header_right {
        return Err(OpenError::ForeignSegment { path: next.header.name().to_string() });
    }
    Ok(())
}

impl<F> SegmentRead<F> {
    /// Sets the end of a compacted segment with a corrupt footer to the start of the next segment.
    fn end_at(&mut self, next: &Self) {
        let is_compacted = self.header.merged.is_some() && self.sealed.is_none();
        if is_compacted && next.is_header_right {
            self.content.next_index = next.header.next_index;
        }
    }

    /// Returns an empty segment `name` that follows this one. It has no file.
    fn followed_by(&self, name: Name) -> Self {
        let mut header = self.header.with(name);
        header.next_index = self.content.next_index;
        header.first_index = self.content.first_index;
        Self {
            file: None,
            file_bytes: header.end(),
            is_header_right: false,
            content: Content::new(&header),
            header,
            sealed: None,
            torn: None,
            missing: Vec::new(),
        }
    }
}

/// The corruption that was found so far.
#[derive(Default)]
struct Findings {
    damaged: Vec<Damage>,
    /// Missing indexes and their cause, sorted.
    gaps: Vec<(Range<u64>, Damage)>,
    /// A corrupt head. Its effect on the indexes is not known yet.
    pending: Option<Pending>,
    doubts: Doubts,
    broken: Option<Damage>,
}

impl Findings {
    fn note_missing(&mut self, damage: Damage) {
        self.broken.get_or_insert(damage);
        self.pending.get_or_insert_with(|| Pending::new(damage));
    }

    fn read<F: File>(
        &mut self,
        file: F,
        name: Name,
        is_last: bool,
        log_id: u64,
        before: Option<&SegmentRead<F>>,
    ) -> Result<SegmentRead<F>, OpenError> {
        let failed = doing("read a segment");
        let mut source = Source::scan(&file).map_err(&failed)?;
        let file_bytes = source.len();
        let found = Header::read(&mut source, name.merged).map_err(&failed)?;
        let is_header_right = found.is_ok();
        let header = match found {
            Ok(Ok(header)) if header.log_id == log_id && header.name() == name => header,
            Ok(Ok(_)) => return Err(OpenError::ForeignSegment { path: name.to_string() }),
            Ok(Err(unknown)) => return Err(OpenError::Unsupported(unknown)),
            Err(why) => {
                self.note_damage(Damage::new(name, 0, None, why));
                guess(name, log_id, before.map(|it| &it.content))
            }
        };
        let mut content = Content::new(&header);
        // Only the footer of a compacted segment says where it ended.
        let is_end_known = |it: &SegmentRead<F>| it.header.merged.is_none() || it.sealed.is_some();
        if let Some(before) = before
            && (is_end_known(before) || self.pending.is_some())
        {
            // The previous segment may have lost records at its end, or a truncation.
            content.next_index = before.content.next_index;
            self.expect_index(&mut content, header.next_index, None);
        }
        if content.has_gaps {
            content.next_index = header.first_index;
            content.lowest_suffix = u64::MAX;
            content.promise = if is_header_right { header.end() } else { 0 };
        }
        let gaps_before = self.gaps.len();
        let doubts_before = self.doubts.count();
        let mut walk = Walk::new(&mut source, &header).map_err(&failed)?;
        if !is_header_right {
            walk.seek(&mut source, HEADER_BYTES as u64).map_err(&failed)?;
            if !is_first_frame(&mut source, &header, walk.at()).map_err(&failed)? {
                self.note_missing(Damage::new(name, HEADER_BYTES as u64, None, Why::Head));
            }
        }
        let torn = if is_last { tear(&mut source, walk.clone()).map_err(&failed)? } else { None };
        let stop = torn.map_or(u64::MAX, |(stop, _)| stop);
        self.walk(&mut source, walk, &mut content, stop).map_err(&failed)?;
        let mut read = SegmentRead {
            file_bytes,
            header,
            is_header_right,
            content,
            sealed: None,
            torn: torn.map(|(_, damage)| damage),
            missing: Vec::new(),
            file: None,
        };
        if torn.is_none() {
            let mut source = Source::peek(&file).map_err(&failed)?;
            self.read_end(&mut source, is_last, &mut read).map_err(&failed)?;
        }
        if let Some(sealed) = &read.sealed {
            self.doubts.limit_by_footer(doubts_before, sealed.footer.lowest_suffix);
        }
        if name.merged.is_some() {
            read.missing = self.gaps.split_off(gaps_before);
        }
        // Other segments are opened when they are read.
        read.file = is_last.then_some(file);
        Ok(read)
    }

    fn note_damage(&mut self, damage: Damage) {
        self.damaged.push(damage);
        self.broken.get_or_insert(damage);
    }

    /// Sets the index of the next record to `index`, and notes which records are missing before it.
    /// `at` is the offset of the frame with this index, if it is in the current segment.
    fn expect_index(&mut self, content: &mut Content, index: u64, at: Option<u64>) {
        let pending = self.pending.take();
        if let Some(pending) = &pending {
            self.doubts.add(pending, content.next_index, index, at);
        }
        let pending = pending.map(|it| it.damage);
        // A gap in a compacted segment is a loss only if there is corruption in it.
        let cause = if content.has_gaps { pending } else { pending.or(self.broken) };
        if content.next_index < index
            && let Some(damage) = cause
        {
            let due = (!content.has_gaps).then_some(Index(content.next_index));
            let damage = Damage { index: due, ..damage };
            self.gaps.push((content.next_index..index, damage));
            self.damaged.extend(pending.map(|_| damage));
        } else {
            self.damaged.extend(pending.map(|damage| Damage { index: None, ..damage }));
        }
        if index < content.next_index {
            content.cut(index);
        }
        content.next_index = index;
    }

    /// Applies the intact frames before the offset `stop`, and notes the corruption.
    fn walk<F: File>(
        &mut self,
        source: &mut Source<'_, F>,
        mut walk: Walk,
        content: &mut Content,
        stop: u64,
    ) -> io::Result<()> {
        let name = walk.name();
        while let Some(step) = walk.next(source)? {
            if step.offset() < stop && step.head().is_some_and(|it| it.kind == Kind::Skip) {
                self.doubts.has_skips = true;
                content.runs.end_run();
            }
            match step {
                Step::Frame(offset, frame) if offset < stop && frame.head.kind != Kind::Seal => {
                    self.apply(name, content, offset, &frame);
                }
                Step::Damaged(damage, Some(head))
                    if damage.offset < stop && head.kind == Kind::Data =>
                {
                    self.damaged.push(damage);
                    let head_bytes = source.bytes(damage.offset, HEAD_BYTES)?;
                    let frame = Frame { head, head_bytes, payload: &[] };
                    self.apply(name, content, damage.offset, &frame);
                }
                Step::Damaged(damage, Some(head)) if damage.offset < stop => {
                    self.expect_index(content, head.index, Some(damage.offset));
                    if head.kind != Kind::Seal {
                        self.note_damage(Damage { index: None, ..damage });
                    }
                }
                Step::Damaged(damage, None) if damage.offset < stop => {
                    let due = content.next_index;
                    self.broken.get_or_insert(damage);
                    if self.pending.is_none() {
                        self.pending = Some(Pending::read(source, damage, due)?);
                    }
                    content.runs.end_run();
                }
                step => {
                    // An incomplete frame still shows the index up to which earlier records are
                    // lost.
                    if let Some(head) = step.head().filter(|_| self.pending.is_some()) {
                        self.expect_index(content, head.index, Some(step.offset()));
                    }
                    break;
                }
            }
        }
        Ok(())
    }

    fn apply(&mut self, name: Name, content: &mut Content, offset: u64, frame: &Frame<'_>) {
        self.expect_index(content, frame.head.index, Some(offset));
        content.end = offset;
        if let Err(why) = content.apply(frame) {
            self.note_damage(Damage::new(name, offset, None, why));
        }
    }

    /// Reads the end of the segment.
    fn read_end<F: File>(
        &mut self,
        source: &mut Source<'_, F>,
        is_last: bool,
        read: &mut SegmentRead<F>,
    ) -> io::Result<()> {
        let name = read.header.name();
        let content = &mut read.content;
        match Sealed::read(source, read.header.salt(), name.merged)? {
            Ok(sealed) => {
                if content.has_gaps {
                    self.find_missing(name, content, &sealed);
                }
                self.expect_index(content, sealed.footer.next_index, None);
                content.lowest_suffix = content.lowest_suffix.min(sealed.footer.lowest_suffix);
                content.first_index = content.first_index.max(sealed.footer.first_index);
                if read.is_header_right && !content.has_gaps {
                    // The footer also shows the gaps of corrupt frames.
                    content.skipped = sealed.footer.gaps(read.header.next_index);
                    self.doubts.has_skips |= !content.skipped.is_empty();
                }
                read.sealed = Some(sealed);
            }
            Err(_) if is_last => {}
            Err((offset, why)) if content.has_gaps => {
                self.note_damage(Damage::new(name, offset, None, why));
                let found = Footer::suffix_in(source, content.end)?;
                let is_index = (content.first_index..=Index::MAX.0).contains(&found);
                content.lowest_suffix = if is_index { found } else { u64::MAX };
            }
            Err((offset, why)) => {
                let damage = Damage::new(name, offset, None, why);
                if ends_at(source, read.header.salt(), content.end)? {
                    let is_seal = |it: &mut Pending| it.damage.offset == content.end;
                    self.damaged.extend(self.pending.take_if(is_seal).map(|it| it.damage));
                    self.damaged.push(damage);
                } else {
                    // Other frames may have been there as well.
                    self.note_missing(damage);
                }
            }
        }
        Ok(())
    }

    /// Notes the records that the footer of a compacted segment lists, and that were not found.
    fn find_missing(&mut self, name: Name, content: &Content, sealed: &Sealed) {
        let (wide, gaps): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.gaps).into_iter().partition(|(_, it)| it.name() == name);
        self.gaps = gaps;
        let pending = self.pending.take().map(|it| it.damage);
        self.damaged.extend(pending.map(|damage| Damage { index: None, ..damage }));
        let found = content.runs.rows();
        let mut at = 0;
        let mut missing = Vec::new();
        for row in Runs::from_footer(sealed.footer.runs.clone()).rows() {
            at += found[at..].iter().take_while(|it| it.end <= row.start).count();
            let count = found[at..].iter().take_while(|it| it.start < row.end).count();
            subtract(row, &found[at..at + count], &mut missing);
        }
        for row in missing {
            let within = wide.iter().find(|(it, _)| it.start < row.end && row.start < it.end);
            let damage = within.map(|it| it.1).or(pending);
            let damage = damage.unwrap_or_else(|| Damage::new(name, sealed.end, None, Why::Footer));
            let damage = Damage { index: Some(Index(row.start)), ..damage };
            self.gaps.push((row, damage));
        }
    }

    fn finish<F>(mut self, config: &Config, mut all: Vec<SegmentRead<F>>) -> Salvaged<F> {
        let last = all.pop().expect("the caller has one");
        // No frame follows the last corruption.
        if let Some(pending) = self.pending.take() {
            let due = last.content.next_index;
            self.doubts.add(&pending, due, due, None);
            self.damaged.push(pending.damage);
        }
        let file = last.file.expect("that of the last one is kept");
        let mut active = Active::new(last.header, Arc::new(file));
        active.content = last.content;
        active.file_bytes = last.file_bytes;
        if let Some(sealed) = last.sealed {
            active.sealed = Some(sealed.chain_crc);
            active.sealed_at_ms = sealed.footer.sealed_at_ms;
            active.content.end = sealed.end;
        }
        let mut suffixes: Vec<u64> = all.iter().map(|it| it.content.lowest_suffix).collect();
        suffixes.push(active.content.lowest_suffix);
        let mut segments = Segments::new(active, config.footer_cache_bytes);
        // The header of the next segment shows what a compacted segment lost at its end.
        let (at_ends, gaps) = self.gaps.into_iter().partition(|(_, it)| it.name().merged.is_some());
        self.gaps = gaps;
        let mut missing: Vec<(Range<u64>, Damage)> = at_ends;
        missing.extend(all.iter_mut().flat_map(|it| std::mem::take(&mut it.missing)));
        let skipped = skipped(&all, &segments.active.content);
        segments.sealed = all.into_iter().map(sealed_of).collect();
        apply_suffixes(&mut segments, &suffixes);
        let lost = self.lost(&segments, &missing, skipped);
        segments.holes.clone_from(&lost);
        self.broken = self.broken.or_else(|| lost.first().map(|it| it.damage));
        let range = segments.active.content.first_index..segments.active.content.next_index;
        let is_live = |damage: &Damage| {
            damage.index.is_none_or(|it| range.contains(&it.0) && segments.is_at(it.0, damage))
        };
        self.damaged.retain(is_live);
        let doubtful = self.doubts.within(&range, &lost);
        let Self { damaged, broken, .. } = self;
        Salvaged { segments, torn: last.torn, damaged, lost, doubtful, broken }
    }

    /// Returns the records that are in no segment.
    fn lost<F>(
        &self,
        segments: &Segments<F>,
        missing: &[(Range<u64>, Damage)],
        skipped: Vec<Range<u64>>,
    ) -> Vec<Lost> {
        let content = &segments.active.content;
        let mut lost = Vec::new();
        let mut next = content.first_index;
        let oldest =
            segments.sealed.first().map_or(segments.active.header.sequence, |it| it.name.first);
        let missing_rows: Vec<Range<u64>> = missing.iter().map(|it| it.0.clone()).collect();
        let mut rows = segments.rows_without(&missing_rows);
        rows.extend(content.runs.rows());
        rows.extend(skipped);
        rows.sort_by_key(|row| row.start);

        let end = content.next_index..content.next_index;
        for row in rows.into_iter().chain([end]) {
            if next < row.start {
                let hole = next..row.start;
                let mut gaps = self.gaps.iter().chain(missing);
                let gap = gaps.rfind(|(gap, _)| gap.start < hole.end && hole.start < gap.end);
                let damage = gap.map(|(_, damage)| *damage).or(self.broken);
                let name = Name::plain(oldest - 1);
                let damage =
                    damage.unwrap_or_else(|| Damage::new(name, 0, Some(hole.start), Why::Missing));
                lost.push(Lost { indexes: Index(hole.start)..Index(hole.end), damage });
            }
            next = next.max(row.end);
        }
        lost
    }
}

/// Returns the skipped indexes that no later segment truncates.
fn skipped<F>(sealed: &[SegmentRead<F>], last: &Content) -> Vec<Range<u64>> {
    let mut skipped = Vec::new();
    for content in sealed.iter().map(|it| &it.content).chain([last]) {
        cut_rows(&mut skipped, content.lowest_suffix);
        skipped.extend_from_slice(&content.skipped);
    }
    skipped
}

fn sealed_of<F>(read: SegmentRead<F>) -> Segment<F> {
    let SegmentRead { file_bytes, header, content, sealed, .. } = read;
    let rows = content.runs.rows();
    Segment {
        name: header.name(),
        salt: header.salt(),
        start_index: header.next_index,
        end_index: content.next_index,
        floor: header.next_index.min(content.lowest_suffix),
        rows,
        places: Some(Arc::new(content.runs)),
        is_pinned: true,
        file_bytes,
        sealed_at_ms: sealed.map_or(0, |it| it.footer.sealed_at_ms),
        sealed_by_ms: None,
        file: None,
    }
}
