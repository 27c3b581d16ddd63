//! Flushes the encoder's buffer to a spool, the temporary storage of a snapshot.
//!
//! The header of a collection of unknown length is written last, over a placeholder byte. If that
//! byte is flushed first, it becomes a gap in the spool, which can be filled in later.

use bytes::BytesMut;

use crate::spool::{Gap, Spool};

/// A spool, and the header placeholders of the collections that are still open.
pub(crate) struct Spill<'a> {
    pub(crate) spool: &'a mut Spool,
    /// The placeholders that have been flushed, outermost first.
    pub(crate) gaps: Vec<Gap>,
    /// The positions of the placeholders that are still in the buffer. They come after all `gaps`.
    pub(crate) reserved: Vec<usize>,
}

impl<'a> Spill<'a> {
    pub(crate) const fn new(spool: &'a mut Spool) -> Self {
        Self { spool, gaps: Vec::new(), reserved: Vec::new() }
    }

    /// Empties `buffer` into the spool. The byte of each reserved header becomes a gap.
    #[cold]
    pub(crate) fn drain(&mut self, buffer: &mut BytesMut) {
        let mut start = 0;
        for position in self.reserved.drain(..) {
            self.spool.push(&buffer[start..position]);
            self.gaps.push(self.spool.push_gap());
            start = position + 1;
        }
        self.spool.push(&buffer[start..]);
        buffer.clear();
    }
}
