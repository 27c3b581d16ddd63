//! In-Sync Replicas: synchronous appends continue after a backup has stopped, and an append that
//! needs more copies than there are is refused.
//!
//! Run with `cargo example replication_in_sync`.
//!
//! To use this example outside the repository, add the dependency `quorate-harness`.

use std::error::Error;
use std::time::Duration;

use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::Replica;
use quorate_harness::Ports;
use quorate_replication::Copies;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let root = tempfile::tempdir()?;
    let ports = Ports::reserve(3)?;
    let peers: Vec<_> = (1..).map(NodeId).zip(ports.addresses().iter().copied()).collect();
    let mut backups = Vec::new();
    for (id, _) in &peers {
        let config = Config::new(*id, root.path().join(id.to_string()), peers.clone());
        let replica = Replica::start_with(config, |options| options.replica.max_lag = MAX_LAG);
        backups.push(replica.await?);
    }
    let NodeId(id) = backups[0].primary().await?;
    let primary = backups.remove(usize::try_from(id)? - 1);

    // book: primary-and-backup
    primary.append("metric".into(), Copies::One).await?;
    primary.append("order 17".into(), Copies::Number(2)).await?;
    let payment = primary.append("payment 4".into(), Copies::All).await?;
    println!("entry {} has {} copies", payment.index, payment.copies);

    // A read waits until its first entry is committed at that replica.
    let entries = backups[0].read(payment.index).await?;
    assert_eq!(entries[0].data, "payment 4");
    // book: end

    // book: in-sync-replicas
    backups[0].stop().await;
    // This append waits until the stopped backup has left the in-sync set.
    let payment = primary.append("payment 5".into(), Copies::All).await?;
    assert_eq!(payment.copies, 2);

    // An append never gets fewer copies than it asks for.
    let refused = primary.append("payment 6".into(), Copies::Number(3)).await;
    println!("{}", refused.expect_err("only two replicas are in sync"));
    // book: end

    primary.stop().await;
    backups[1].stop().await;
    Ok(())
}

/// Shorter than the default, so that the example ends soon.
const MAX_LAG: Duration = Duration::from_secs(3);
