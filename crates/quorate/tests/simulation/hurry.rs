//! The links on which nodes with short timeouts can work.

use quorate_sim::{Delay, Plan, Ratio};

/// Limits the faults of messages, which stay when all others end. A vote must arrive before the
/// next election, and an answer before its request ends.
pub(super) fn hurry(plan: &mut Plan) {
    plan.knobs.loss = plan.knobs.loss.min(Ratio::percent(3));
    let limit = |nanos: &mut u64, max_ms: u64| *nanos = (*nanos).min(max_ms * 1_000_000);
    match &mut plan.knobs.delay {
        Delay::Bimodal { slow_nanos, .. } => limit(slow_nanos, 100),
        Delay::Exponential { min_nanos, mean_nanos } => {
            limit(min_nanos, 5);
            limit(mean_nanos, 20);
        }
        Delay::Pareto { min_nanos } => limit(min_nanos, 5),
        _ => {}
    }
}
