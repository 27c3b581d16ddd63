//! The file `HISTORY`: the runs of a directory, and its notes about peers.
//!
//! The file has all its space from its creation on, so a node starts on a full disk.
//!
//! ```text
//! offset   bytes  content
//!      0   65536  1,024 slots of 64 bytes; the run n is in the slot n % 1024
//!  65536   20480  notes with an even sequence
//!  86016   20480  notes with an odd sequence
//!
//! slot    "QRTRUN1\n" | claim at the start of the run | u32 0 | u32 crc
//! notes   "QRTNOT1\n" | u32 length of the rest before the crc | u64 sequence | u64 directory
//!         | u64 timeline | two u64 own positions
//!         | u8 rollback: 0 none, 1 found, 2 found after taking part, 3 the same at a peer,
//!           4 found, and the peers have reached this directory at the address of the member
//!         | u64 its peer | u64 greatest timeline of peers | u64 commit index | u64 commit term
//!         | u64 last active run | u64 creation of the logs in ms since 1970, or 0
//!         | u16 count | memory, .. | u8 count | first claim, .. | u32 crc
//! memory  u64 peer | claim | u8 1 if a fork of that peer is settled
//! ```
//!
//! Integers are little-endian. A crc starts at 0, and covers all earlier bytes of its slot or
//! notes. Of two valid notes, those with the greater sequence count.

use std::io;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::witness::{Claim, Rollback, RollbackKind};
use quorate_core::{DecodeError, Disk, File, NodeId, Wire};

use super::DataDir;
use super::history::{Positions, RUNS_MAX};
use crate::format::{crc, to_usize, u32_at};

/// The open file of a run whose start is durable.
#[derive(Debug)]
pub(super) struct HistoryFile<F> {
    file: F,
    /// The sequence of the synced notes. Writes go to the other half until the next sync, so a
    /// crash never tears these.
    synced_sequence: u64,
}

/// The valid content of the file.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) runs: Vec<Claim>,
    pub(super) notes: Notes,
    pub(super) sequence: u64,
}

/// The facts that a run learns. They are saved in the background.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Notes {
    /// The directory and the timeline for which the notes hold.
    pub(super) directory: u64,
    pub(super) timeline: u64,
    /// How far the own logs were synced at the last save.
    pub(super) positions: Positions,
    pub(super) rollback: Option<Rollback>,
    /// Whether the peers have reached this old copy at the address of the member.
    pub(super) has_own_address: bool,
    /// The greatest timeline of this directory that a peer has recalled.
    pub(super) recalled_timeline: u64,
    /// An entry that the node knows to be committed, or 0.
    pub(super) commit_index: u64,
    pub(super) commit_term: u64,
    /// The number of the last run that has written while it had met a peer, or 0.
    pub(super) active_run: u64,
    /// When the logs were empty, since 1970. 0 if an older version has created them.
    pub(super) created_millis: u64,
    /// The claims of peers, the most recent one last.
    pub(super) claims: Vec<Memory>,
    /// The first received claim of each run in which a peer has written, the most recent one last.
    pub(super) first_claims: Vec<Claim>,
}

/// The last claim of one directory of a peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Memory {
    pub(super) peer: NodeId,
    pub(super) claim: Claim,
    /// Whether this node continues even if an older copy of that directory has taken part.
    pub(super) is_fork_settled: bool,
}

impl Stored {
    /// Reads the file. Missing and corrupt parts are left out: peers then see a rollback, which is
    /// the safe mistake.
    pub(super) fn read<D: Disk>(directory: &DataDir<D>) -> io::Result<Self> {
        let mut bytes = directory.read(HISTORY)?.unwrap_or_default();
        bytes.resize(FILE_BYTES, 0);
        let (slots, halves) = bytes.split_at(SLOTS_BYTES);

        let runs = slots.chunks(SLOT_BYTES).filter_map(decode_slot).collect();
        let newest = halves.chunks(NOTES_BYTES).filter_map(decode_notes).max_by_key(|it| it.0);
        let (sequence, notes) = newest.unwrap_or_default();
        Ok(Self { runs, notes, sequence })
    }

