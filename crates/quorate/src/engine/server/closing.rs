//! Lets a start wait for the dropped nodes of this process.
//!
//! `Drop` cannot wait until the task of a node has closed its port and its log. Without this list,
//! a start right after the drop would find both in use.

use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::join_all;
use quorate_transport::any_runtime::AnyRuntime;

use crate::engine::config::Config;
use crate::engine::node::Ending;

/// A weak reference, whose strong count is 0 once the last clone of a node is dropped.
pub(crate) type Presence = Weak<oneshot::Sender<()>>;

struct Started {
    presence: Presence,
    ending: Ending,
}

pub(crate) fn register(config: &Config, presence: Presence, ending: Ending) {
    // A part ends with its host, and not with its last handle.
    if config.part.is_none() {
        started().push(Started { presence, ending });
    }
}

/// Waits until all dropped nodes have ended.
pub(crate) async fn wait_for_dropped_nodes(runtime: &AnyRuntime) {
    // A simulation must not depend on the other nodes of its process.
    if runtime.is_simulated() {
        return;
    }

    let endings: Vec<Ending> = {
        let mut started = started();
        started.retain(|node| node.ending.clone().now_or_never().is_none());
        let dropped = started.iter().filter(|node| node.presence.strong_count() == 0);
        dropped.map(|node| node.ending.clone()).collect()
    };
    if runtime.within(PATIENCE, join_all(endings.clone())).await.is_none() {
        // The runtime of such a node is not running. Later starts must not wait for it again.
        started().retain(|node| !endings.iter().any(|ending| ending.ptr_eq(&node.ending)));
    }
}

fn started() -> MutexGuard<'static, Vec<Started>> {
    static STARTED: Mutex<Vec<Started>> = Mutex::new(Vec::new());
    STARTED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A node closes its log within a few syncs.
const PATIENCE: Duration = Duration::from_secs(5);
