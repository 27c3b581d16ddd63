//! Frames, and the values in them.

use std::error::Error;
use std::fmt;

use bytes::BufMut;

/// Reads values from a frame. Each method fails if the frame ends too early.
#[derive(Clone, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

/// The bytes are not of the protocol. Their connection is closed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Malformed;

#[expect(clippy::missing_errors_doc, reason = "the type documents the only error")]
impl<'a> Reader<'a> {
    /// Reads a fixed number of bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*bytes)
    }

    /// Reads one byte, which is true unless it is 0.
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        Ok(self.array()? != [0])
    }

    /// Reads an `int`.
    pub fn i32(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    /// Reads a `long`.
    pub fn i64(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads a buffer, or null.
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        let Some(length) = self.length()? else { return Ok(None) };
        let (bytes, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(Some(bytes))
    }

    /// Reads a string, without a check of its encoding. Null is empty.
    pub fn text(&mut self) -> Result<&'a [u8], Malformed> {
        Ok(self.buffer()?.unwrap_or_default())
    }

    /// Reads a list whose items have at least four bytes. Null is empty.
    pub fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let count = self.length()?.unwrap_or_default();
        if count > self.0.len() / 4 {
            return Err(Malformed);
        }
        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn length(&mut self) -> Result<Option<usize>, Malformed> {
        match self.i32()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| Malformed),
        }
    }
}

/// Appends the values that [`BufMut`] lacks.
pub trait Put: BufMut + AsMut<[u8]> {
    /// Appends a `bool`.
    fn put_bool(&mut self, value: bool) {
        self.put_u8(value.into());
    }

    /// Appends a buffer, or null.
    fn put_buffer(&mut self, buffer: Option<&[u8]>) {
        match buffer {
            Some(bytes) => self.put_text(bytes),
            None => self.put_i32(-1),
        }
    }

    /// Appends a string.
    fn put_text(&mut self, text: &[u8]) {
        self.put_i32(saturated(text.len()));
        self.put_slice(text);
    }

    /// Appends a list, whose length need not be known before.
    fn put_list<T>(&mut self, items: impl IntoIterator<Item = T>, put: impl Fn(&mut Self, T)) {
        let start = self.as_mut().len();
        self.put_i32(0);
        let count = items.into_iter().map(|item| put(self, item)).count();
        self.as_mut()[start..start + 4].copy_from_slice(&saturated(count).to_be_bytes());
    }

    /// Appends a frame with the bytes that `body` appends.
    fn put_frame(&mut self, body: impl FnOnce(&mut Self)) {
        let start = self.as_mut().len();
        self.put_i32(0);
        body(self);
        let length = saturated(self.as_mut().len() - start - 4);
        self.as_mut()[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }
}

impl Put for Vec<u8> {}

/// Returns the body of the first frame in `input`, once it is complete.
///
/// # Errors
///
/// If its length is negative, or above [`FRAME_BYTES_MAX`].
pub fn next_frame(input: &[u8]) -> Result<Option<&[u8]>, Malformed> {
    let Some((length, rest)) = input.split_first_chunk() else { return Ok(None) };
    match usize::try_from(i32::from_be_bytes(*length)) {
        Ok(length) if length <= FRAME_BYTES_MAX => Ok(rest.get(..length)),
        _ => Err(Malformed),
    }
}

impl Error for Malformed {}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the bytes are not of the protocol of ZooKeeper")
    }
}

/// No client accepts a length that is too large for an `int`.
fn saturated(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}

/// The longest request: the default of `jute.maxbuffer`.
pub const FRAME_BYTES_MAX: usize = 0xf_ffff;
