//! A state as a sequence of bytes, for a follower or a backup.
//!
//! ```text
//! stream   field with the metadata | field with a key, field with its value, ..
//! field    varint length | bytes
//! ```

use bytes::{Buf as _, Bytes, BytesMut};
use quorate_core::{SplitMix64, Wire as _};

use super::data::Data;
use super::owned::Failure;
use super::pairs::Cursor;
use crate::codec;
use crate::store::Order;

/// Reads one state from its beginning to its end. The last chunk can be read again.
pub(crate) struct Stream {
    data: Data,
    cursor: Cursor,
    /// The bytes from the offset `start` on, as far as they were read.
    window: BytesMut,
    start: u64,
}

/// The length and the hash of the encoded pairs of a state.
pub(super) struct Digest {
    pub(super) bytes: u64,
    pub(super) hash: u64,
}

impl Stream {
    /// Makes the stream of `data`, which begins with `head`.
    pub(super) fn new(data: Data, head: BytesMut) -> Self {
        Self::of_keys(data.keys(), data, head)
    }

    /// Like [`new`](Self::new), for some keys of the store.
    pub(super) fn of_keys(keys: std::ops::Range<Bytes>, data: Data, head: BytesMut) -> Self {
        Self { cursor: Cursor::new(keys), data, window: head, start: 0 }
    }

    /// Returns `max_bytes` from `offset`, or fewer at the end. Returns `None` if the offset is
    /// before that of the last call, or beyond the bytes that were read.
    pub(crate) fn read_at(
        &mut self,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, Failure> {
        let end = self.start + self.window.len() as u64;
        if offset < self.start || offset > end {
            return Ok(None);
        }

        // A request for `offset` acknowledges all bytes before it.
        self.window.advance(usize::try_from(offset - self.start).expect("it is in the window"));
        self.start = offset;

        while self.window.len() < max_bytes
            && let Some((key, value)) = self.cursor.next(&self.data, Order::Ascending)?
        {
            key.encode(&mut self.window);
            value.encode(&mut self.window);
        }
        Ok(Some(Bytes::copy_from_slice(&self.window[..max_bytes.min(self.window.len())])))
    }
}

impl Digest {
    /// Reads all of `data`.
    pub(super) fn of(data: Data) -> Result<Self, Failure> {
        let mut stream = Stream::new(data, BytesMut::new());
        // Not a CRC, which is equal for all values that end with their own CRC.
        let mut hash = 0;
        let mut bytes = 0;
        while let Some(piece) = stream.read_at(bytes, 64 << 10)?.filter(|it| !it.is_empty()) {
            hash = SplitMix64::new(hash ^ codec::hash_bytes(&piece)).next_u64();
            bytes += piece.len() as u64;
        }
        Ok(Self { bytes, hash })
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::ops::Range;
    use std::path::Path;

    use super::*;
    use crate::engine::state::disk::{Buffered, Commits};
    use crate::store::{Change, Store, View, Visit};

    /// Nodes of different versions compare the hash. The state fills more than one chunk.
    #[test]
    fn the_fingerprint_of_a_state_never_changes() {
        let mut store = Buffered::open(Empty, Path::new(""), Commits::Deferred).unwrap();
        store.data.put("a", "tea");
        store.data.put("b", vec![7; 64 << 10]);
        let Ok(digest) = Digest::of(store.data.snapshot()) else { panic!("the store fails") };
        assert_eq!(digest.bytes, 65_547);
        assert_eq!(digest.hash, 0x788e_6bac_c1f2_1e02);
    }

    struct Empty;

    impl Store for Empty {
        fn open(&mut self, _: &Path) -> io::Result<()> {
            Ok(())
        }

        fn view(&self) -> io::Result<Box<dyn View>> {
            Ok(Box::new(Self))
        }

        fn commit(&mut self, _: &[Change]) -> io::Result<()> {
            Err(io::ErrorKind::ReadOnlyFilesystem.into())
        }
    }

    impl View for Empty {
        fn get(&self, _: &[u8]) -> io::Result<Option<Bytes>> {
            Ok(None)
        }

        fn scan(&self, _: Range<&[u8]>, _: Order, _: &mut Visit<'_>) -> io::Result<()> {
            Ok(())
        }
    }
}
