//! Temporary storage for an encoded snapshot, so that a large one does not have to fit in memory.

use std::fs::{self, File};
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fmt, slice};

use bytes::Bytes;

use crate::digest::hash_bytes;

/// Bytes that are written once, and then read any number of times.
///
/// The first MiB stays in memory. The rest goes to an unlinked temporary file, which is never
/// synced. If no directory is given, or if a write fails, everything is kept in memory.
///
/// # Invariants
///
/// A read returns the bytes that were written, or an error.
#[derive(Default)]
pub struct Spool {
    /// `None` if further blocks stay in memory.
    directory: Option<PathBuf>,
    file: Option<Mutex<File>>,
    blocks: Vec<Block>,
    bytes: usize,
}

/// A placeholder for bytes that are only known later. It holds the index of an empty block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gap(usize);

/// Reads a spool block by block.
pub(crate) struct SpoolReader<'a> {
    spool: &'a Spool,
    next_blocks: slice::Iter<'a, Block>,
    block: Bytes,
    /// The offset of the next byte from the start of `block`. It may be in a later block.
    position: usize,
    /// Whether any read has failed. A `Deserialize` may have ignored that error.
    pub(crate) has_failed: bool,
}

enum Block {
    InMemory(Bytes),
    InFile { offset: u64, bytes: usize, hash: u64 },
}

impl Spool {
    /// Returns an empty spool, whose file will be in `directory`.
    #[must_use]
    pub fn new(directory: Option<PathBuf>) -> Self {
        Self { directory, ..Self::default() }
    }

    /// Appends `data`.
    pub fn push(&mut self, data: &[u8]) {
        for chunk in data.chunks(BLOCK_BYTES) {
            self.bytes += chunk.len();
            let block = self.store(chunk).unwrap_or_else(|_| {
                // The disk may be full, so fall back to memory. If the earlier blocks cannot be
                // loaded either, the next read reports the error.
                _ = self.move_to_memory();
                Block::InMemory(Bytes::copy_from_slice(chunk))
            });
            self.blocks.push(block);
        }
    }

    /// Appends a placeholder for [`fill`](Self::fill).
    pub(crate) fn push_gap(&mut self) -> Gap {
        self.blocks.push(Block::InMemory(Bytes::new()));
        Gap(self.blocks.len() - 1)
    }

    /// Sets the content of `gap`, which must still be empty.
    pub(crate) fn fill(&mut self, gap: Gap, data: &[u8]) {
        debug_assert!(
            matches!(&self.blocks[gap.0], Block::InMemory(content) if content.is_empty()),
            "a gap is filled only once"
        );
        self.bytes += data.len();
        self.blocks[gap.0] = Block::InMemory(Bytes::copy_from_slice(data));
    }

    /// Returns the number of bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether a read may wait for the disk.
    #[must_use]
    pub const fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Returns `max_bytes` from `offset`, or fewer at the end.
    ///
    /// # Errors
    ///
    /// If the file is unreadable or corrupt.
    pub fn read_at(&self, offset: usize, max_bytes: usize) -> io::Result<Bytes> {
        let mut data = vec![0; max_bytes.min(self.bytes.saturating_sub(offset))];
        self.reader(offset).read_exact(&mut data)?;
        Ok(data.into())
    }

    pub(crate) fn reader(&self, offset: usize) -> SpoolReader<'_> {
        let next_blocks = self.blocks.iter();
        SpoolReader {
            spool: self,
            next_blocks,
            block: Bytes::new(),
            position: offset,
            has_failed: false,
        }
    }

    /// Returns an empty spool in the same directory.
    pub(crate) fn sibling(&self) -> Self {
        Self::new(self.directory.clone())
    }

    /// Stores one block, and creates the file once the spool outgrows [`MEMORY_BYTES`].
    fn store(&mut self, data: &[u8]) -> io::Result<Block> {
        let directory = match &self.directory {
            Some(directory) if self.bytes > MEMORY_BYTES => directory,
            _ => return Ok(Block::InMemory(Bytes::copy_from_slice(data))),
        };

        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(Mutex::new(create_unnamed(directory)?)),
        };
        let file = file.get_mut().unwrap_or_else(PoisonError::into_inner);
        let offset = file.seek(SeekFrom::End(0))?;
        file.write_all(data)?;
        Ok(Block::InFile { offset, bytes: data.len(), hash: hash_bytes(data) })
    }

    /// Loads all blocks and closes the file. If the disk is full, the log needs the space more.
    fn move_to_memory(&mut self) -> io::Result<()> {
        self.directory = None;
        let loaded = self.blocks.iter().map(|block| self.load(block).map(Block::InMemory));
        self.blocks = loaded.collect::<io::Result<_>>()?;
        self.file = None;
        Ok(())
    }

    fn load(&self, block: &Block) -> io::Result<Bytes> {
        match block {
            Block::InMemory(data) => Ok(data.clone()),
            Block::InFile { offset, bytes, hash } => {
                let file = self.file.as_ref().expect("the file outlives its blocks");
                let mut file = file.lock().unwrap_or_else(PoisonError::into_inner);
                let mut data = vec![0; *bytes];
                file.seek(SeekFrom::Start(*offset))?;
                file.read_exact(&mut data)?;
                if hash_bytes(&data) != *hash {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "wrong checksum"));
                }
                Ok(data.into())
            }
        }
    }
}

