//! A small client for the demo and the tests. It shows values as text.

mod result;

use std::io;
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use thiserror::Error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use self::result::Style;
use crate::protocol::notation::{Put as _, Take as _};
use crate::protocol::{CQL_VERSION, Header, flag, opcode};
use crate::{Level, Value};

/// A connection to one node.
#[derive(Debug)]
pub struct Connection {
    /// For tests that write their own frames.
    pub socket: TcpStream,
}

/// A statement with its parameters.
#[derive(Clone, Debug)]
pub struct Query {
    /// The statement.
    pub text: String,
    /// The id of a prepared statement, which is sent in place of the text.
    pub id: Option<Bytes>,
    /// The consistency level.
    pub level: Level,
    /// The values of the bind markers.
    pub values: Vec<Value>,
    /// The rows in a page; 0 for all.
    pub page_size: i32,
    /// The end of the page before.
    pub paging_state: Option<Bytes>,
}

/// A result. Only that of a `SELECT`, a `DESCRIBE` or a conditional write has rows.
#[derive(Debug, Default)]
pub struct Page {
    /// The values of each row, with spaces between them. Other types than text and numbers are
    /// hexadecimal.
    pub rows: Vec<String>,
    /// Set if another page follows.
    pub paging_state: Option<Bytes>,
}

/// The reason why a request has no result.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The node has answered with an error.
    #[error("{code:#06x} {message}")]
    Server {
        /// The code in the protocol.
        code: i32,
        /// The text of the node.
        message: String,
    },
    /// The connection has failed, or the response is malformed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[expect(clippy::missing_errors_doc, reason = "`QueryError` describes them")]
impl Connection {
    /// Connects, and sends STARTUP.
    pub async fn open(address: SocketAddr) -> Result<Self, QueryError> {
        let mut connection = Self { socket: TcpStream::connect(address).await? };
        connection.socket.set_nodelay(true)?;
        let mut body = BytesMut::new();
        body.put_short(1);
        body.put_string("CQL_VERSION");
        body.put_string(CQL_VERSION);
        connection.call(opcode::STARTUP, &body).await?;
        Ok(connection)
    }

    /// Runs a statement.
    pub async fn run(&mut self, query: &Query) -> Result<Page, QueryError> {
        self.query(query, Style::Plain).await
    }

    /// Runs a statement, and returns a line of column names and then the rows. Booleans and
    /// collections are spelled out, as in `true [1, 2] {a: 1}`.
    pub async fn display(&mut self, query: &Query) -> Result<Vec<String>, QueryError> {
        Ok(self.query(query, Style::Table).await?.rows)
    }

    /// Prepares a statement, and returns its id.
    pub async fn prepare(&mut self, text: &str) -> Result<Bytes, QueryError> {
        let mut body = BytesMut::new();
        body.put_value(Some(text.as_bytes()));
        let mut result = self.call(opcode::PREPARE, &body).await?;
        result.try_get_i32().map_err(io::Error::other)?;
        Ok(result.take_short_bytes().map_err(io::Error::other)?)
    }

    /// Sends any request, and returns the body of its response.
    pub async fn call(&mut self, opcode: u8, body: &[u8]) -> Result<Bytes, QueryError> {
        self.socket.write_all(&Header::frame(Header::REQUEST, 0, opcode, body)).await?;
        self.receive().await
    }

    /// Returns the body of the next response or event.
    pub async fn receive(&mut self) -> Result<Bytes, QueryError> {
        let mut header = [0; Header::BYTES];
        self.socket.read_exact(&mut header).await?;
        let header = Header::decode(header);
        let mut body = vec![0; header.length];
        self.socket.read_exact(&mut body).await?;
        let mut body = Bytes::from(body);
        if header.opcode != opcode::ERROR {
            return Ok(body);
        }
        let code = body.try_get_i32().map_err(io::Error::other)?;
        Err(QueryError::Server { code, message: body.take_string().map_err(io::Error::other)? })
    }

    async fn query(&mut self, query: &Query, style: Style) -> Result<Page, QueryError> {
        self.socket.write_all(&query.frame()).await?;
        Ok(result::decode(&mut self.receive().await?, style).map_err(io::Error::other)?)
    }
}

impl Query {
    /// Returns a query without values and pages.
    pub fn new(level: Level, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { text, id: None, level, values: Vec::new(), page_size: 0, paging_state: None }
    }

    /// Returns the request, with the stream 0.
    #[must_use]
    pub fn frame(&self) -> Bytes {
        let mut body = BytesMut::new();
        match &self.id {
            Some(id) => body.put_string(id),
            None => body.put_value(Some(self.text.as_bytes())),
        }
        body.put_u16(self.level.0);
        body.put_u8(flag::VALUES | flag::PAGE_SIZE | flag::PAGING_STATE);
        body.put_short(self.values.len());
        for value in &self.values {
            match value {
                Value::Set(bytes) => body.put_value(Some(bytes)),
                Value::Null => body.put_value(None),
                Value::Unset => body.put_i32(-2),
            }
        }
        body.put_i32(self.page_size);
        body.put_value(self.paging_state.as_deref());
        let opcode = if self.id.is_some() { opcode::EXECUTE } else { opcode::QUERY };
        Header::frame(Header::REQUEST, 0, opcode, &body)
    }
}
