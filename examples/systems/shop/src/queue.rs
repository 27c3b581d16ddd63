//! The queue that carries orders from the applications to the workers.

use std::sync::Arc;
use std::time::Duration;

use quorate::NodeId;
use quorate::coordination::{QueueError, WorkQueue};
use quorate_systems::Failure;
use quorate_transport::TraceContext;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::Instrument as _;

use crate::monitor::{Figure, Observed, Report, Role, member_status};
use crate::plan::Tier;
use crate::process::Settings;
use crate::telemetry::{self, Kind};

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Job {
    pub(crate) order: u64,
    /// A queue has no headers, so the trace is a field.
    pub(crate) traceparent: Option<String>,
}

struct Member {
    id: NodeId,
    queue: WorkQueue<Job>,
}

pub(crate) async fn run(settings: &Settings) -> Result<(), Failure> {
    let queue = WorkQueue::start(settings.node_config()).await?;
    settings.monitor(Arc::new(Member { id: settings.name.member_id(), queue: queue.clone() }))?;
    Ok(queue.node().ok_or("a member has a node")?.stopped().await?)
}

pub(crate) fn connect(settings: &Settings) -> Result<WorkQueue<Job>, Failure> {
    Ok(WorkQueue::remote(settings.client_config(Tier::Queue))?)
}

/// Sends an order to the workers, unless it was sent in the last five minutes.
pub(crate) async fn send(
    queue: &WorkQueue<Job>,
    order: u64,
    trace: Option<TraceContext>,
) -> Result<(), QueueError> {
    let span = telemetry::span(trace.as_ref(), "send order", Kind::Producer);
    let traceparent = telemetry::context_of(&span).as_ref().map(telemetry::traceparent);
    let job = Job { order, traceparent };
    queue.send_once(&order.to_string(), job).instrument(span).await.map(drop)
}

impl Observed for Member {
    async fn report(&self) -> Report {
        let leader = self.queue.node().and_then(|node| node.summary().leader);
        let status = member_status(self.id, leader);
        let mut figures = Vec::new();
        // Only the leader reports the jobs, so that a sum over the tier counts each one once.
        if status.role == Some(Role::Leader)
            && let Ok(Ok(stats)) = timeout(STATS_WITHIN, self.queue.stats()).await
        {
            figures = vec![
                Figure::gauge("jobs_ready", "Jobs that wait for a worker", stats.ready),
                Figure::gauge("jobs_in_flight", "Jobs that workers have", stats.in_flight),
                Figure::gauge("jobs_dead", "Jobs that have used all attempts", stats.dead),
            ];
        }
        Report { status, figures, meter: None }
    }

    async fn node_metrics(&self) -> Option<String> {
        self.queue.node()?.metrics().await.ok()
    }
}

/// A leader that is cut off never answers.
const STATS_WITHIN: Duration = Duration::from_millis(300);

#[cfg(test)]
mod tests {
    use quorate::internal::{decode_value, encode_value};

    use super::*;

    #[test]
    fn a_job_keeps_its_bytes() {
        let stored = b"\x82\xa5order\x07\xabtraceparent\xa1t";
        assert_eq!(encode_value(&decode_value::<Job>(stored).unwrap()).unwrap(), stored[..]);
    }
}
