//! A second writer takes a log over, and a reader gets each acknowledged order once.
//!
//! `cargo example bucket_log -p quorate-bucket-examples [s3://BUCKET/PREFIX]`
#![expect(clippy::print_stdout, reason = "an example shows its result")]

use std::env;

use futures::future::try_join_all;
use quorate_object_store::{Bucket, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = env::args().nth(1).unwrap_or_else(|| "memory://".to_owned());
    let bucket = Bucket::from_url(&url).await?;

    // book: bucket-log
    let election = bucket.election("orders");
    let former_leader = election.campaign().await?;
    let former = bucket.log("orders", former_leader.token()).await?;
    let first = former.append("order 0").await?;
    former_leader.unlock().await?;

    // Opening the log fences the former writer. Concurrent appends share their PUT.
    let leader = election.campaign().await?;
    let log = bucket.log("orders", leader.token()).await?;
    assert_eq!(former.append("too late").await, Err(Error::Fenced));
    try_join_all((1..1000).map(|number| log.append(format!("order {number}")))).await?;

    let mut reader = bucket.reader("orders").starting_at(first);
    let mut count = 0;
    while reader.next().await?.is_some() {
        count += 1;
    }
    // book: end
    assert_eq!(count, 1000);
    println!("read {count} orders, from record {first} on");

    // A service would first save a snapshot of its state.
    log.truncate_prefix(first + count).await?;
    assert_eq!(bucket.reader("orders").next().await?, None);
    println!("the low-water mark is {}", first + count);
    leader.unlock().await
}
