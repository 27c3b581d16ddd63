//! How many healthy members are evicted while some members are overloaded.

use std::fmt::Write as _;
use std::time::Duration;

use quorate_core::Output;
use quorate_membership::Swim;

use super::foca::Foca;
use super::lan::{self, Lan};
use super::{Library, SEED, row};
use crate::report::{Results, Row};

pub fn run() -> Results {
    let mut results = Results::default();
    results.text.push_str(
        "\n| stall, ms | stalling members | evictions: ours | ours without Lifeguard | foca |\n\
         |---:|---:|---:|---:|---:|\n",
    );
    for millis in [8192, 16_384, 32_768] {
        for count in [1, 4, 16] {
            let ours = evictions(Swim::cluster(MEMBERS), count, millis);
            let plain = evictions(without_lifeguard(), count, millis);
            let theirs = evictions(Foca::cluster(MEMBERS), count, millis);
            _ = writeln!(results.text, "| {millis} | {count} | {ours} | {plain} | {theirs} |");
            if millis == 8192 && count == 4 {
                let values = [ours + 1, theirs + 1].map(f64::from);
                let row = row("**healthy members evicted, 4 of 128 stall**", "count", 100.0, values);
                results.rows.push(Row { note: "both counts + 1".into(), ..row });
            }
        }
    }
    results
}

fn without_lifeguard() -> Lan<Swim> {
    let mut lan = Lan::new(SEED);
    lan.start_all(MEMBERS, |node, now| {
        let mut config = lan::config(node);
        config.max_suspicion_mult = 1;
        config.max_health = 0;
        lan::joining(config, now)
    });
    lan
}

/// Counts how often a healthy member reports another one as down, while the nodes 1 to `count` hold
/// their messages for `millis` again and again.
fn evictions<L: Library>(mut lan: Lan<L>, count: u64, millis: u64) -> u32 {
    lan.run(Duration::from_secs(30));
    let stalling = 1..=count;
    let end = lan.now + Duration::from_secs(240);
    let mut evictions = 0;
    while lan.now < end {
        stalling.clone().for_each(|node| lan.stall(node, Duration::from_millis(millis)));
        let time = Duration::from_millis(millis + 64).min(end.saturating_duration_since(lan.now));
        lan.watch(time, |_, node, output| {
            if let Output::Deliver(delivery) = output
                && let Some(down) = L::down(delivery)
            {
                evictions += u32::from(!stalling.contains(&node) && !stalling.contains(&down));
            }
        });
    }
    evictions
}

const MEMBERS: u64 = 128;
