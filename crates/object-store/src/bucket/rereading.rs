//! Guards against servers that carry out a put with `If-Match` although its object is missing, as
//! MinIO 2025.01.20 does.
//!
//! If a manifest were deleted, a fenced writer would store its own again. That would hide the loss,
//! and fence the true writer. So a writer that has been idle reads its object before it writes.
#![expect(clippy::disallowed_methods, reason = "this runs in real time, outside of the cores")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_core::{Instant, system};

use crate::Error;
use crate::driver::{Activity, Store};
use crate::request::{Condition, Request, Response, Version};

/// A store that refuses a conditional put if a read finds no object.
pub(super) struct Rereading {
    store: Arc<dyn Store>,
    /// The last conditional write of each key. Those that are not recent may be absent.
    writes: Mutex<BTreeMap<String, Write>>,
}

struct Write {
    version: Version,
    sent_at: Instant,
}

impl Rereading {
    pub(super) fn new(store: Arc<dyn Store>) -> Self {
        Self { store, writes: Mutex::default() }
    }

    async fn is_missing(&self, key: &str, version: &Version) -> Result<bool, Error> {
        let is_confirmed = |write: &Write| write.version == *version && write.is_recent();
        if self.writes.lock().get(key).is_some_and(is_confirmed) {
            return Ok(false);
        }
        self.writes.lock().retain(|_, write| write.is_recent());

        let read = Request::Get { key: key.to_owned(), known: Some(version.clone()) };
        Ok(self.store.call(read, Activity::default()).await? == Response::Absent)
    }
}

impl Store for Rereading {
    fn call(&self, request: Request, activity: Activity) -> BoxFuture<'_, Result<Response, Error>> {
        let Request::Put { key, condition: Condition::IfVersion(version), .. } = request.clone()
        else {
            return self.store.call(request, activity);
        };

        let attempt = async move {
            if self.is_missing(&key, &version).await? {
                return Ok(Response::Refused);
            }

            let sent_at = system::now();
            let response = self.store.call(request, activity).await?;
            if let Response::Written(version) = &response {
                self.writes.lock().insert(key, Write { version: version.clone(), sent_at });
            }
            Ok(response)
        };
        attempt.boxed()
    }

    fn problem(&self) -> Option<String> {
        self.store.problem()
    }
}

impl Write {
    fn is_recent(&self) -> bool {
        system::now() < self.sent_at + RECENT
    }
}

/// A busy writer needs no reads, since a takeover and a deletion hardly both fit into this time.
const RECENT: Duration = Duration::from_millis(100);
