//! Request Batch: items share a call, so that the round trip is paid once for all of them.
//!
//! ```text
//! cargo example transport_batch
//! ```

use std::error::Error;
use std::time::Duration;

use bytes::Buf as _;
use quorate_transport::rpc::{Client, Request, Server};
use quorate_transport::{BatchConfig, Batcher, Timer as _, Tokio};

const ITEMS: u64 = 20_000;

/// Returns the sum of the numbers in the request.
async fn sum(mut request: Request) -> Vec<u8> {
    let numbers = std::iter::from_fn(|| request.body.try_get_u64().ok());
    numbers.fold(0, u64::wrapping_add).to_be_bytes().to_vec()
}

/// Sends all items with one batch under way. Returns the number of calls, and the sum of the items.
async fn send_all(client: &Client, max_items: usize) -> Result<(u64, u64), Box<dyn Error>> {
    // book: request-pipeline
    let mut config = BatchConfig::default();
    config.max_items = max_items;
    let mut batcher = Batcher::new(config);
    // The first item leaves at once. All others arrive while it is under way.
    let mut next = batcher.push(Tokio.now(), 1_u64, 8);
    for item in 2..=ITEMS {
        assert_eq!(batcher.push(Tokio.now(), item, 8), None);
    }
    let mut calls = 0;
    let mut total = 0;
    while let Some(batch) = next {
        let body: Vec<u8> = batch.into_iter().flat_map(u64::to_be_bytes).collect();
        total += client.call(body, Duration::from_secs(20)).await?.body.try_get_u64()?;
        calls += 1;
        next = batcher.finished(Tokio.now());
    }
    // book: end
    Ok((calls, total))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = Server::start(Tokio, "127.0.0.1:0".parse()?, sum)?;
    let client = Client::new(Tokio, server.address());
    println!("items in a batch   calls   items per second");
    for max_items in [1, 4, 16, 64, 256, 1024] {
        let began = Tokio.now();
        let (calls, total) = send_all(&client, max_items).await?;
        let seconds = Tokio.now().saturating_duration_since(began).as_secs_f64();
        println!("{max_items:>16} {calls:>7} {:>18.0}", ITEMS as f64 / seconds);
        assert_eq!(total, ITEMS * (ITEMS + 1) / 2, "each item arrives once");
    }
    Ok(())
}
