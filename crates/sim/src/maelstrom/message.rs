//! Messages of Maelstrom's protocol. Each one is a JSON object on its own line.

use std::fmt;
use std::io::{self, BufRead, Read as _};

use serde::Deserialize;
use serde_json::{Map, Value};

/// A message between nodes, clients and services. `Display` writes its line without the line end.
///
/// ```text
/// {"src":"c1","dest":"n1","body":{"type":"echo","msg_id":1,"echo":"hello"}}
/// {"src":"n1","dest":"c1","body":{"type":"echo_ok","in_reply_to":1,"echo":"hello"}}
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "the protocol defines these fields")]
pub struct Message {
    /// The sender, such as `n1`, `c1` or `lin-kv`.
    pub src: String,
    /// The receiver.
    pub dest: String,
    /// The content.
    pub body: Body,
}

/// The content of a message.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "the protocol defines these fields")]
pub struct Body {
    /// The type of the message, such as `echo_ok`. It is the field `type`.
    pub kind: String,
    /// The number that a reply must refer to. `None` if no reply is expected.
    pub msg_id: Option<u64>,
    /// The number of the request that this message replies to.
    pub in_reply_to: Option<u64>,
    /// All other fields.
    pub fields: Map<String, Value>,
}

/// Why a line cannot be read as a message. After some errors, the next line may be valid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The line is longer than [`MESSAGE_BYTES_MAX`]. Its rest was not read, so stop reading.
    #[error("a line is longer than {MESSAGE_BYTES_MAX} bytes")]
    TooLong,
    /// The line is not a valid message. The next line can be read.
    #[error("expected a message, found {found:?}: {reason}")]
    Malformed {
        /// The reason.
        reason: String,
        /// The line, shortened.
        found: String,
    },
    /// The source failed. Stop reading.
    #[error("the messages cannot be read")]
    Io(#[source] io::Error),
}

impl Message {
    /// Reads the next line that is not blank, or returns `None` at the end. Takes memory in
    /// proportion to the length of the line.
    ///
    /// # Errors
    ///
    /// [`MessageError`] if the line is not a message.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_sim::maelstrom::Message;
    ///
    /// let line = r#"{"src":"c1","dest":"n1","body":{"type":"read"}}"#;
    /// let mut input = line.as_bytes();
    /// let message = Message::read(&mut input)?.expect("the input has a message");
    /// assert_eq!(message.body.kind, "read");
    /// assert!(Message::read(&mut input)?.is_none());
    /// # Ok::<(), quorate_sim::maelstrom::MessageError>(())
    /// ```
    pub fn read(source: &mut impl BufRead) -> Result<Option<Self>, MessageError> {
        let mut line = Vec::new();
        loop {
            line.clear();
            let mut limited = (&mut *source).take(MESSAGE_BYTES_MAX + 1);
            if limited.read_until(b'\n', &mut line).map_err(MessageError::Io)? == 0 {
                return Ok(None);
            }
            let content = line.strip_suffix(b"\n").unwrap_or(&line).trim_ascii();
            if MESSAGE_BYTES_MAX < content.len() as u64 {
                return Err(MessageError::TooLong);
            }
            if !content.is_empty() {
                return Self::parse(content).map(Some);
            }
        }
    }

    fn parse(line: &[u8]) -> Result<Self, MessageError> {
        let raw: Raw = serde_json::from_slice(line)
            .map_err(|error| malformed(line, &quorate_check::wording::reason(&error)))?;
        let mut fields = raw.body;
        let Some(Value::String(kind)) = fields.remove("type") else {
            return Err(malformed(line, "`body` has no `type` that is a text"));
        };
        let mut number = |name| match fields.remove(name) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => value.as_u64().map(Some).ok_or_else(|| {
                malformed(line, &format!("`{name}` is no whole number from 0 to 2^64 - 1"))
            }),
        };
        let msg_id = number("msg_id")?;
        let in_reply_to = number("in_reply_to")?;
        Ok(Self { src: raw.src, dest: raw.dest, body: Body { kind, msg_id, in_reply_to, fields } })
    }

    /// Returns the reply to this message: sender and receiver are exchanged, and `body` refers to
    /// it.
    #[must_use]
    pub fn reply(&self, mut body: Body) -> Self {
        body.in_reply_to = self.body.msg_id;
        Self { src: self.dest.clone(), dest: self.src.clone(), body }
    }
}

impl Body {
    /// Makes a body of the type `kind`, without numbers and fields.
    #[must_use]
    pub fn new(kind: &str) -> Self {
        Self { kind: kind.to_owned(), ..Self::default() }
    }

    /// Makes the body of an error reply.
    #[must_use]
    pub fn error(code: u64, text: &str) -> Self {
        Self::new("error").with("code", code).with("text", text)
    }

    /// Sets a field.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    /// Returns a field, or `None` if it is missing.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Value> {
        self.fields.get(name)
    }

    /// Returns the code of an error, or `None` if the message is not one. An error without a code
    /// has the code 13.
    #[must_use]
    pub fn error_code(&self) -> Option<u64> {
        let code = || self.field("code").and_then(Value::as_u64).unwrap_or(CRASH);
        (self.kind == "error").then(code)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Body { kind, msg_id, in_reply_to, fields } = &self.body;
        let text = |text: &str| Value::from(text);
        write!(f, "{{\"src\":{},\"dest\":{}", text(&self.src), text(&self.dest))?;
        write!(f, ",\"body\":{{\"type\":{}", text(kind))?;
        if let Some(number) = msg_id {
            write!(f, ",\"msg_id\":{number}")?;
        }
        if let Some(number) = in_reply_to {
            write!(f, ",\"in_reply_to\":{number}")?;
        }
        for (name, value) in fields {
            write!(f, ",{}:{value}", text(name))?;
        }
        f.write_str("}}")
    }
}

#[derive(Deserialize)]
struct Raw {
    src: String,
    dest: String,
    body: Map<String, Value>,
}

fn malformed(line: &[u8], reason: &str) -> MessageError {
    let text = String::from_utf8_lossy(line);
    let mut found: String = text.chars().take(FOUND_CHARS_MAX).collect();
    if found.len() < text.len() {
        found.push_str("..");
    }
    MessageError::Malformed { reason: reason.to_owned(), found }
}

/// Returns whether the error `code` is definite: the request was not carried out, and never will
/// be.
#[must_use]
pub(super) const fn is_definite(code: u64) -> bool {
    matches!(code, 1 | 10 | 11 | 12 | 14 | 20 | 21 | 22 | 30)
}

/// The key does not exist.
pub(super) const KEY_DOES_NOT_EXIST: u64 = 20;
/// The value differs from the one that a compare-and-set expected.
pub(super) const PRECONDITION_FAILED: u64 = 22;
/// The type of the request is not supported.
pub(super) const NOT_SUPPORTED: u64 = 10;
/// The request lacks a field, or has an invalid one.
pub(super) const MALFORMED_REQUEST: u64 = 12;
/// An error with an unknown result: the request may have been carried out.
const CRASH: u64 = 13;

/// The maximum length of a line, without its end. A read of 100,000 numbers takes 700 KB. The limit
/// protects the memory from nodes that write no line ends.
pub const MESSAGE_BYTES_MAX: u64 = 4 << 20;

/// How much of a line an error message contains.
const FOUND_CHARS_MAX: usize = 120;
