//! Lets a start wait for a dropped host of this process.
//!
//! `Drop` cannot wait until a host has closed its port and its directory. Without this list, a
//! start right after the drop would find both in use.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::mpsc::UnboundedSender;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_transport::any_runtime::AnyRuntime;

use super::{Config, Ended, Host};

struct StartedHost {
    data: PathBuf,
    address: Option<String>,
    /// Has no strong references once every clone of the `Host` is dropped.
    alive: Weak<UnboundedSender<()>>,
    ended: Ended,
}

pub(super) fn register(host: &Host) {
    let context = &host.shared.context;
    // A simulation must not depend on the other hosts of its process.
    if context.runtime.is_simulated() {
        return;
    }
    STARTED.lock().push(StartedHost {
        data: context.config.data.clone(),
        address: context.config.listen_address().map(str::to_owned),
        alive: Arc::downgrade(&host.alive),
        ended: host.ended.clone(),
    });
}

/// Waits for the dropped hosts that still have the port or the directory of `config`.
pub(super) async fn wait_for_dropped_hosts(config: &Config, runtime: &AnyRuntime) {
    if runtime.is_simulated() {
        return;
    }

    let is_in_the_way = |host: &&StartedHost| {
        let has_port = host.address.as_deref() == config.listen_address();
        host.alive.strong_count() == 0 && (has_port || host.data == config.data)
    };
    let dropped: Vec<Ended> = {
        let mut started = STARTED.lock();
        started.retain(|host| host.ended.clone().now_or_never().is_none());
        started.iter().filter(is_in_the_way).map(|host| host.ended.clone()).collect()
    };
    runtime.within(DROP_WITHIN, join_all(dropped)).await;
}

/// The hosts of this process that may still be running.
static STARTED: Mutex<Vec<StartedHost>> = Mutex::new(Vec::new());

/// How long to wait for dropped hosts: enough for a leadership transfer and a few syncs.
const DROP_WITHIN: Duration = Duration::from_secs(10);
