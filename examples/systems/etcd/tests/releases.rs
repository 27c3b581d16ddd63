//! The directories of the releases.

use mini_etcd::client::Client;
use mini_etcd::proto::*;
use quorate_systems::Failure;
use quorate_systems::releases::{self, Release, Subject, Target};

use crate::kit::{put, range};

#[test]
fn etcd_opens_stored_directories() {
    releases::open_stored::<Etcd>().unwrap();
}

#[test]
#[ignore = "`cargo xtask compat record` builds the release"]
fn etcd_records_missing_directories() {
    releases::record::<Etcd>(&Release::from_environment().unwrap()).unwrap();
}

pub(crate) struct Etcd;

impl Subject for Etcd {
    const PROGRAM: &str = crate::kit::PROGRAM;
    const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");
    const FIRST_PORT: u16 = 32_010;
    const HAS_SNAPSHOTS: bool = true;

    async fn create(_: Target<'_>) -> Result<(), Failure> {
        Ok(())
    }

    async fn write(target: Target<'_>, item: u32) -> Result<(), Failure> {
        Client::new(target.address).put(format!("item-{item}"), Self::value(item)).await?;
        Ok(())
    }

    async fn fill(target: Target<'_>) -> Result<(), Failure> {
        let client = Client::new(target.address);
        client.put("filler", "x".repeat(512 << 10)).await?;
        let revision = delete(&client, "filler").await?;
        // Otherwise the history would keep the filler.
        client.call::<Empty>("Compact", CompactionRequest { revision }).await?;
        Ok(())
    }

    async fn vary(target: Target<'_>) -> Result<(), Failure> {
        let client = Client::new(target.address);
        client.put("replaced", "old").await?;
        client.put("replaced", "new").await?;
        client.put("deleted", "old").await?;
        delete(&client, "deleted").await?;

        let lease = client.grant(3600).await?;
        client.call::<Empty>("Put", PutRequest { lease, ..put("leased", "held") }).await?;
        Ok(())
    }

    /// Returns the keys with their revisions, their leases, and a former value.
    async fn contents(target: Target<'_>) -> Result<Vec<String>, Failure> {
        let client = Client::new(target.address);
        let mut lines = Vec::new();
        for found in client.range(range("\0", "\0")).await?.kvs {
            lines.push(format!("{found:?}"));
            if found.lease != 0 {
                let request = LeaseTimeToLiveRequest { id: found.lease, keys: true };
                let lease: LeaseTimeToLiveResponse =
                    client.call("LeaseTimeToLive", request).await?;
                lines.push(format!("a lease of {} s with {:?}", lease.granted_ttl, lease.keys));
            }
            if found.key == "replaced" {
                let former =
                    RangeRequest { revision: found.mod_revision - 1, ..range("replaced", "") };
                lines.push(format!("before it {:?}", client.range(former).await?.kvs));
            }
        }
        Ok(lines)
    }
}

/// Returns the revision after the deletion.
async fn delete(client: &Client, key: &'static str) -> Result<i64, Failure> {
    let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    let answer: Acknowledgement = client.call("DeleteRange", request).await?;
    Ok(answer.header.ok_or("the answer has no header")?.revision)
}
