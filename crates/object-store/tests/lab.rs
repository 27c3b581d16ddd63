//! A bucket in memory whose objects a test can change.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use object_store::memory::InMemory;
use object_store::{ObjectStore as _, ObjectStoreExt as _};
use quorate_object_store::{Bucket, Bytes, Config, Error, Generation, Log, Reader};

pub(crate) struct Lab {
    pub(crate) store: Arc<InMemory>,
    pub(crate) bucket: Bucket,
}

impl Lab {
    pub(crate) async fn new() -> Self {
        let store = Arc::new(InMemory::new());
        Self { bucket: Bucket::open(Arc::clone(&store), config()).await.unwrap(), store }
    }

    /// Appends `r1` to `r7`: three segments of two records, and one record in the manifest.
    pub(crate) async fn fill(&self) -> Log {
        let log = self.bucket.log("orders", TOKEN).await.unwrap();
        for index in 1..=7 {
            assert_eq!(log.append(format!("r{index}")).await, Ok(index));
        }
        log
    }

    pub(crate) async fn keys(&self) -> Vec<String> {
        self.store.list(None).map_ok(|it| it.location.to_string()).try_collect().await.unwrap()
    }

    pub(crate) async fn segments(&self) -> Vec<String> {
        self.keys().await.into_iter().filter(|key| key.contains("/00000000")).collect()
    }

    pub(crate) async fn get(&self, key: &str) -> Bytes {
        self.store.get(&key.into()).await.unwrap().bytes().await.unwrap()
    }

    pub(crate) async fn put(&self, key: &str, content: impl Into<Bytes>) {
        self.store.put(&key.into(), content.into().into()).await.unwrap();
    }

    pub(crate) async fn delete(&self, key: &str) {
        self.store.delete(&key.into()).await.unwrap();
    }
}

pub(crate) fn config() -> Config {
    let mut config = Config::default();
    config.segment_bytes = 6;
    config.poll_interval = Duration::from_millis(10);
    config
}

/// Returns the unread records, with a space between them.
pub(crate) async fn read_all(reader: &mut Reader) -> Result<String, Error> {
    let mut records = Vec::new();
    while let Some(entry) = reader.next().await? {
        records.push(String::from_utf8_lossy(&entry.data).into_owned());
    }
    Ok(records.join(" "))
}

/// For tests in which the last writer to open a log wins.
pub(crate) const TOKEN: Generation = Generation(1);

pub(crate) const MANIFEST: &str = "logs/orders/manifest";
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
