//! gRPC with tonic. The server limits the calls of each tenant. The client has a circuit breaker,
//! and repeats a rejected call after the delay that the server names.
//!
//! ```text
//! cargo run --manifest-path examples/systems/Cargo.toml --example resilience_tonic
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its steps")]

use std::error::Error;
use std::time::Duration;

use quorate_resilience::http::{BreakerLayer, Layer as _, RateLimitLayer, RetryLayer};
use quorate_resilience::{Breaker, KeyedRateLimiter};
use tonic::body::Body;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let url = format!("http://{}", incoming.local_addr()?);
    let (_reporter, health) = tonic_health::server::health_reporter();

    // A real server authenticates the tenant first.
    let limiter = KeyedRateLimiter::per_second(4);
    let limit = RateLimitLayer::new(limiter, |request| request.headers.get("x-tenant").cloned());
    tokio::spawn(Server::builder().layer(limit).add_service(health).serve_with_incoming(incoming));

    // Every gRPC call is a POST, so the client names the methods that may run twice.
    let retries = RetryLayer::default()
        .idempotent_if(|request| request.uri.path() == "/grpc.health.v1.Health/Check")
        .map_body(Body::new);
    let breaker = BreakerLayer::new(Breaker::new(5, Duration::from_secs(30)));
    let channel = Channel::from_shared(url)?.connect().await?;
    let mut client = HealthClient::new((retries, breaker).layer(channel));

    // The calls after the fourth exceed the burst, and succeed in their second attempt.
    for number in 1..=6 {
        let mut request = tonic::Request::new(HealthCheckRequest::default());
        request.metadata_mut().insert("x-tenant", "ada".parse()?);
        println!("call {number}: {:?}", client.check(request).await?.get_ref().status());
    }
    println!("ok");
    Ok(())
}

#[test]
fn the_example_runs() -> Result<(), Box<dyn Error>> {
    main()
}
