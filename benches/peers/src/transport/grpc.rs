//! Unary calls of tonic, with a codec for raw bytes.

use std::convert::Infallible;
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::channel::oneshot;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::{self, uri::PathAndQuery};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::calls::{ANY_PORT, Side, WITHIN};

#[derive(Clone)]
pub struct Tonic(tonic::client::Grpc<Channel>);

impl Side for Tonic {
    async fn serve(address: oneshot::Sender<SocketAddr>) {
        let incoming =
            TcpIncoming::bind(ANY_PORT).expect("a port is free").with_nodelay(Some(true));
        _ = address.send(incoming.local_addr().expect("it is bound"));
        let service = service_fn(async |request: http::Request<Body>| {
            let echo = service_fn(async |it: Request<Bytes>| Ok(Response::new(it.into_inner())));
            Ok::<_, Infallible>(tonic::server::Grpc::new(Raw).unary(echo, request).await)
        });
        Server::builder().serve_with_incoming(service, incoming).await.expect("the server runs");
    }

    async fn connect(address: SocketAddr) -> Self {
        let endpoint =
            Endpoint::from_shared(format!("http://{address}")).expect("it is an address");
        Self(tonic::client::Grpc::new(endpoint.connect().await.expect("the server listens")))
    }

    async fn echo(&mut self, body: Bytes) -> Bytes {
        self.0.ready().await.expect("the server runs");
        let mut request = Request::new(body);
        request.set_timeout(WITHIN);
        let response = self.0.unary(request, PathAndQuery::from_static("/bench/echo"), Raw).await;
        response.expect("the server runs").into_inner()
    }
}

struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, body: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(body);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }
}
