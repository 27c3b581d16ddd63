//! A client of hyper with retries and a circuit breaker. Retries hide a short outage, and a long
//! one opens the breaker.
//!
//! ```text
//! cargo run --manifest-path examples/systems/Cargo.toml --example resilience_hyper
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its steps")]

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use quorate_resilience::http::{BreakerLayer, RetryLayer};
use quorate_resilience::{Breaker, Rejected};
use tokio::net::TcpListener;
use tower::{ServiceBuilder, ServiceExt as _};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = start_server().await?;
    let request = Request::put(url).body("hello".to_owned())?;

    // book: http-guards
    let client = ServiceBuilder::new()
        .layer(RetryLayer::default())
        .layer(BreakerLayer::new(Breaker::new(3, Duration::from_secs(300))))
        .service(Client::builder(TokioExecutor::new()).build_http());
    // book: end

    let response = client.clone().oneshot(request.clone()).await?;
    println!("the third attempt: {}", response.status());
    assert_eq!(response.collect().await?.to_bytes(), "hello");

    let response = client.clone().oneshot(request.clone()).await?;
    println!("the last of three failed attempts: {}", response.status());
    assert_eq!(response.status(), 503);

    let response = client.oneshot(request).await?;
    println!("{}", response.extensions().get::<Rejected>().ok_or("the breaker is closed")?);
    println!("ok");
    Ok(())
}

/// Starts a server that echoes the body of its third request, and answers all others with 503.
async fn start_server() -> std::io::Result<String> {
    static REQUESTS: AtomicU32 = AtomicU32::new(0);
    let answer = async |body: String| match REQUESTS.fetch_add(1, Ordering::Relaxed) {
        2 => Ok(body),
        _ => Err(StatusCode::SERVICE_UNAVAILABLE),
    };

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    Ok(url)
}

#[test]
fn the_example_runs() -> Result<(), Box<dyn Error>> {
    main()
}
