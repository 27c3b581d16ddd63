//! Processes that compete on one store, under all faults of the simulator.

mod candidates;
mod world;
mod writers;

use std::marker::PhantomData;
use std::time::Duration;

use quorate_harness::campaign;
use quorate_sim::{Law, Suite};

use self::world::{Process, Processes, has_recent_progress};

#[test]
fn leaders_never_overlap_and_their_tokens_rise() {
    suite("leaders_never_overlap_and_their_tokens_rise", candidates::OneLeader::default())
        .must_see(["crash", "release", "expiry", "loss"])
        .run();
}

#[test]
fn no_acknowledged_append_is_lost_or_doubled() {
    suite("no_acknowledged_append_is_lost_or_doubled", writers::OneHistory::default())
        .must_see(["crash", "fenced", "unknown", "truncated", "collected", "end"])
        .run();
}

fn suite<P: Process>(
    name: &'static str,
    law: impl Law<Processes<P>> + Clone + Send + Sync,
) -> Suite<Processes<P>> {
    Suite::new(name, Processes(PhantomData))
        .nodes(3..=6)
        .clients(0)
        .spare(|_| 0)
        .adjust(|plan| {
            plan.max_down = plan.nodes;
            // Two clocks differ by up to 9 %, which is close to the stated limit.
            plan.knobs.max_drift_ppm *= 90;
        })
        .time(Duration::from_secs(15))
        .law(law)
        .converges(Duration::from_secs(60), has_recent_progress)
        .seeds(campaign::seeds(400))
}
