//! A channel of tonic against a server of tonic.

use std::convert::Infallible;

use anyhow::Result;
use axum::http;
use futures::channel::mpsc;
use futures::{StreamExt as _, stream};
use quorate_resilience::http::{
    BreakerLayer, BreakerService, Layer as _, RateLimitLayer, RetryLayer, RetryService,
};
use quorate_resilience::{Breaker, KeyedRateLimiter, Quota};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

use crate::rest::HOUR;

#[tokio::test]
async fn a_unary_call_is_replayed_until_the_breaker_opens() -> Result<()> {
    let breaker = Breaker::new(3, HOUR);
    let client = connect(&breaker, 100).await?;

    let status = tokio::spawn(unary(client.clone(), "fail")).await?.unwrap_err();
    assert_eq!(status.message(), "in the head");
    assert!(breaker.is_open());

    let status = unary(client, "hello").await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(status.message(), "the circuit breaker is open");
    Ok(())
}

#[tokio::test]
async fn a_call_above_the_quota_is_resource_exhausted() -> Result<()> {
    let breaker = Breaker::new(1, HOUR);
    let client = connect(&breaker, 1).await?;

    assert_eq!(unary(client.clone(), "hello").await?, "hello");
    assert_eq!(unary(client, "hello").await.unwrap_err().code(), Code::ResourceExhausted);
    assert!(!breaker.is_open());
    Ok(())
}

#[tokio::test]
async fn a_bidirectional_stream_is_not_held_back_and_its_trailers_count() -> Result<()> {
    let breaker = Breaker::new(1, HOUR);
    let mut client = connect(&breaker, 100).await?;
    let (sender, messages) = mpsc::unbounded();
    sender.unbounded_send("one".to_owned())?;

    client.ready().await?;
    let response = client.streaming(Request::new(messages), "/Echo".parse()?, Codec::new()).await?;
    let mut replies = response.into_inner();
    assert_eq!(replies.message().await?.as_deref(), Some("one"));

    sender.unbounded_send("two".to_owned())?;
    assert_eq!(replies.message().await?.as_deref(), Some("two"));
    assert!(!breaker.is_open());

    sender.unbounded_send("fail".to_owned())?;
    assert_eq!(replies.message().await.unwrap_err().message(), "in the trailers");
    assert!(breaker.is_open());
    Ok(())
}

#[tokio::test]
async fn the_timeout_of_a_server_opens_the_breaker() -> Result<()> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let endpoint = Channel::from_shared(format!("http://{}", incoming.local_addr()?))?;
    let hang = service_fn(|_| std::future::pending::<Result<http::Response<Body>, Infallible>>());
    let server = Server::builder().timeout(std::time::Duration::from_millis(30));
    tokio::spawn(server.serve_with_incoming(hang, incoming));

    let breaker = Breaker::new(2, HOUR);
    let layers = (RetryLayer::default().map_body(Body::new), BreakerLayer::new(breaker));
    let client = Grpc::new(layers.layer(endpoint.connect().await?));
    for code in [Code::Cancelled, Code::Cancelled, Code::Unavailable] {
        assert_eq!(unary(client.clone(), "hello").await.unwrap_err().code(), code);
    }
    Ok(())
}

type Client = Grpc<RetryService<BreakerService<Channel>, Body>>;
type Codec = ProstCodec<String, String>;

/// Starts a server that admits `calls` calls, one at a time, and connects to it.
async fn connect(breaker: &Breaker, calls: u32) -> Result<Client> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let endpoint = Channel::from_shared(format!("http://{}", incoming.local_addr()?))?;
    let limit = RateLimitLayer::new(KeyedRateLimiter::new(Quota::new(1, HOUR, calls)?), |_| ());
    let server = Server::builder().max_concurrent_streams(1).layer(limit);
    tokio::spawn(server.serve_with_incoming(service_fn(echo), incoming));

    let retries = RetryLayer::default().idempotent_if(|_| true).map_body(Body::new);
    Ok(Grpc::new((retries, BreakerLayer::new(breaker.clone())).layer(endpoint.connect().await?)))
}

/// Returns each message, and fails at the message `fail`.
async fn echo(request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
    let method = service_fn(|request: Request<Streaming<String>>| async {
        let mut messages = request.into_inner();
        let first = messages.message().await?.unwrap_or_default();
        if first == "fail" {
            return Err(Status::unavailable("in the head"));
        }

        let rest = messages.map(|message| match message {
            Ok(text) if text == "fail" => Err(Status::internal("in the trailers")),
            other => other,
        });
        Ok(Response::new(stream::iter([Ok(first)]).chain(rest)))
    });
    Ok(tonic::server::Grpc::new(Codec::new()).streaming(method, request).await)
}

async fn unary(mut client: Client, text: &str) -> Result<String, Status> {
    client.ready().await.expect("the channel works");
    let path = http::uri::PathAndQuery::from_static("/Echo");
    Ok(client.unary(Request::new(text.to_owned()), path, Codec::new()).await?.into_inner())
}
