//! Three replicas run a job in turn. With a URL, several processes can compete too.
//!
//! `cargo example bucket_election -p quorate-bucket-examples [s3://BUCKET/PREFIX]`
#![expect(clippy::print_stdout, reason = "an example shows its result")]

use std::env;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use quorate_object_store::{Bucket, Error, Generation};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let url = env::args().nth(1).unwrap_or_else(|| "memory://".to_owned());
    let bucket = Bucket::from_url(&url).await?;

    try_join_all(["a", "b", "c"].map(|name| replica(&bucket, name))).await?;
    Ok(())
}

async fn replica(bucket: &Bucket, name: &str) -> Result<(), Error> {
    // book: store-election
    let election = bucket.election("billing").with_value(name);
    loop {
        let lock = match election.campaign().await {
            Ok(lock) => lock,
            // An outage of the bucket must not end a standby.
            Err(Error::Unavailable { .. }) => continue,
            Err(error) => return Err(error),
        };
        tokio::select! {
            () = bill(name, lock.token()) => return lock.unlock().await,
            () = lock.lost() => println!("{name} has lost its lease, and campaigns again"),
        }
    }
    // book: end
}

/// Stands for the receiver of the writes, which keeps the greatest token and refuses smaller ones.
async fn bill(name: &str, token: Generation) {
    static GREATEST_TOKEN: AtomicU64 = AtomicU64::new(0);

    tokio::time::sleep(Duration::from_millis(200)).await;
    assert!(GREATEST_TOKEN.fetch_max(token.0, Ordering::Relaxed) < token.0, "an outdated leader");
    println!("{name} has billed with the token {token}");
}
