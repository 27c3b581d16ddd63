//! The strings, values and collections of which bodies consist. Numbers are big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};

use crate::error::{Error, Result};
use crate::value::Value;

pub(crate) trait Take: Buf {
    fn take_exactly(&mut self, requested: usize) -> Result<Bytes> {
        let available = self.remaining();
        if requested > available {
            return Err(TryGetError { requested, available }.into());
        }
        Ok(self.copy_to_bytes(requested))
    }

    fn take_short_bytes(&mut self) -> Result<Bytes> {
        let length = self.try_get_u16()?;
        self.take_exactly(length.into())
    }

    fn take_string(&mut self) -> Result<String> {
        utf8(self.take_short_bytes()?)
    }

    fn take_long_string(&mut self) -> Result<String> {
        let length = self.try_get_u32()?;
        utf8(self.take_exactly(length as usize)?)
    }

    fn take_value(&mut self) -> Result<Value> {
        match self.try_get_i32()? {
            -1 => Ok(Value::Null),
            -2 => Ok(Value::Unset),
            length => self.take_exactly(length.cast_unsigned() as usize).map(Value::Set),
        }
    }

    fn take_nullable(&mut self) -> Result<Option<Bytes>> {
        self.take_value().map(Value::into_bytes)
    }
}

pub(crate) trait Put: BufMut {
    fn put_count(&mut self, count: usize) {
        self.put_i32(count.try_into().unwrap_or(i32::MAX));
    }

    fn put_short(&mut self, count: usize) {
        self.put_u16(count.try_into().expect("names, messages and markers have lower limits"));
    }

    fn put_string(&mut self, text: impl AsRef<[u8]>) {
        self.put_short(text.as_ref().len());
        self.put_slice(text.as_ref());
    }

    fn put_value(&mut self, value: Option<&[u8]>) {
        let Some(bytes) = value else { return self.put_i32(-1) };
        self.put_count(bytes.len());
        self.put_slice(bytes);
    }
}

impl Take for Bytes {}

impl Put for BytesMut {}

/// Returns a list or a set. With two values in each entry, it returns a map.
pub(crate) fn collection<const N: usize>(entries: impl IntoIterator<Item = [Bytes; N]>) -> Bytes {
    let entries: Vec<_> = entries.into_iter().collect();
    let mut out = BytesMut::new();
    out.put_count(entries.len());
    for value in entries.iter().flatten() {
        out.put_value(Some(value));
    }
    out.freeze()
}

impl From<TryGetError> for Error {
    fn from(error: TryGetError) -> Self {
        let TryGetError { requested, available } = error;
        Self::Protocol(format!("a field needs {requested} bytes, and {available} are left"))
    }
}

fn utf8(bytes: Bytes) -> Result<String> {
    String::from_utf8(bytes.into()).map_err(|_| Error::Protocol("a string is not UTF-8".into()))
}
