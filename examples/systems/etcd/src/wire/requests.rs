//! Reads the messages of one call.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use prost_reflect::MessageDescriptor;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Code, Status};

use super::connection::Caller;
use super::framing::{Framing, FramingError, JsonScan};
use super::gateway;
use crate::errors::Result;

pub(super) struct Requests {
    pub(super) caller: Caller,
    body: Incoming,
    buffer: BytesMut,
    framing: Framing,
    /// The type of the messages, if they are JSON.
    json: Option<MessageDescriptor>,
    /// Counts the greatest size of `buffer` until the call ends.
    held: Option<OwnedSemaphorePermit>,
}

impl Requests {
    pub(super) fn new(caller: Caller, body: Incoming, json: Option<MessageDescriptor>) -> Self {
        let framing =
            if json.is_some() { Framing::Json(JsonScan::default()) } else { Framing::Grpc };
        Self { caller, body, buffer: BytesMut::new(), framing, json, held: None }
    }

    /// Returns the next message as protobuf, or `None` at the end of the body.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(message) = self.framing.split(&mut self.buffer)? {
                return match &self.json {
                    Some(descriptor) => gateway::to_protobuf(descriptor, &message).map(Some),
                    None => Ok(Some(message)),
                };
            }
            let frame = match self.body.frame().await {
                Some(frame) => {
                    frame.map_err(|_| Status::cancelled("the request has broken off"))?
                }
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(Status::invalid_argument("unexpected EOF")),
            };
            let Some(data) = frame.data_ref() else { continue };
            let bytes = self.buffer.len() + data.len();
            if self.held.as_ref().is_none_or(|held| held.num_permits() < bytes) {
                self.held = None;
                self.held = Some(self.caller.hold(bytes)?);
            }
            self.buffer.extend_from_slice(data);
        }
    }

    /// Returns the only message. An empty body is a message without fields.
    pub(super) async fn only(&mut self) -> Result<Bytes> {
        let Some(message) = self.next().await? else { return Ok(Bytes::new()) };
        if self.next().await?.is_some() {
            return Err(Status::invalid_argument("mini-etcd: this method takes one request"));
        }
        Ok(message)
    }
}

impl From<FramingError> for Status {
    fn from(error: FramingError) -> Self {
        let code = match error {
            FramingError::TooLong(_) => Code::ResourceExhausted,
            FramingError::Compressed => Code::Unimplemented,
            FramingError::NoObject | FramingError::TooComplex => Code::InvalidArgument,
        };
        Self::new(code, error.to_string())
    }
}
