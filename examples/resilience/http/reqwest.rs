//! A client of reqwest with retries and a circuit breaker. Retries hide a short outage, and a long
//! one opens the breaker.
//!
//! ```text
//! cargo run --manifest-path examples/systems/Cargo.toml --example resilience_reqwest
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its steps")]

use std::error::Error;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use quorate_resilience::Breaker;
use quorate_resilience::http::RetryClient;
use reqwest::{Body, StatusCode};
use tokio::net::TcpListener;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = start_server().await?;

    let client = reqwest::Client::builder().no_proxy().timeout(Duration::from_secs(60)).build()?;
    let guarded = RetryClient::new(client.clone(), Body::wrap, |it| (it.status(), it.headers()))
        .permanent_if(|error| error.is_builder() || error.is_redirect())
        .with_breaker(Breaker::new(3, Duration::from_secs(300)));

    let response = guarded.execute(client.put(&url).body("hello").build()?).await?;
    println!("the third attempt: {}", response.status());
    assert_eq!(response.text().await?, "hello");

    let response = guarded.execute(client.get(&url).build()?).await?;
    println!("the last of three failed attempts: {}", response.status());
    assert_eq!(response.status(), 503);

    let error = guarded.execute(client.get(&url).build()?).await.expect_err("the breaker is open");
    println!("{error}");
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
