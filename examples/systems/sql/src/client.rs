//! A small client, for the demo and the tests.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, Bytes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// A session with a server. It trusts the server, and panics for malformed answers.
#[derive(Debug)]
pub struct Connection {
    stream: BufReader<TcpStream>,
    /// The content of `BackendKeyData`.
    pub cancel_key: Bytes,
    /// The status in the last `ReadyForQuery`: `I`, `T` or `E`.
    pub status: char,
}

/// A message of the server.
#[derive(Debug)]
pub struct Message {
    /// Its first byte.
    pub tag: char,
    /// The bytes after its length.
    pub body: Bytes,
}

/// The answer to one statement.
#[derive(Debug, Default)]
pub struct Answer {
    /// The columns of the result, if the statement returns rows.
    pub columns: Option<Vec<Column>>,
    /// The values, as text.
    pub rows: Vec<Vec<Option<String>>>,
    /// Such as `UPDATE 3`.
    pub tag: String,
}

/// A column of a result.
#[derive(Debug)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The OID of its type.
    pub oid: u32,
}

/// The failure of a query.
#[derive(Debug)]
#[non_exhaustive]
pub enum QueryError {
    /// The server has answered with an error.
    Server {
        /// The SQLSTATE.
        code: String,
        /// The text for people.
        message: String,
    },
    /// The connection has failed, so the outcome is unknown.
    Connection(io::Error),
}

#[expect(clippy::missing_errors_doc, reason = "each call fails as its type says")]
impl Connection {
    /// Starts a session of the user `postgres`.
    pub async fn open(address: SocketAddr) -> Result<Self, QueryError> {
        Self::open_database(address, "postgres").await
    }

    /// Starts a session of the user `postgres` in the database `name`.
    pub async fn open_database(address: SocketAddr, name: &str) -> Result<Self, QueryError> {
        let mut connection = Self::connect(address).await?;
        let startup = format!("\0\x03\0\0user\0postgres\0database\0{name}\0\0");
        connection.send(None, startup.as_bytes()).await?;
        connection.answer().await?;
        Ok(connection)
    }

    /// Connects without sending anything.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufReader::new(stream), cancel_key: Bytes::new(), status: 'I' })
    }

    /// Runs a simple query, and returns the answer to its last statement.
    pub async fn query(&mut self, text: &str) -> Result<Answer, QueryError> {
        self.send_query(text).await?;
        self.answer().await
    }

    /// Sends a simple query, without waiting for its answer.
    pub async fn send_query(&mut self, text: &str) -> io::Result<()> {
        self.send(Some('Q'), &[text.as_bytes(), &[0]].concat()).await
    }

    /// Sends a message. Only the first one of a connection has no `tag`.
    pub async fn send(&mut self, tag: Option<char>, body: &[u8]) -> io::Result<()> {
        let mut message = Vec::from_iter(tag.and_then(|tag| u8::try_from(tag).ok()));
        message.put_u32(u32::try_from(body.len() + 4).map_err(io::Error::other)?);
        message.extend(body);
        self.stream.write_all(&message).await
    }

    /// Reads up to `ReadyForQuery`, and returns the last answer or the error.
    pub async fn answer(&mut self) -> Result<Answer, QueryError> {
        let mut last = Ok(Answer::default());
        let mut answer = Answer::default();
        loop {
            let mut message = self.receive().await?;
            match message.tag {
                'T' => answer.columns = Some(message.columns()),
                'D' => answer.rows.push(message.values().iter().map(to_text).collect()),
                'C' => {
                    answer.tag = take_text(&mut message.body);
                    last = Ok(std::mem::take(&mut answer));
                }
                'E' if message.field('S') == "FATAL" => return Err(message.error()),
                'E' => last = Err(message.error()),
                'K' => self.cancel_key = message.body,
                'Z' => return last,
                _ => {}
            }
        }
    }

    /// Reads one message.
    pub async fn receive(&mut self) -> io::Result<Message> {
        let tag = char::from(self.stream.read_u8().await?);
        let length = self.stream.read_u32().await?.checked_sub(4).ok_or(ErrorKind::InvalidData)?;
        let mut body = vec![0; length as usize];
        self.stream.read_exact(&mut body).await?;
        if let ('Z', [status]) = (tag, &body[..]) {
            self.status = char::from(*status);
        }
        Ok(Message { tag, body: body.into() })
    }

    /// Returns the socket, for bytes that are no message.
    pub const fn stream(&mut self) -> &mut BufReader<TcpStream> {
        &mut self.stream
    }
}

impl Message {
    /// Returns the values of a `DataRow`.
    #[must_use]
    pub fn values(&self) -> Vec<Option<Bytes>> {
        let mut body = self.body.clone();
        let count = body.get_u16();
        let value = |_| usize::try_from(body.get_i32()).ok().map(|length| body.split_to(length));
        (0..count).map(value).collect()
    }

    /// Returns the columns of a `RowDescription`.
    #[must_use]
    pub fn columns(&self) -> Vec<Column> {
        let mut body = self.body.clone();
        let mut columns = Vec::new();
        for _ in 0..body.get_u16() {
            let name = take_text(&mut body);
            body.advance(6);
            columns.push(Column { name, oid: body.get_u32() });
            body.advance(8);
        }
        columns
    }

    /// Returns a field of an error or a notice. `C` is the SQLSTATE.
    #[must_use]
    pub fn field(&self, code: char) -> String {
        let mut fields = self.body.split(|byte| *byte == 0).map(String::from_utf8_lossy);
        fields.find_map(|field| field.strip_prefix(code).map(str::to_owned)).unwrap_or_default()
    }

    fn error(&self) -> QueryError {
        QueryError::Server { code: self.field('C'), message: self.field('M') }
    }
}

impl Answer {
    /// Returns the first value of the first row, unless it is missing or null.
    #[must_use]
    pub fn value(&self) -> Option<&str> {
        self.rows.first()?.first()?.as_deref()
    }
}

impl QueryError {
    /// Returns the SQLSTATE, or nothing after a failure of the connection.
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            Self::Server { code, .. } => code,
            Self::Connection(_) => "",
        }
    }

    /// Returns whether the transaction has certainly written nothing.
    #[must_use]
    pub fn is_definite(&self) -> bool {
        !["", "40003"].contains(&self.code())
    }
}

impl From<io::Error> for QueryError {
    fn from(error: io::Error) -> Self {
        Self::Connection(error)
    }
}

impl std::error::Error for QueryError {}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server { code, message } => write!(f, "{code}: {message}"),
            Self::Connection(error) => write!(f, "the connection has failed: {error}"),
        }
    }
}

fn to_text(value: &Option<Bytes>) -> Option<String> {
    value.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

fn take_text(body: &mut Bytes) -> String {
    let length = body.iter().take_while(|byte| **byte != 0).count();
    String::from_utf8_lossy(&body.split_to(length + 1)[..length]).into_owned()
}