    /// Returns the notes that still hold for the directory with `id`.
    pub(super) fn valid_notes(&self, id: u64, accepts_loss: bool) -> Notes {
        if self.notes.directory != id {
            // The notes belong to logs that were deleted.
            return Notes::default();
        }

        // A crash may have come between the start of a new timeline and its first notes.
        let has_later_timeline =
            self.runs.iter().any(|run| run.directory == id && run.timeline > self.notes.timeline);
        if accepts_loss || has_later_timeline {
            let Notes { recalled_timeline, created_millis, mut claims, .. } = self.notes.clone();
            for memory in &mut claims {
                // The operator has chosen the history of this directory.
                memory.is_fork_settled = true;
            }
            return Notes { recalled_timeline, created_millis, claims, ..Notes::default() };
        }
        self.notes.clone()
    }
}

impl<F: File> HistoryFile<F> {
    /// Makes the start of a run durable. `sequence` is that of the stored notes.
    pub(super) fn begin<D: Disk<File = F>>(
        directory: &DataDir<D>,
        start: Claim,
        sequence: u64,
    ) -> io::Result<Self> {
        let mut content = directory.read(HISTORY)?.unwrap_or_default();
        let offset = to_usize(start.run % RUNS_MAX) * SLOT_BYTES;
        let slot = encode_slot(start);

        let is_whole = content.len() == FILE_BYTES;
        if !is_whole {
            content.resize(FILE_BYTES, 0);
            content[offset..offset + SLOT_BYTES].copy_from_slice(&slot);
            directory.replace(HISTORY, &content)?;
        }
        let file = directory.disk.open(HISTORY)?;
        if is_whole {
            file.write_all_at(offset as u64, &slot)?;
            // This also covers the notes and the name, which a killed process may not have synced.
            file.sync_data()?;
            directory.disk.sync_dir()?;
        }
        Ok(Self { file, synced_sequence: sequence })
    }

    /// Writes `notes` without a sync. They survive the end of the process, but no power failure.
    pub(super) fn write(&self, notes: &Notes) -> io::Result<()> {
        let sequence = self.synced_sequence.wrapping_add(1);
        let offset = SLOTS_BYTES + to_usize(sequence % 2) * NOTES_BYTES;
        self.file.write_all_at(offset as u64, &encode_notes(sequence, notes))
    }

    /// Writes `notes` durably. After a failure, a later call writes all of them again.
    pub(super) fn save(&mut self, notes: &Notes) -> io::Result<()> {
        self.write(notes)?;
        self.file.sync_data()?;
        self.synced_sequence = self.synced_sequence.wrapping_add(1);
        Ok(())
    }
}

fn encode_slot(start: Claim) -> BytesMut {
    let mut out = BytesMut::from(SLOT_MAGIC);
    start.encode(&mut out);
    out.put_u32_le(0);
    out.put_u32_le(crc(0, &out));
    out
}

fn decode_slot(slot: &[u8]) -> Option<Claim> {
    let body = checked(slot)?.strip_prefix(SLOT_MAGIC)?;
    Claim::decode(&mut Bytes::copy_from_slice(body)).ok()
}

fn encode_notes(sequence: u64, notes: &Notes) -> BytesMut {
    let mut body = BytesMut::new();
    body.put_u64_le(sequence);
    notes.encode(&mut body);

    let mut out = BytesMut::from(NOTES_MAGIC);
    out.put_u32_le(u32::try_from(body.len()).expect("there are at most `CLAIMS_MAX` claims"));
    out.put_slice(&body);
    out.put_u32_le(crc(0, &out));
    out
}

