//! Reads the text and CSV formats of `COPY`.

use bytes::{Buf as _, BytesMut};

use crate::error::{Code, Error, Result};
use crate::sql::{CopyFormat, Escape};
use crate::value::utf8;

/// Splits data into lines and fields. The messages of a client may end anywhere in a line.
#[derive(Debug)]
pub(crate) struct CopyText {
    /// Has a header only until that line is read.
    format: CopyFormat,
    columns: usize,
    buffer: BytesMut,
    /// The part of the buffer that has no end of a line.
    searched: usize,
    /// Whether that part ends within the quotes of CSV.
    is_quoted: bool,
    /// Whether lines end with CR and LF. The first line decides.
    has_returns: Option<bool>,
    /// Whether the line `\.` was read, after which all data is ignored.
    has_ended: bool,
}

impl CopyText {
    pub(crate) fn new(format: CopyFormat, columns: usize) -> Self {
        Self {
            format,
            columns,
            buffer: BytesMut::new(),
            searched: 0,
            is_quoted: false,
            has_returns: None,
            has_ended: false,
        }
    }

    pub(crate) fn push(&mut self, data: &[u8]) {
        if !self.has_ended {
            self.buffer.extend_from_slice(data);
        }
    }

    /// Returns the fields of the next whole line. If `is_last`, no more data will be pushed, so the
    /// last line needs no end.
    pub(crate) fn next_row(&mut self, is_last: bool) -> Result<Option<Vec<Option<String>>>> {
        let Some(line) = self.next_line(is_last)? else { return Ok(None) };
        if line == b"\\."[..] {
            self.has_ended = true;
            self.buffer.clear();
            return Ok(None);
        }
        if std::mem::take(&mut self.format.has_header) {
            return self.next_row(is_last);
        }

        let CopyFormat { is_csv, delimiter, null, .. } = &self.format;
        let mut fields = Vec::new();
        let mut rest = (self.columns > 0 || !line.is_empty()).then_some(&line[..]);
        while let Some(input) = rest {
            if fields.len() == self.columns {
                return Err(Code::BadCopyFormat.error("extra data after last expected column"));
            }
            let end =
                find(input, &[*delimiter], is_csv.then_some(&mut false)).unwrap_or(input.len());
            fields.push(match &input[..end] {
                raw if raw == null.as_bytes() => None,
                raw if *is_csv => Some(unquote(raw)?),
                raw => Some(unescape(raw)?),
            });
            rest = input.get(end + 1..);
        }
        Ok(Some(fields))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.buffer.len()
    }

    fn next_line(&mut self, is_last: bool) -> Result<Option<BytesMut>> {
        let quotes = self.format.is_csv.then_some(&mut self.is_quoted);
        let found = find(&self.buffer[self.searched..], b"\r\n", quotes);
        let (Ok(distance) | Err(distance)) = found;
        self.searched += distance;
        if self.searched > LINE_BYTES_MAX {
            let message = format!("a line of COPY has more than {LINE_BYTES_MAX} bytes");
            return Err(Code::LimitExceeded.error(message));
        }
        let has_return = match (found, &self.buffer[self.searched..]) {
            (Err(_), _) if is_last && !self.buffer.is_empty() => {
                self.searched = 0;
                return Ok(Some(self.buffer.split()));
            }
            (Err(_), _) => return Ok(None),
            (_, [b'\r']) if !is_last => return Ok(None),
            (_, [b'\n', ..]) => false,
            (_, [b'\r', b'\n', ..]) => true,
            _ if self.has_returns.is_none() => {
                return Err(Error::unsupported("lines that end with only a carriage return"));
            }
            _ => return Err(mixed_line_ends()),
        };
        if *self.has_returns.get_or_insert(has_return) != has_return {
            return Err(mixed_line_ends());
        }
        let line = self.buffer.split_to(std::mem::take(&mut self.searched));
        self.buffer.advance(if has_return { 2 } else { 1 });
        Ok(Some(line))
    }
}

/// Returns the position of the first of `wanted` that follows no backslash, or in CSV that is
/// outside of quotes. The error is the position at which a search in longer data would continue.
fn find(
    data: &[u8],
    wanted: &[u8],
    is_quoted: Option<&mut bool>,
) -> std::result::Result<usize, usize> {
    if let Some(is_quoted) = is_quoted {
        for (position, byte) in data.iter().enumerate() {
            *is_quoted ^= *byte == b'"';
            if !*is_quoted && wanted.contains(byte) {
                return Ok(position);
            }
        }
        return Err(data.len());
    }

    let mut position = 0;
    loop {
        match data[position..] {
            [] | [b'\\'] => return Err(position),
            [b'\\', ..] => position += 2,
            [byte, ..] if wanted.contains(&byte) => return Ok(position),
            _ => position += 1,
        }
    }
}

fn unescape(mut raw: &[u8]) -> Result<String> {
    let mut bytes = Vec::with_capacity(raw.len());
    while let Some(byte) = raw.split_off_first() {
        if *byte != b'\\' {
            bytes.push(*byte);
        } else if raw.starts_with(b".") {
            return Err(Code::BadCopyFormat.error("the end marker \\. must be alone in its line"));
        } else if let Some(escape) = Escape::read(raw) {
            bytes.push(escape.byte);
            raw = &raw[escape.length..];
        }
    }
    utf8(&bytes).map(str::to_owned)
}

/// Quotes may begin and end anywhere in a field. Within them, two quotes stand for one.
fn unquote(mut raw: &[u8]) -> Result<String> {
    let mut bytes = Vec::with_capacity(raw.len());
    let mut is_quoted = false;
    while let Some(byte) = raw.split_off_first() {
        if *byte != b'"' {
            bytes.push(*byte);
        } else if is_quoted && raw.starts_with(b"\"") {
            bytes.extend(raw.split_off_first());
        } else {
            is_quoted = !is_quoted;
        }
    }
    if is_quoted {
        return Err(Code::BadCopyFormat.error("unterminated CSV quoted field"));
    }
    utf8(&bytes).map(str::to_owned)
}

fn mixed_line_ends() -> Error {
    Code::BadCopyFormat.error("literal newline or carriage return in data: escape or quote it")
}

/// Enough for the largest row, with an escape for each byte.
const LINE_BYTES_MAX: usize = 4 << 20;
