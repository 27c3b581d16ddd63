//! Decoding of frames from a byte stream.

use bytes::{Buf as _, BytesMut};

use super::{FRAME_BYTES_MIN, Frame, FrameError, LENGTH_AND_CRC_BYTES, checksum};

/// Decodes frames from the bytes of a stream, in chunks of any size.
///
/// It buffers at most one frame of the greatest allowed size, and the bytes that were read after
/// it.
///
/// # Invariants
///
/// - A length from the network is checked before any memory is reserved for it.
///
/// # Examples
///
/// ```
/// use bytes::BytesMut;
/// use quorate_transport::{Decoder, Frame};
///
/// let mut bytes = BytesMut::new();
/// Frame::Message("hello".into()).encode(&mut bytes);
///
/// let mut decoder = Decoder::new(1024);
/// decoder.buffer().extend_from_slice(&bytes[..9]); // a socket may return a part of a frame
/// assert_eq!(decoder.next_frame()?, None);
/// decoder.buffer().extend_from_slice(&bytes[9..]);
/// assert_eq!(decoder.next_frame()?, Some(Frame::Message("hello".into())));
/// decoder.finish()?;
/// # Ok::<(), quorate_transport::FrameError>(())
/// ```
#[derive(Debug)]
pub struct Decoder {
    buffer: BytesMut,
    max_frame_bytes: u32,
}

impl Decoder {
    /// Makes a decoder that rejects frames above `max_frame_bytes`. The length of a frame is 16
    /// bytes more than its body.
    #[must_use]
    pub fn new(max_frame_bytes: u32) -> Self {
        Self { buffer: BytesMut::new(), max_frame_bytes }
    }

    /// Changes the greatest allowed length.
    pub const fn set_max_frame_bytes(&mut self, max_frame_bytes: u32) {
        self.max_frame_bytes = max_frame_bytes;
    }

    /// Returns the buffer, to which the caller appends the bytes of the stream.
    pub const fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Removes and returns the next frame, or `None` if it is incomplete. Its body shares the
    /// buffer, without a copy.
    ///
    /// # Errors
    ///
    /// [`FrameError`] if the bytes are not a valid frame. Close the connection, because the start
    /// of the next frame is unknown.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let frame = self.take_frame()?;
        if frame.is_none() {
            // Make room for this frame and for those that may follow. Otherwise, a full buffer
            // would grow by a few bytes for each read.
            let missing = self.needed_bytes()? - self.buffer.len();
            let usual = READ_BYTES.min(self.max_frame_bytes as usize);
            if self.buffer.capacity() - self.buffer.len() < missing.max(usual / 4) {
                self.buffer.reserve(missing.max(usual));
            }
        }
        Ok(frame)
    }

    /// Like [`next_frame`](Self::next_frame), but reserves no memory for the bytes that follow.
    pub(crate) fn take_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(frame) = self.buffer.get(..self.needed_bytes()?) else { return Ok(None) };
        let found = (&frame[4..]).get_u32_le();
        let computed = checksum(frame);
        if computed != found {
            return Err(FrameError::Checksum { found, computed });
        }
        Frame::from_checked(self.buffer.split_to(frame.len()).freeze()).map(Some)
    }

    /// Moves the buffered bytes to new memory, so that they no longer keep that of earlier frames.
    pub(crate) fn renew_buffer(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Returns the size of the next frame, or of its length and checksum until these have arrived.
    pub(crate) fn needed_bytes(&self) -> Result<usize, FrameError> {
        let Some(mut head) = self.buffer.get(..LENGTH_AND_CRC_BYTES) else {
            return Ok(LENGTH_AND_CRC_BYTES);
        };
        let length = head.get_u32_le();
        let max = self.max_frame_bytes;
        if length < FRAME_BYTES_MIN || max < length {
            return Err(FrameError::Length { found: length, min: FRAME_BYTES_MIN, max });
        }
        Ok(LENGTH_AND_CRC_BYTES.saturating_add(length as usize))
    }

    /// Checks that the stream did not end within a frame.
    ///
    /// # Errors
    ///
    /// [`FrameError::Torn`] if bytes of an incomplete frame are left.
    pub fn finish(&self) -> Result<(), FrameError> {
        match self.buffer.len() {
            0 => Ok(()),
            found => Err(FrameError::Torn { found }),
        }
    }
}

/// The room for the next read, unless all frames are shorter.
const READ_BYTES: usize = 16 << 10;
