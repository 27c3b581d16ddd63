//! A small client for the demo and the tests. It has one connection, and never repeats a request.

#![expect(clippy::missing_errors_doc, reason = "each error is the loss of the connection")]

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::wire::{Acl, Code, Connect, Connected, Create, EVENT_XID, EventType, Malformed};
use crate::wire::{Read, Reader, Request, Stat, Write, opcode};

/// A connection with a session.
#[derive(Debug)]
pub struct Client {
    /// The answer of the server. Its timeout is 0 if the session has expired.
    pub session: Connected,
    /// The events that have arrived, and that nobody has taken.
    pub events: VecDeque<Event>,
    last_zxid: i64,
    last_xid: i32,
    stream: TcpStream,
    input: Vec<u8>,
}

/// A frame from the server.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Response {
    /// The xid of the request.
    pub xid: i32,
    /// The zxid of a write, or of the tree that a read has seen.
    pub zxid: i64,
    /// 0, or a [`Code`].
    pub error: i32,
    /// The rest of the frame.
    pub body: Vec<u8>,
}

/// The report of a watch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Event(pub EventType, pub String);

impl Client {
    /// Opens a session.
    pub async fn open(address: SocketAddr, timeout_ms: i32) -> io::Result<Self> {
        Self::connect(address, Connect { timeout_ms, ..Connect::default() }).await
    }

    /// Sends `connect`, and waits for the answer for a third of the timeout, or a second.
    pub async fn connect(address: SocketAddr, connect: Connect) -> io::Result<Self> {
        let mut client = Self {
            session: Connected::default(),
            events: VecDeque::new(),
            last_zxid: connect.last_zxid,
            last_xid: 0,
            stream: TcpStream::connect(address).await?,
            input: Vec::new(),
        };
        client.stream.set_nodelay(true)?;
        let mut frame = Vec::new();
        connect.put(&mut frame);
        client.stream.write_all(&frame).await?;
        let patience = third_of(connect.timeout_ms).max(Duration::from_secs(1));
        client.session = Connected::decode(&timeout(patience, client.read_frame()).await??)?;
        Ok(client)
    }

    /// Sends requests in one piece, without waiting for their responses.
    pub async fn send(&mut self, requests: &[Request<'_>]) -> io::Result<()> {
        let mut frames = Vec::new();
        for request in requests {
            self.last_xid += 1;
            request.put(self.last_xid, &mut frames);
        }
        self.send_bytes(&frames).await
    }

    /// Sends any bytes.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await
    }

    /// Returns the next response, and collects the events before it.
    pub async fn receive(&mut self) -> io::Result<Response> {
        loop {
            if let Some(response) = self.next_message().await? {
                return Ok(response);
            }
        }
    }

    /// Sends one request, and returns its response.
    pub async fn call<'a>(&mut self, request: impl Into<Request<'a>>) -> io::Result<Response> {
        self.send(&[request.into()]).await?;
        self.receive().await
    }

    /// Returns the next event. No request may be open.
    pub async fn next_event(&mut self) -> io::Result<Event> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.next_message().await?;
        }
    }

    /// Returns the first frame for another connection with this session.
    #[must_use]
    pub const fn resumption(&self) -> Connect {
        Connect {
            last_zxid: self.last_zxid,
            timeout_ms: self.session.timeout_ms,
            session: self.session.session,
            password: Some(self.session.password),
            is_short: false,
        }
    }

    /// Returns `None` for an event or a pong. Like the Java client, it pings after a third of the
    /// timeout in silence, and gives up after two thirds.
    async fn next_message(&mut self) -> io::Result<Option<Response>> {
        let patience = third_of(self.session.timeout_ms);
        let frame = match timeout(patience, self.read_frame()).await {
            Ok(frame) => frame?,
            Err(_) => {
                let mut ping = Vec::new();
                Request::Ping.put(PING_XID, &mut ping);
                self.send_bytes(&ping).await?;
                timeout(patience, self.read_frame()).await??
            }
        };
        let response = Response::decode(&frame)?;
        self.last_zxid = self.last_zxid.max(response.zxid);
        if response.xid == EVENT_XID {
            self.events.push_back(response.event()?);
        }
        Ok(Some(response).filter(|it| it.xid != EVENT_XID && it.xid != PING_XID))
    }

    /// Dropping the future loses nothing.
    async fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let mut input = Reader(&self.input);
            if let Ok(frame) = input.text() {
                let frame = frame.to_vec();
                self.input.drain(..4 + frame.len());
                return Ok(frame);
            }
            self.input.reserve(4096);
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

