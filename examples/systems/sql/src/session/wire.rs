//! The socket of a session, and the limits of its messages.

use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{self, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::interruption::Interruption;
use crate::error::{Code, Result};
use crate::node::Node;
use crate::protocol::{Request, Response, Startup, split_message};

pub(super) struct Wire {
    stream: BufReader<TcpStream>,
    output: Vec<u8>,
    /// The rest of a message that was refused for its size.
    refused_bytes: u64,
    node: Arc<Node>,
    eviction: Arc<Notify>,
}

pub(super) struct Message {
    pub(super) tag: u8,
    /// An error if the message is too large.
    pub(super) body: Result<Bytes>,
}

impl Wire {
    pub(super) fn new(stream: TcpStream, node: Arc<Node>, eviction: Arc<Notify>) -> Self {
        let stream = BufReader::with_capacity(KEPT_BYTES, stream);
        Self { stream, output: Vec::new(), refused_bytes: 0, node, eviction }
    }

    pub(super) async fn read_startup(&mut self) -> Result<Startup> {
        let length = self.stream.read_u32().await? as usize;
        if !(8..=Startup::BYTES_MAX).contains(&length) {
            return Err(Code::ConnectionFailure.error("invalid length of startup packet"));
        }
        Startup::decode(&self.read_body(length - 4).await?)
    }

    pub(super) async fn refuse_encryption(&mut self) -> Result<()> {
        self.output.push(b'N');
        self.flush().await
    }

    /// Returns `None` if the client has closed the connection.
    pub(super) async fn read(&mut self) -> Result<Option<Message>> {
        let Some(tag) = self.peek().await? else { return Ok(None) };
        Request::check_tag(tag)?;
        self.stream.consume(1);
        let length = self.stream.read_i32().await?;
        let Some(bytes) = usize::try_from(length).ok().and_then(|it| it.checked_sub(4)) else {
            return Err(Code::ConnectionFailure.error(format!("invalid message length {length}")));
        };
        if bytes > MESSAGE_BYTES_MAX {
            // The client hears the error at once, and its connection survives.
            self.refused_bytes = bytes as u64;
            let message = format!("a message has {bytes} bytes, {MESSAGE_BYTES_MAX} are allowed");
            return Ok(Some(Message { tag, body: Err(Code::LimitExceeded.error(message)) }));
        }
        Ok(Some(Message { tag, body: Ok(self.read_body(bytes).await?) }))
    }

    /// Waits for the next message, and returns its tag.
    pub(super) async fn peek(&mut self) -> Result<Option<u8>> {
        if self.refused_bytes > 0 {
            let mut refused = (&mut self.stream).take(std::mem::take(&mut self.refused_bytes));
            io::copy(&mut refused, &mut io::sink()).await?;
        }
        Ok(self.stream.fill_buf().await?.first().copied())
    }

    pub(super) fn send(&mut self, response: Response<'_>) {
        response.encode(&mut self.output);
    }

    /// Sends whole messages, until `interruption` ends the statement.
    pub(super) async fn send_rows(
        &mut self,
        mut messages: &[u8],
        interruption: Option<&Interruption>,
    ) -> Result<()> {
        if self.output.len() + messages.len() <= OUTPUT_BYTES_MAX {
            self.output.extend_from_slice(messages);
            return Ok(());
        }
        let _charge = self.node.buffers.charge(self.output.len() + messages.len(), &self.eviction);
        self.stream.write_all(&std::mem::take(&mut self.output)).await?;
        while !messages.is_empty() {
            interruption.map_or(Ok(()), Interruption::check)?;
            let mut rest = messages;
            while messages.len() - rest.len() < OUTPUT_BYTES_MAX && !rest.is_empty() {
                rest = split_message(rest).unwrap_or_default();
            }
            self.stream.write_all(&messages[..messages.len() - rest.len()]).await?;
            messages = rest;
        }
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        let _charge = self.node.buffers.charge(self.output.len(), &self.eviction);
        self.stream.write_all(&self.output).await?;
        self.output.clear();
        self.output.shrink_to(KEPT_BYTES);
        Ok(())
    }

    /// Returns whether the output should be sent before the client asks for it.
    pub(super) const fn is_full(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES_MAX
    }

    async fn read_body(&mut self, bytes: usize) -> Result<Bytes> {
        let (body, _) = self.node.buffers.read(&mut self.stream, bytes, &self.eviction).await?;
        Ok(body)
    }
}

const MESSAGE_BYTES_MAX: usize = 16 << 20;
const OUTPUT_BYTES_MAX: usize = 32 << 10;

/// The size of each buffer of an idle connection.
const KEPT_BYTES: usize = 4 << 10;
