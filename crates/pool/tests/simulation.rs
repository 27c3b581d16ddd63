//! Concurrent calls while servers crash, links fail, and the list of members is wrong.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use quorate_core::SplitMix64;
use quorate_pool::{Call, Certainty as _, Config, NodeId};
use quorate_sim::{Delay, Knobs, Ratio, check_seeds};

use crate::site::{CALLER, SECOND, Site};

#[test]
fn calls_keep_their_laws() {
    let name = "simulation::calls_keep_their_laws";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..30, |seed| {
        run(seed).map(|seen| format!("{seen:?}"))
    });
}

/// The laws say nothing about outcomes that never occur.
#[test]
fn the_simulation_reaches_each_outcome() {
    let seen: BTreeSet<_> = (0..10).flat_map(|seed| run(seed).unwrap()).collect();
    assert_eq!(seen, ["answered", "definite", "repeated", "unknown"].into());
}

/// Returns the kinds of outcomes.
fn run(seed: u64) -> Result<BTreeSet<&'static str>, String> {
    let mut random = SplitMix64::new(seed);
    let mut knobs = Knobs::calm();
    knobs.delay = Delay::uniform(Duration::ZERO..Duration::from_millis(1 + random.below(80)));
    knobs.loss = Ratio::per_million(2000);
    let mut config = Config::default();
    config.timeout = 2 * SECOND;
    let site = &Site::new(seed, &knobs, config);
    let calls = (0..200_u32).map(|number| async move {
        site.sleep(number * SECOND / 50).await;
        let mut call = Call::new(number.to_string());
        if number % 2 == 0 {
            call = call.idempotent();
        }
        if number % 3 > 0 {
            call = call.key(number.to_string());
        }
        let deadline = site.time.now() + 2 * SECOND;
        let outcome = site.pool.call(call).await;
        assert!(site.time.now() <= deadline, "call {number} outlasts its deadline");
        outcome
    });
    let (outcomes, ()) = site.time.run(join(join_all(calls), disturb(site, &mut random)));

    // Requests that are still in transit get the time to run.
    site.network.calm();
    site.time.run(site.sleep(30 * SECOND));
    let mut seen = BTreeSet::new();
    for (number, outcome) in outcomes.iter().enumerate() {
        seen.insert(match (outcome, site.runs_of(&number.to_string())) {
            (Err(error), 0) if error.is_definite() => "definite",
            (Err(error), _) if error.is_definite() => return Err(format!("{number} ran: {error}")),
            (_, 2..) if number % 2 == 1 => return Err(format!("{number} ran twice")),
            (_, 2..) => "repeated",
            (Ok(_), _) => "answered",
            (Err(_), _) => "unknown",
        });
    }
    site.restart(1);
    site.call(Call::new("last").idempotent()).map_err(|error| format!("no recovery: {error}"))?;
    Ok(seen)
}

async fn disturb(site: &Site, random: &mut SplitMix64) {
    for _ in 0..30 {
        site.sleep(Duration::from_millis(random.below(300))).await;
        let node = u8::try_from(1 + random.below(3)).expect("it is small");
        let id = NodeId(node.into());
        match random.below(9) {
            0 => site.kill(node),
            1 => site.evict(node),
            2 => site.network.cut(id, CALLER),
            3 => site.network.reset(id, CALLER),
            4 => site.network.clog(CALLER, id, 3 * SECOND),
            5 => site.network.heal(),
            _ => site.restart(node),
        }
    }
}
