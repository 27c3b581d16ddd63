//! The configuration service: flags, routes and the election of the scheduler.

use std::sync::Arc;
use std::time::Duration;

use quorate::NodeId;
use quorate::coordination::{Client, ConsistentCore, Revision};
use quorate_systems::Failure;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::monitor::{Figure, Observed, Report, member_status};
use crate::process::Settings;

struct Member {
    id: NodeId,
    core: ConsistentCore,
}

pub(crate) async fn run(settings: &Settings) -> Result<(), Failure> {
    let core = ConsistentCore::start(settings.node_config()).await?;
    settings.monitor(Arc::new(Member { id: settings.name.member_id(), core: core.clone() }))?;
    Ok(core.node().stopped().await?)
}

/// Passes each value of `key` to `apply`, once. Never ends.
///
/// While the service is down, or after an invalid value, the caller keeps its last value.
pub(crate) async fn follow<T: DeserializeOwned>(
    client: Client,
    key: &str,
    apply: impl Fn(T) -> Result<(), Failure>,
) {
    let mut applied = Revision::default();
    loop {
        let mut watch = client.watch(key);
        while let Ok(changes) = watch.next().await {
            let Some(change) = changes.changes.last() else { continue };
            // A new watch begins with the present value, which may be the known one.
            let Some(entry) = change.now.as_ref().filter(|_| change.revision != applied) else {
                continue;
            };
            applied = change.revision;
            match serde_json::from_slice(&entry.value).map_err(Failure::from).and_then(&apply) {
                Ok(()) => tracing::info!(key, revision = applied.0, "a setting has changed"),
                Err(error) => tracing::warn!(key, %error, "an invalid setting is ignored"),
            }
        }
        sleep(WATCH_PAUSE).await;
    }
}

impl Observed for Member {
    async fn report(&self) -> Report {
        let summary = self.core.node().summary();
        let figures = vec![Figure::gauge("term", "The term of the last leader", summary.term.0)];
        Report { status: member_status(self.id, summary.leader), figures, meter: None }
    }

    async fn node_metrics(&self) -> Option<String> {
        self.core.node().metrics().await.ok()
    }
}

/// `true` or `false`.
pub(crate) const RECOMMENDATIONS_FLAG: &str = "flags/recommendations";
/// The routes of the balancer.
pub(crate) const SHOP_ROUTES: &str = "routes/shop";
/// The routes of the sidecars, for calls to the recommender.
pub(crate) const RECOMMENDER_ROUTES: &str = "routes/recommender";
pub(crate) const SCHEDULER_ELECTION: &str = "scheduler";
const WATCH_PAUSE: Duration = Duration::from_millis(500);
