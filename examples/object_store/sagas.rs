//! Sagas on machines without a disk: one machine starts a trip, and the next leader finishes it.
//!
//! `cargo example bucket_sagas -p quorate-bucket-examples [s3://BUCKET/PREFIX]`
#![expect(clippy::print_stdout, reason = "an example shows its result")]

use std::env;
use std::time::UNIX_EPOCH;

use quorate::{Config, Host, NodeId};
use quorate_object_store::Bucket;
use quorate_transactions::workflow::{Failed, Functions, Saga, Step, StepError, Workflows, days};

type BoxError = Box<dyn std::error::Error>;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = env::args().nth(1).unwrap_or_else(|| "memory://".to_owned());
    let bucket = Bucket::from_url(&url).await?;
    let id = format!("order-{}", UNIX_EPOCH.elapsed()?.as_micros());

    lead(&bucket, async |sagas| {
        sagas.submit("trip", &id, "Oslo".to_owned()).await?;
        println!("the first machine has started {id}");
        Ok(())
    })
    .await?;

    lead(&bucket, async |sagas| {
        let saga = sagas.saga("trip", &id);
        saga.signal("approved", ()).await?;
        assert_eq!(saga.result::<String>().await?, "a seat to Oslo");
        println!("the second machine has finished it");
        Ok(())
    })
    .await
}

/// Wins the election, and runs the sagas in the bucket until `serve` ends or the lease is lost.
async fn lead(
    bucket: &Bucket,
    serve: impl AsyncFnOnce(&Workflows) -> Result<(), BoxError>,
) -> Result<(), BoxError> {
    // A standby repeats this function after an error, as in `election.rs`.
    let lock = bucket.election("trips").campaign().await?;

    // The host creates no directory: the path only names it in messages. A service would set
    // `Founding::ByInit`, so that it waits under a wrong prefix instead of starting empty.
    let config = Config::new(NodeId(1), "trips", [(NodeId(1), "127.0.0.1:0")]);
    let storages = bucket.storages("trips", lock.token());
    let host = Host::builder(config).storage(storages).start().await?;
    let sagas = Workflows::on(&host, "sagas", Functions::new().with("trip", trip)).await?;

    let served = tokio::select! {
        () = lock.lost() => Err("the lease is lost".into()),
        Err(error) = sagas.stopped() => Err(error.into()),
        served = serve(&sagas) => served,
    };

    sagas.stop().await;
    host.stop().await;
    lock.unlock().await?;
    served
}

async fn trip(saga: Saga, city: String) -> Result<String, Failed> {
    saga.signal::<()>("approved").within(days(3)).await?;
    saga.step("flight", book, &city).await
}

async fn book(_: Step, city: String) -> Result<String, StepError> {
    Ok(format!("a seat to {city}"))
}
