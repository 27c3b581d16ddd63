//! Tells the operator when a node cannot serve.

use std::time::Duration;

use quorate::NodeId;
use tokio::time::{Instant, sleep};
use tracing::warn;

/// Calls `check` once a second, and logs a line when the node loses or regains its readiness, or
/// when the reason changes. Never ends.
pub async fn report_readiness<F>(node: NodeId, check: impl Fn() -> F)
where
    F: Future<Output = Result<(), String>>,
{
    let mut ready_at = Instant::now();
    // A node may alternate between two reasons, so each is printed once.
    let mut printed = Vec::new();
    loop {
        sleep(POLL_INTERVAL).await;
        match check().await {
            Ok(()) => {
                if !std::mem::take(&mut printed).is_empty() {
                    // The line ends an outage, so it has the level of the line that began it.
                    warn!("{node}: ready");
                }
                ready_at = Instant::now();
            }
            Err(reason) => {
                let is_new = !printed.contains(&reason) && printed.len() < REASONS_MAX;
                if is_new && ready_at.elapsed() >= QUIET_PERIOD {
                    warn!("{node}: not ready: {reason}");
                    printed.push(reason);
                }
            }
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A start or an election takes less, and needs no line.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// The lines for one outage.
const REASONS_MAX: usize = 4;
