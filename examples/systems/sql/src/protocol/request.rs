//! The messages of a client after the startup.

use crate::error::{Code, Error, Result};
use crate::sql::CopyFormat;
use crate::value::utf8;

#[derive(Debug)]
pub(crate) enum Request<'a> {
    Query(&'a str),
    Parse { name: &'a str, text: &'a str, types: Vec<u32> },
    Bind(Bind<'a>),
    Describe(Subject<'a>),
    Execute { portal: &'a str, max_rows: Option<usize> },
    Close(Subject<'a>),
    Flush,
    Sync,
    CopyData(&'a [u8]),
    CopyDone,
    CopyFail(&'a str),
    Terminate,
}

#[derive(Debug)]
pub(crate) struct Bind<'a> {
    pub(crate) portal: &'a str,
    pub(crate) statement: &'a str,
    pub(crate) parameter_formats: Formats,
    pub(crate) parameters: Vec<Option<&'a [u8]>>,
    pub(crate) result_formats: Formats,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    Statement(&'a str),
    Portal(&'a str),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Format {
    Text,
    Binary,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Formats {
    /// No format means text, and a single one holds for all values.
    list: Vec<Format>,
    /// Present if the rows of a result are the lines of `COPY`.
    pub(crate) copy: Option<Box<CopyFormat>>,
}

impl<'a> Request<'a> {
    pub(crate) fn decode(tag: u8, body: &'a [u8]) -> Result<Self> {
        let mut input = Input(body);
        let request = match tag {
            b'Q' => Self::Query(input.text()?),
            b'P' => Self::Parse {
                name: input.text()?,
                text: input.text()?,
                types: input.list(|input| input.array().map(u32::from_be_bytes))?,
            },
            b'B' => Self::Bind(Bind {
                portal: input.text()?,
                statement: input.text()?,
                parameter_formats: Formats { list: input.list(Input::format)?, copy: None },
                parameters: input.list(Input::value)?,
                result_formats: Formats { list: input.list(Input::format)?, copy: None },
            }),
            b'D' => Self::Describe(input.subject()?),
            b'E' => Self::Execute {
                portal: input.text()?,
                max_rows: usize::try_from(input.i32()?).ok().filter(|rows| *rows > 0),
            },
            b'C' => Self::Close(input.subject()?),
            b'H' => Self::Flush,
            b'S' => Self::Sync,
            b'd' => return Ok(Self::CopyData(body)),
            b'c' => Self::CopyDone,
            b'f' => Self::CopyFail(input.text()?),
            b'X' => Self::Terminate,
            b'F' => return Err(Error::unsupported("the message FunctionCall")),
            _ => return Err(Self::unknown_tag(tag)),
        };
        if input.0.is_empty() { Ok(request) } else { Err(malformed()) }
    }

    /// Fails for a byte with which no message begins.
    pub(crate) fn check_tag(tag: u8) -> Result<()> {
        if b"QPBDECHSdcfXF".contains(&tag) { Ok(()) } else { Err(Self::unknown_tag(tag)) }
    }

    fn unknown_tag(tag: u8) -> Error {
        Code::ConnectionFailure.error(format!("invalid frontend message type {tag}"))
    }
}

impl Formats {
    pub(crate) fn of_copy(format: &CopyFormat) -> Self {
        Self { list: Vec::new(), copy: Some(Box::new(format.clone())) }
    }

    pub(crate) fn check(&self, values: usize) -> Result<()> {
        let count = self.list.len();
        if count > 1 && count != values {
            let message = format!("bind message has {count} formats for {values} values");
            return Err(Code::ProtocolViolation.error(message));
        }
        Ok(())
    }

    pub(crate) fn of(&self, index: usize) -> Format {
        self.list.get(index).or_else(|| self.list.first()).copied().unwrap_or(Format::Text)
    }
}

/// The unread part of a message.
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(malformed)?;
        self.0 = rest;
        Ok(*bytes)
    }

    pub(super) fn text(&mut self) -> Result<&'a str> {
        let length = self.0.iter().position(|byte| *byte == 0).ok_or_else(malformed)?;
        let text = utf8(&self.0[..length])?;
        self.0 = &self.0[length + 1..];
        Ok(text)
    }

    fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    /// The list grows with its items, so a false count reserves nothing.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        (0..u16::from_be_bytes(self.array()?)).map(|_| item(self)).collect()
    }

    fn format(&mut self) -> Result<Format> {
        match i16::from_be_bytes(self.array()?) {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            code => Err(Code::InvalidParameterValue.error(format!("unknown format code {code}"))),
        }
    }

    fn value(&mut self) -> Result<Option<&'a [u8]>> {
        let length = self.i32()?;
        if length == -1 {
            return Ok(None);
        }
        let length = usize::try_from(length).map_err(|_| malformed())?;
        self.0.split_off(..length).map(Some).ok_or_else(malformed)
    }

    fn subject(&mut self) -> Result<Subject<'a>> {
        match &self.array()? {
            b"S" => Ok(Subject::Statement(self.text()?)),
            b"P" => Ok(Subject::Portal(self.text()?)),
            _ => Err(malformed()),
        }
    }
}

fn malformed() -> Error {
    Code::ProtocolViolation.error("invalid message format")
}
