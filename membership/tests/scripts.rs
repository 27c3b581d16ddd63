//! Runs the scripts in `tests/scripts/swim`. Times are in milliseconds.
//!
//! ```text
//! cluster 4 [plain]   n0 to n3 join without output; `plain` turns Lifeguard off
//! start 2 7           n2 starts in generation 7, and joins through n0
//! twin 2 7            the same for a second process with the id of n2, which is printed as n9
//! kill 2, leave 2     n2 crashes or leaves
//! stall 2 3000        the messages from and to n2 wait
//! cut 2 3, heal       n2 and n3 are cut off from the others, or connected again
//! run 5000 [word ..]  prints the changes and events, or all outputs with one of the words
//! lists               prints the members that each node knows
//! ```
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-membership scripts` writes the present output.

use std::fmt::Write as _;
use std::time::Duration;

use quorate_core::{NodeId, Output};
use quorate_membership::Swim;

use crate::conformance::Outcome;
use crate::lan::{self, Lan};
use crate::story::check_folder;

#[test]
fn scripts_have_the_expected_output() {
    check_folder("swim", step);
}

fn step(lan: &mut Option<Lan<Swim>>, verb: &str, words: &[&str]) -> Outcome<String> {
    let lan = lan.get_or_insert_with(|| Lan::new(1));
    let numbers: Vec<u64> = words.iter().map_while(|word| word.parse().ok()).collect();
    let words = &words[numbers.len()..];
    let core = |site, node, generation, now| {
        let mut config = lan::config(site);
        config.node = NodeId(node);
        config.generation = generation;
        if words == ["plain"] {
            config.max_suspicion_mult = 1;
            config.max_health = 0;
        }
        lan::joining(config, now)
    };
    let now = lan.now;
    let mut text = String::new();
    match (verb, &numbers[..]) {
        ("cluster", &[count]) => {
            lan.start_all(count, |node, now| core(node, node, 5, now));
            lan.run(Duration::from_millis(10_000 - count));
        }
        ("start", &[node, generation]) => lan.start(node, core(node, node, generation, now)),
        ("twin", &[node, generation]) => {
            lan.twin = Some((9, node));
            lan.start(9, core(9, node, generation, now));
        }
        ("kill", &[node]) => lan.kill(node),
        ("leave", &[node]) => lan.command(node).leave(now),
        ("stall", &[node, millis]) => lan.stall(node, Duration::from_millis(millis)),
        ("cut", [_, ..]) | ("heal", []) => lan.side = numbers.into_iter().collect(),
        ("run", &[millis]) => lan.watch(Duration::from_millis(millis), |now, node, output| {
            let line = format!("n{node}: {output}");
            let is_usual = words.is_empty() && !matches!(output, Output::Send { .. });
            if is_usual || words.iter().any(|word| line.contains(word)) {
                _ = writeln!(text, "{line:<60} at {}", now.as_nanos() / 1_000_000);
            }
        }),
        ("lists", []) => lan.cores().for_each(|(node, core)| {
            let ids: Vec<_> = core.members().map(|member| member.node.to_string()).collect();
            _ = writeln!(text, "n{node}: {}", ids.join(" "));
        }),
        _ => return Err(format!("unknown command or wrong arguments: {verb}").into()),
    }
    Ok(text)
}
