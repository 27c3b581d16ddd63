//! A small client, for the demo, the operator and the tests. It trusts the broker.
#![expect(clippy::missing_errors_doc, reason = "calls fail if their connection does")]

pub mod requests;

use std::net::SocketAddr;

use bytes::{BufMut as _, Bytes};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable as _, HeaderVersion, Request};
use quorate_systems::Failure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::wire::APIS;

/// A connection to one broker.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    sent: i32,
}

/// Sends one request on a new connection, and returns its response.
pub async fn call<R: Request>(address: SocketAddr, request: &R) -> Result<R::Response, Failure> {
    Connection::open(address).await?.call(request).await
}

impl Connection {
    /// Connects to a broker.
    pub async fn open(address: SocketAddr) -> Result<Self, Failure> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, sent: 0 })
    }

    /// Sends a request in the newest offered version, and returns its response.
    pub async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let api = APIS.iter().find(|api| api.key as i16 == R::KEY).ok_or("an unknown request")?;
        let version = *api.versions.end();
        let id = self.send(request, version).await?;
        self.receive(id, version).await
    }

    /// Sends a request, and returns its correlation id.
    pub async fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<i32, Failure> {
        self.sent += 1;
        let mut frame = vec![0; 4];
        RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let (mut length, content) = frame.split_at_mut(4);
        length.put_u32(content.len().try_into()?);
        self.stream.write_all(&frame).await?;
        Ok(self.sent)
    }

    /// Returns the next response, which must have the correlation id `id`.
    pub async fn receive<T: Decodable + HeaderVersion>(
        &mut self,
        id: i32,
        version: i16,
    ) -> Result<T, Failure> {
        let length = self.stream.read_u32().await? as usize;
        if length > RESPONSE_BYTES_MAX {
            return Err("the port serves another protocol".into());
        }
        let mut frame = vec![0; length];
        self.stream.read_exact(&mut frame).await?;
        let mut frame = Bytes::from(frame);
        if ResponseHeader::decode(&mut frame, T::header_version(version))?.correlation_id != id {
            return Err("the response belongs to another request".into());
        }
        let response = T::decode(&mut frame, version)?;
        if frame.is_empty() { Ok(response) } else { Err("the response is too long".into()) }
    }
}

/// Above every response of a broker, and below any text that is read as a length.
const RESPONSE_BYTES_MAX: usize = 128 << 20;