impl From<Bytes> for Spool {
    fn from(data: Bytes) -> Self {
        Self { bytes: data.len(), blocks: vec![Block::InMemory(data)], ..Self::default() }
    }
}

impl fmt::Debug for Spool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spool").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl SpoolReader<'_> {
    /// Loads the block that contains the next byte, if any. After an error, the next call tries the
    /// same block again, so no data is skipped.
    #[cold]
    fn advance(&mut self) -> io::Result<()> {
        let finished_bytes = std::mem::take(&mut self.block).len();
        self.position -= finished_bytes;

        while self.block.is_empty()
            && let Some(next) = self.next_blocks.as_slice().first()
        {
            let bytes = match next {
                Block::InMemory(data) => data.len(),
                Block::InFile { bytes, .. } => *bytes,
            };
            if self.position < bytes {
                self.block = self.spool.load(next)?;
            } else {
                self.position -= bytes;
            }
            self.next_blocks.next();
        }
        Ok(())
    }
}

impl Read for SpoolReader<'_> {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.block.len() {
            self.advance().inspect_err(|_| self.has_failed = true)?;
        }
        let count = self.block.get(self.position..).unwrap_or_default().read(out)?;
        self.position += count;
        Ok(count)
    }
}

/// Creates and unlinks a file, so that the system frees it on close, even after a crash.
fn create_unnamed(directory: &Path) -> io::Result<File> {
    // All spools use the same name, so only one thread at a time may create a file.
    static NAME_IN_USE: Mutex<()> = Mutex::new(());
    let _guard = NAME_IN_USE.lock().unwrap_or_else(PoisonError::into_inner);

    let path = directory.join("SPOOL");
    // An earlier crash between creating and unlinking may have left the file behind.
    _ = fs::remove_file(&path);
    let mut options = File::options();
    // Another user who opens the file before it is unlinked could read all that follows.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.read(true).write(true).create_new(true).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// The unit of reads and writes. In the tests of this crate, even short values span many blocks.
pub(crate) const BLOCK_BYTES: usize = if cfg!(test) { 23 } else { 256 << 10 };

/// The size up to which a spool stays in memory.
const MEMORY_BYTES: usize = 4 * BLOCK_BYTES;

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn the_file_is_private() {
        use std::os::unix::fs::MetadataExt as _;

        let file = create_unnamed(tempfile::tempdir().unwrap().path()).unwrap();
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    }

    fn filled(directory: &Path) -> (Spool, Vec<u8>) {
        let data = Vec::from_iter(0..200);
        let mut spool = Spool::new(Some(directory.to_owned()));
        spool.push(&data[..150]);
        let gap = spool.push_gap();
        spool.push_gap();
        spool.push(&data[153..]);
        spool.fill(gap, &data[150..153]);
        (spool, data)
    }

    #[test]
    fn each_range_reads_back_with_or_without_a_file() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("SPOOL"), "").unwrap();
        for (directory, has_file) in [(".", true), ("missing", false)] {
            let (spool, data) = filled(&root.path().join(directory));
            assert_eq!(spool.has_file(), has_file);
            assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
            for offset in 0..=200 {
                assert_eq!(spool.read_at(offset, 50).unwrap(), data[offset..200.min(offset + 50)]);
            }
        }
    }

    #[test]
    fn a_failed_write_frees_the_file_and_loses_nothing() {
        let root = tempfile::tempdir().unwrap();
        let (mut spool, data) = filled(root.path());
        let read_only = root.path().join("copy");
        fs::write(&read_only, [&data[MEMORY_BYTES..150], &data[153..]].concat()).unwrap();
        spool.file = Some(Mutex::new(File::open(read_only).unwrap()));
        spool.push(&data);
        assert!(!spool.has_file());
        assert_eq!(spool.read_at(0, usize::MAX).unwrap(), data.repeat(2));
    }

    #[test]
    fn a_corrupt_block_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        let (mut spool, _) = filled(root.path());
        let file = spool.file.as_mut().unwrap().get_mut().unwrap();
        file.rewind().unwrap();
        file.write_all(&[0]).unwrap();
        assert_eq!(spool.read_at(0, 200).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