/// Returns the sequence and the notes in one half.
fn decode_notes(half: &[u8]) -> Option<(u64, Notes)> {
    let body_at = NOTES_MAGIC.len() + size_of::<u32>();
    let length = to_usize(u32_at(half.strip_prefix(NOTES_MAGIC)?, 0));
    let whole = half.get(..length.checked_add(body_at + CRC_BYTES)?)?;

    let mut body = Bytes::copy_from_slice(&checked(whole)?[body_at..]);
    let sequence = body.try_get_u64_le().ok()?;
    Some((sequence, Notes::decode(&mut body).ok()?))
}

/// Returns the bytes before the crc at the end, if it matches.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, stored) = bytes.split_last_chunk()?;
    (crc(0, content) == u32::from_le_bytes(*stored)).then_some(content)
}

impl Wire for Notes {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.directory);
        out.put_u64_le(self.timeline);
        for position in self.positions {
            out.put_u64_le(position);
        }
        out.put_u8(match self.rollback.map(|rollback| rollback.kind) {
            None => 0,
            Some(RollbackKind::OldCopy) if self.has_own_address => 4,
            Some(RollbackKind::OldCopy) => 1,
            Some(RollbackKind::Forked) => 2,
            Some(RollbackKind::PeerForked) => 3,
        });
        out.put_u64_le(self.rollback.map_or(0, |rollback| rollback.peer.0));
        out.put_u64_le(self.recalled_timeline);
        out.put_u64_le(self.commit_index);
        out.put_u64_le(self.commit_term);
        out.put_u64_le(self.active_run);
        out.put_u64_le(self.created_millis);

        out.put_u16_le(u16::try_from(self.claims.len()).expect("there are at most `CLAIMS_MAX`"));
        for Memory { peer, claim, is_fork_settled } in &self.claims {
            out.put_u64_le(peer.0);
            claim.encode(out);
            out.put_u8((*is_fork_settled).into());
        }

        let count = self.first_claims.len();
        out.put_u8(u8::try_from(count).expect("there are at most `FIRST_CLAIMS_MAX`"));
        for claim in &self.first_claims {
            claim.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let directory = input.try_get_u64_le()?;
        let timeline = input.try_get_u64_le()?;
        let positions = [input.try_get_u64_le()?, input.try_get_u64_le()?];
        let rollback_code = input.try_get_u8()?;
        let kind = match rollback_code {
            0 => None,
            1 | 4 => Some(RollbackKind::OldCopy),
            3 => Some(RollbackKind::PeerForked),
            // An unknown kind must also wait for an operator.
            _ => Some(RollbackKind::Forked),
        };
        let peer = NodeId(input.try_get_u64_le()?);
        let mut notes = Self {
            directory,
            timeline,
            positions,
            rollback: kind.map(|kind| Rollback { peer, kind }),
            has_own_address: rollback_code == 4,
            recalled_timeline: input.try_get_u64_le()?,
            commit_index: input.try_get_u64_le()?,
            commit_term: input.try_get_u64_le()?,
            active_run: input.try_get_u64_le()?,
            created_millis: input.try_get_u64_le()?,
            claims: Vec::new(),
            first_claims: Vec::new(),
        };

        for _ in 0..usize::from(input.try_get_u16_le()?).min(CLAIMS_MAX) {
            let peer = NodeId(input.try_get_u64_le()?);
            let claim = Claim::decode(input)?;
            notes.claims.push(Memory { peer, claim, is_fork_settled: input.try_get_u8()? != 0 });
        }
        for _ in 0..usize::from(input.try_get_u8()?).min(FIRST_CLAIMS_MAX) {
            notes.first_claims.push(Claim::decode(input)?);
        }
        Ok(notes)
    }
}

pub(super) const HISTORY: &str = "HISTORY";

/// So many claims fit into the notes.
pub(super) const CLAIMS_MAX: usize = 280;
pub(super) const FIRST_CLAIMS_MAX: usize = 64;

