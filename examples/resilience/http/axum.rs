//! A server of axum that limits the requests of each IP address, and answers 429 above the limit.
//!
//! ```text
//! cargo run --manifest-path examples/systems/Cargo.toml --example resilience_axum
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its steps")]

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::routing::get;
use quorate_resilience::http::{Proxies, RateLimitLayer};
use quorate_resilience::{KeyedRateLimiter, Quota};
use tokio::net::TcpListener;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // book: http-limit
    // Ten requests per hour and a burst of two, for each IPv4 address or IPv6 network.
    let limiter = KeyedRateLimiter::new(Quota::new(10, Duration::from_secs(3_600), 2)?);
    // The load balancers, whose `X-Forwarded-For` is believed. `Proxies::default()` has none.
    let proxies: Proxies = "10.0.0.0/8".parse()?;
    let limit = RateLimitLayer::new(limiter, move |request| {
        let peer = request.extensions.get::<ConnectInfo<SocketAddr>>()?;
        Some(proxies.client(peer.ip(), &request.headers))
    });
    let app = Router::new().route("/", get("hello")).layer(limit.with_headers());
    // Without the address of the peer, all clients would share one quota.
    let app = app.into_make_service_with_connect_info::<SocketAddr>();
    // book: end

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, app).into_future());

    for expected in [200, 200, 429] {
        // A new connection does not get a new quota.
        let response = reqwest::Client::builder().no_proxy().build()?.get(&url).send().await?;
        let retry_after = response.headers().get("retry-after");
        println!("{}, retry after: {retry_after:?}", response.status());
        assert_eq!(response.status(), expected);
        assert_eq!(retry_after.is_some(), expected == 429);
    }
    println!("ok");
    Ok(())
}

#[test]
fn the_example_runs() -> Result<(), Box<dyn Error>> {
    main()
}
