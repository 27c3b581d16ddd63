//! reqwest and hyper against axum.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use axum::Router;
use axum::http::{HeaderMap, Request, StatusCode};
use axum::response::Redirect;
use axum::routing::any;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioExecutor;
use quorate_resilience::http::{BreakerLayer, Layer as _, RetryClient, RetryLayer};
use quorate_resilience::{Backoff, Breaker, Error, SystemTimer};
use reqwest::{Body, Client};
use tokio::net::TcpListener;
use tower::ServiceExt as _;

#[tokio::test]
async fn reqwest_keeps_bodies_lengths_redirects_and_urls() -> Result<()> {
    for (bytes, attempts) in [(5, "3"), (1 << 20, "3"), ((1 << 20) + 1, "1")] {
        let url = serve(failing_echo().route("/old", any(Redirect::temporary("/new")))).await?;
        let (client, guarded) = clients()?;
        let request = client.put(format!("{url}/old")).body(vec![7; bytes]).build()?;
        let response = tokio::spawn(async move { guarded.execute(request).await }).await??;

        assert_eq!(response.url().path(), "/new");
        assert_eq!(response.headers()["attempt"], attempts);
        assert_eq!(response.headers()["request-length"], bytes.to_string());
        assert!(response.bytes().await? == vec![7; bytes]);
    }
    Ok(())
}

#[tokio::test]
async fn reqwest_repeats_a_short_stream_whole() -> Result<()> {
    let url = serve(failing_echo()).await?;
    let (client, guarded) = clients()?;
    let body = String::from("stream").with_trailers(async {
        tokio::task::yield_now().await;
        None
    });

    let response = guarded.execute(client.put(url).body(Body::wrap(body)).build()?).await?;
    assert_eq!(response.headers()["attempt"], "3");
    assert_eq!(response.text().await?, "stream");
    Ok(())
}

#[tokio::test]
async fn a_mistake_of_the_caller_does_not_open_the_breaker() -> Result<()> {
    let url = serve(Router::new().fallback(Redirect::temporary("/"))).await?;
    let (client, guarded) = clients()?;
    let breaker = Breaker::new(1, HOUR);
    let guarded = guarded
        .permanent_if(|error| error.is_builder() || error.is_redirect())
        .with_breaker(breaker.clone());

    for url in [url.replace("http", "htp"), url] {
        let result = guarded.execute(client.get(url).build()?).await;
        assert!(matches!(result, Err(Error::Inner(_))));
        assert!(!breaker.is_open());
    }
    Ok(())
}

#[tokio::test]
async fn the_timeout_of_a_request_ends_each_attempt_and_opens_the_breaker() -> Result<()> {
    let url = serve(Router::new().fallback(std::future::pending::<()>)).await?;
    let (client, guarded) = clients()?;
    let breaker = Breaker::new(2, HOUR);

    let request = client.get(url).timeout(Duration::from_millis(10)).build()?;
    let result = guarded.with_breaker(breaker.clone()).execute(request).await;
    assert!(matches!(result, Err(Error::Inner(error)) if error.is_timeout()));
    assert!(breaker.is_open());
    Ok(())
}

#[tokio::test]
async fn a_retry_waits_for_retry_after() -> Result<()> {
    let busy = (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")]);
    let url = serve(Router::new().fallback(busy)).await?;
    let (client, guarded) = clients()?;
    let guarded = guarded.with_retries(RetryLayer::new(Backoff::default().max_attempts(2)));

    let started = SystemTimer.now();
    assert_eq!(guarded.execute(client.get(url).build()?).await?.status(), 429);
    assert!(SystemTimer.now() - started >= Duration::from_secs(1));
    Ok(())
}

#[tokio::test]
async fn hyper_works_in_a_task_with_a_timeout_inside() -> Result<()> {
    let request = Request::put(serve(failing_echo()).await?).body(String::from("hello"))?;
    let client = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http();
    let layers = (
        RetryLayer::default(),
        BreakerLayer::new(Breaker::default()),
        tower::timeout::TimeoutLayer::new(HOUR),
    );
    let client = layers.layer(client);

    let response = tokio::spawn(async move { client.oneshot(request).await }).await?.unwrap();
    assert_eq!(response.headers()["attempt"], "3");
    assert_eq!(response.headers()["request-length"], "5");
    Ok(())
}

#[tokio::test]
async fn a_router_takes_the_layers_of_clients_too() -> Result<()> {
    let app =
        failing_echo().layer(BreakerLayer::new(Breaker::new(2, HOUR))).layer(RetryLayer::default());
    let result: Result<_, Infallible> = app.oneshot(Request::new(String::new())).await;
    assert_eq!(result?.headers()["attempt"], "2");
    Ok(())
}

/// Answers 503 with the body of the request, its announced length, and its number.
fn failing_echo() -> Router {
    let attempts = Arc::new(AtomicU32::new(1));
    Router::new().fallback(move |request: HeaderMap, body: Bytes| async move {
        let mut headers = HeaderMap::new();
        headers.insert("attempt", attempts.fetch_add(1, Ordering::Relaxed).into());
        if let Some(length) = request.get("content-length") {
            headers.insert("request-length", length.clone());
        }
        (StatusCode::SERVICE_UNAVAILABLE, headers, body)
    })
}

async fn serve(app: Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());
    Ok(url)
}

type Guarded = RetryClient<reqwest::Request, reqwest::Response, reqwest::Error>;

fn clients() -> Result<(Client, Guarded)> {
    let client = Client::builder().no_proxy().build()?;
    Ok((client.clone(), RetryClient::new(client, Body::wrap, |it| (it.status(), it.headers()))))
}

pub(crate) const HOUR: Duration = Duration::from_secs(3_600);