const SLOT_MAGIC: &[u8] = b"QRTRUN1\n";
const NOTES_MAGIC: &[u8] = b"QRTNOT1\n";
const CRC_BYTES: usize = 4;
const SLOT_BYTES: usize = 64;
const SLOTS_BYTES: usize = 64 << 10;
const NOTES_BYTES: usize = 20 << 10;
const FILE_BYTES: usize = SLOTS_BYTES + 2 * NOTES_BYTES;

#[cfg(test)]
mod tests {
    use super::*;

    const CLAIM: Claim = Claim { directory: 1, timeline: 2, run: 3, run_id: 4, positions: [5, 6] };
    const MEMORY: Memory = Memory { peer: NodeId(14), claim: CLAIM, is_fork_settled: true };

    #[test]
    fn slots_and_notes_keep_their_bytes() {
        let claim = [1, 2, 3, 4, 5, 6].map(u64::to_le_bytes).concat();
        let with_crc =
            |bytes: Vec<u8>| [&bytes[..], &crc32fast::hash(&bytes).to_le_bytes()].concat();
        let slot = with_crc([&b"QRTRUN1\n"[..], &claim, &[0; 4]].concat());
        assert_eq!(encode_slot(CLAIM), slot);
        assert_eq!(decode_slot(&slot), Some(CLAIM));

        let notes = Notes {
            directory: 8,
            timeline: 9,
            positions: [20, 21],
            rollback: Some(Rollback { peer: NodeId(10), kind: RollbackKind::Forked }),
            has_own_address: false,
            recalled_timeline: 11,
            commit_index: 12,
            commit_term: 13,
            active_run: 15,
            created_millis: 16,
            claims: vec![MEMORY],
            first_claims: vec![CLAIM],
        };
        let parts = [
            &b"QRTNOT1\n\xc5\0\0\0"[..],
            &[7, 8, 9, 20, 21].map(u64::to_le_bytes).concat(),
            &[2],
            &[10, 11, 12, 13, 15, 16].map(u64::to_le_bytes).concat(),
            &[1, 0],
            &14_u64.to_le_bytes(),
            &claim,
            &[1],
            &[1],
            &claim,
        ];
        let stored = with_crc(parts.concat());
        assert_eq!(encode_notes(7, &notes), stored);
        assert_eq!(decode_notes(&stored), Some((7, notes)));
    }

    #[test]
    fn the_other_rollbacks_and_the_offsets_keep_their_numbers() {
        assert_eq!([SLOTS_BYTES, NOTES_BYTES, FILE_BYTES], [65_536, 20_480, 106_496]);

        let cases = [
            (None, false, 0_u8),
            (Some(RollbackKind::OldCopy), false, 1),
            (Some(RollbackKind::PeerForked), false, 3),
            (Some(RollbackKind::OldCopy), true, 4),
        ];
        for (kind, has_own_address, stored) in cases {
            let rollback = kind.map(|kind| Rollback { peer: NodeId(10), kind });
            let notes = Notes { rollback, has_own_address, ..Notes::default() };
            let half = encode_notes(7, &notes);
            assert_eq!(half[52], stored);
            assert_eq!(decode_notes(&half), Some((7, notes)));
        }
    }

    #[test]
    fn the_most_claims_fit_and_no_flipped_bit_is_read() {
        let full = Notes {
            claims: vec![MEMORY; CLAIMS_MAX],
            first_claims: vec![CLAIM; FIRST_CLAIMS_MAX],
            ..Notes::default()
        };
        assert!(encode_notes(1, &full).len() <= NOTES_BYTES);
        assert_eq!(SLOTS_BYTES as u64, RUNS_MAX * SLOT_BYTES as u64);

        let mut half = encode_notes(1, &Notes::default());
        let used_bytes = half.len();
        half.resize(NOTES_BYTES, 0);
        for bit in 0..8 * used_bytes {
            half[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode_notes(&half), None, "bit {bit}");
            half[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
