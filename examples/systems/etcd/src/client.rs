//! A thin client on tonic, for the demo and the tests. It repeats no call.

#![expect(clippy::missing_errors_doc, reason = "each call fails with the status of gRPC")]

use std::net::SocketAddr;

use bytes::Bytes;
use futures::{Stream, stream};
use prost::Message;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::methods::ROUTES;
use crate::proto::{
    Empty, KeyValue, LeaseGrantRequest, LeaseResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, StatusResponse,
};

/// One connection to a member, which is made again after a failure.
#[derive(Clone, Debug)]
pub struct Client {
    grpc: Grpc<Channel>,
    requires_leader: bool,
}

impl Client {
    /// Makes a client, which connects at its first call.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "each socket address gives a URL")]
    pub fn new(address: SocketAddr) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("it is a URL");
        let grpc = Grpc::new(endpoint.connect_lazy()).max_decoding_message_size(usize::MAX);
        Self { grpc, requires_leader: false }
    }

    /// Returns a client whose calls have the metadata `hasleader`.
    #[must_use]
    pub fn requiring_leader(&self) -> Self {
        Self { requires_leader: true, ..self.clone() }
    }

    /// Begins a call of the method with this name, such as `Watch`, or with this path.
    pub async fn stream<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        method: &str,
        requests: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status> {
        let mut paths = ROUTES.iter().map(|route| route.grpc_path.as_str());
        let path = paths.find(|path| path.rsplit('/').next() == Some(method)).unwrap_or(method);
        let path = path.parse().map_err(|_| Status::invalid_argument(method))?;
        let mut request = Request::new(requests);
        if self.requires_leader {
            request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        }
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(grpc.streaming(request, path, ProstCodec::default()).await?.into_inner())
    }

    /// Calls a method with one request and one answer.
    pub async fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        let mut answers = self.stream(method, stream::iter([request])).await?;
        let answer = answers.message().await?;
        answers.trailers().await?;
        answer.ok_or_else(|| Status::internal("the call has ended without an answer"))
    }

    /// Writes a key, and returns the revision.
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Status> {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        Ok(self.call::<PutResponse>("Put", request).await?.header.unwrap_or_default().revision)
    }

    /// Reads a key, linearizably.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<KeyValue>, Status> {
        Ok(self.range(RangeRequest { key: key.into(), ..RangeRequest::default() }).await?.kvs.pop())
    }

    /// Reads keys.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        self.call("Range", request).await
    }

    /// Returns the id of a new lease of `ttl` seconds.
    pub async fn grant(&self, ttl: i64) -> Result<i64, Status> {
        Ok(self.call::<LeaseResponse>("LeaseGrant", LeaseGrantRequest { ttl, id: 0 }).await?.id)
    }

    /// Returns the status of the member.
    pub async fn status(&self) -> Result<StatusResponse, Status> {
        self.call("Status", Empty {}).await
    }
}