impl Response {
    /// Reads the body of a frame.
    pub fn decode(frame: &[u8]) -> Result<Self, Malformed> {
        let mut input = Reader(frame);
        let xid = input.i32()?;
        Ok(Self { xid, zxid: input.i64()?, error: input.i32()?, body: input.0.to_vec() })
    }

    /// Returns whether the request has failed with `code`.
    #[must_use]
    pub const fn is(&self, code: Code) -> bool {
        self.error == code as i32
    }

    /// Returns the path or the data with which the body begins.
    pub fn text(&self) -> Result<String, Malformed> {
        text(&mut Reader(&self.body))
    }

    /// Returns the names with which the body begins.
    pub fn names(&self) -> Result<Vec<String>, Malformed> {
        Reader(&self.body).list(text)
    }

    /// Returns the stat with which the body ends.
    pub fn stat(&self) -> Result<Stat, Malformed> {
        Stat::decode(&mut Reader(self.body.last_chunk::<68>().ok_or(Malformed)?))
    }

    /// Returns the event that the body has.
    pub fn event(&self) -> Result<Event, Malformed> {
        let mut input = Reader(&self.body);
        let event = EventType::from_number(input.i32()?).ok_or(Malformed)?;
        let _state = input.i32()?;
        Ok(Event(event, text(&mut input)?))
    }
}

/// Sends a four-letter command, and returns the answer.
pub async fn ask(address: SocketAddr, word: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(word.as_bytes()).await?;
    let mut answer = String::new();
    timeout(Duration::from_secs(5), stream.read_to_string(&mut answer)).await??;
    Ok(answer)
}

/// Returns the write that creates a node for everyone.
#[must_use]
pub fn create<'a>(path: &'a str, data: &'a str, flags: i32) -> Write<'a> {
    let data = Some(data.as_bytes());
    let acls = vec![Acl::OPEN];
    Write::Create(Create { opcode: opcode::CREATE_2, path: path.as_bytes(), data, acls, flags })
}

/// Returns the write that replaces the data of any version.
#[must_use]
pub const fn set<'a>(path: &'a str, data: &'a str) -> Write<'a> {
    Write::SetData { path: path.as_bytes(), data: Some(data.as_bytes()), version: -1 }
}

/// Returns the write that deletes any version.
#[must_use]
pub const fn delete(path: &str) -> Write<'_> {
    Write::Delete { path: path.as_bytes(), version: -1 }
}

/// Returns the request for the data and the stat.
#[must_use]
pub const fn get(path: &str, watches: bool) -> Request<'_> {
    Request::Read(Read::Data { path: path.as_bytes(), watches })
}

/// Returns the request for the stat.
#[must_use]
pub const fn exists(path: &str, watches: bool) -> Request<'_> {
    Request::Read(Read::Exists { path: path.as_bytes(), watches })
}

/// Returns the request for the names of the children, and the stat.
#[must_use]
pub const fn children(path: &str, watches: bool) -> Request<'_> {
    Request::Read(Read::Children { path: path.as_bytes(), watches, with_stat: true })
}

/// The request after which reads include all earlier writes.
pub const SYNC: Request<'static> = Request::Write(Write::Sync { path: b"/" });

impl<'a> From<Write<'a>> for Request<'a> {
    fn from(write: Write<'a>) -> Self {
        Self::Write(write)
    }
}

impl From<Malformed> for io::Error {
    fn from(error: Malformed) -> Self {
        Self::new(ErrorKind::InvalidData, error)
    }
}

fn text(input: &mut Reader<'_>) -> Result<String, Malformed> {
    String::from_utf8(input.text()?.to_vec()).map_err(|_| Malformed)
}

fn third_of(timeout_ms: i32) -> Duration {
    Duration::from_millis(timeout_ms.unsigned_abs().into()) / 3
}

const PING_XID: i32 = -2;
