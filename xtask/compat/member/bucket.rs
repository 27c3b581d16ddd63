//! `Bucket`, with an election, a log and a host with `Workflows`. The store is in memory, and
//! begins with the objects in one file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::{Host, HostConfig};
use quorate_object_store::object_store::ObjectStoreExt as _;
use quorate_object_store::object_store::memory::InMemory;
use quorate_object_store::object_store::path::Path as Key;
use quorate_object_store::{Bucket, Config, Election, Generation};
use quorate_transactions::workflow::Workflows;

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;
use crate::workflows::{self, Trips};

pub(crate) struct Objects {
    pub(crate) bucket: Bucket,
    pub(crate) trips: workflows::Local,
    pub(crate) _host: Host,
    pub(crate) _store: InMemory,
}

impl Adapter for Objects {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let store = InMemory::new();
        let file = Path::new(&arguments.data).join(FILE);
        if file.exists() {
            let objects: BTreeMap<String, Vec<u8>> = serde_json::from_slice(&fs::read(file)?)?;
            for (key, bytes) in objects {
                store.put(&Key::parse(key)?, bytes.into()).await?;
            }
        }
        let bucket = Bucket::open(store.clone(), Config::default()).await?;

        let config = HostConfig::new(arguments.node(), "trips", arguments.config().peers);
        let storages = bucket.storages("trips", Generation(1));
        let host = Host::builder(config).storage(storages).start().await?;
        let sagas = Workflows::on(&host, "sagas", workflows::functions()).await?;
        let trips = Trips { sagas, node: arguments.node() };
        Ok(Self { bucket, trips, _host: host, _store: store })
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = self.trips.contents().await?;
        let mut reader = self.bucket.reader("orders");
        while let Some(entry) = reader.next().await? {
            let text = String::from_utf8(entry.data.to_vec())?;
            let text = format!("{} in {} bytes", text.trim_end(), text.len());
            contents.insert(format!("entry {}", entry.index), text);
        }
        Ok(contents)
    }

    async fn resume(&self) -> Result {
        expect_later_token(self.bucket.election("leader")).await?;
        self.bucket.log("orders", Generation(1)).await?.append("today").await?;
        self.trips.resume().await
    }
}

/// Wins an election that the release has won twice.
pub(crate) async fn expect_later_token(election: Election) -> Result {
    let lock = election.with_ttl(TTL).campaign().await?;
    if lock.token().0 <= 2 {
        return Err(format!("the fencing token has gone back to {}", lock.token().0).into());
    }
    Ok(())
}

pub(crate) const FILE: &str = "objects.json";

/// A reader waits this long for the lease of a killed leader.
pub(crate) const TTL: Duration = Duration::from_secs(3);
