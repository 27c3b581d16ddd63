//! The rows that the README shows.

use super::summary::{Choice, Summary, in_memory, on_disk};

/// Returns the names of the benchmarks that measure the rows.
pub(super) fn parts() -> Vec<&'static str> {
    let mut parts: Vec<_> = HEADLINES.iter().map(|it| it.part).collect();
    parts.dedup();
    parts
}

pub(super) fn summary(recorded: &str) -> Summary<'_> {
    Summary::select(recorded, HEADLINES.iter().map(|it| it.choice))
}

/// Returns the README with the recorded figures in its table.
pub(super) fn readme(old: &str, recorded: &str) -> Result<String, String> {
    let missing = || format!("README.md needs a table that begins with `{TABLE_START}`");
    let (before, rest) = old.split_once(TABLE_START).ok_or_else(missing)?;
    let after = rest.split_once("\n\n").map_or("", |(_table, after)| after);
    Ok(format!("{before}{}\n{after}", summary(recorded).ratios()))
}

/// Fails for each row whose best round is below its floor. Noise can explain single bad rounds.
pub(super) fn check_floors(recorded: &str) -> Result<(), String> {
    let misses: Vec<_> = HEADLINES.iter().filter_map(|it| it.check(recorded).err()).collect();
    if misses.is_empty() { Ok(()) } else { Err(misses.join("\n")) }
}

struct Headline {
    part: &'static str,
    choice: Choice,
}

impl Headline {
    fn check(&self, recorded: &str) -> Result<(), String> {
        let label = self.choice.label;
        let missing = |what| format!("{label}: `{}` has recorded no {what}", self.part);
        let row = self.choice.find(recorded).ok_or_else(|| missing("ratio"))?.row;
        let best = row.spread().ok_or_else(|| missing("spread"))?.highest;
        let floor = row.floor().ok_or_else(|| missing("floor"))?;

        if best < floor {
            return Err(format!("{label}: the best round has {best}, below the floor of {floor}"));
        }
        Ok(())
    }
}

/// Rows of the same part are adjacent, because `parts` uses `dedup`.
const HEADLINES: &[Headline] = &[
    Headline {
        part: "node-writes",
        choice: on_disk("`kv`, 3 nodes: write 256 B, 64 clients", "64 clients write", "etcd"),
    },
    Headline {
        part: "node-writes",
        choice: on_disk("`kv`, 3 nodes: write 256 B, 1 client", "1 client writes", "etcd"),
    },
    Headline {
        part: "etcd-puts",
        choice: on_disk("mini-etcd: put 256 B, 64 streams", "put 256 B, 64 streams", "etcd"),
    },
    Headline {
        part: "consensus-memory",
        choice: in_memory("Raft in memory: 128 B, 64 at a time", "commit 128 B, depth 64", "raft"),
    },
    Headline {
        part: "consensus-durable",
        choice: on_disk(
            "Raft, durable: 128 B, 64 at a time",
            "durable commit 128 B, depth 64",
            "raft",
        ),
    },
    Headline {
        part: "wal-single",
        choice: on_disk("Log: durable 128 B, 1 writer", "durable 128 B, 1 writer", "raft-engine"),
    },
    Headline {
        part: "clocks-hybrid",
        choice: in_memory("Hybrid clock: 1 thread", "now, 1 thread", "uhlc"),
    },
    Headline {
        part: "crdt-single",
        choice: in_memory("PN-counter: add", "counter add, 100 replicas", "crdt-kit"),
    },
    Headline {
        part: "partitioning-ring",
        choice: in_memory(
            "Hash ring: 100,000 keys, same hash",
            "Ring, 100,000 keys, same hash",
            "hashring",
        ),
    },
];

const TABLE_START: &str = "| operation | compared with | ratio |";

#[cfg(test)]
mod tests {
    use super::*;

    fn clock(note: &str) -> String {
        format!("| clocks | now, 1 thread | uhlc 1 | ns | 10 | 5 | 0.50 | - | {note} |")
    }

    #[test]
    fn each_headline_is_recorded_and_has_a_part_of_its_family() {
        let recorded = include_str!("../../../benches/peers/recorded.txt");
        let program = include_str!("../../../benches/peers/src/main.rs");
        for Headline { part, choice } in HEADLINES {
            let family = choice.find(recorded).expect(choice.label).row.family;
            assert!(part.starts_with(family), "{part}");
            assert!(program.contains(&format!("({part:?}, ")), "{part}");
        }
    }

    #[test]
    fn a_row_fails_unless_a_round_reaches_its_floor() {
        for (note, expected) in [
            ("rounds: 0.40 to 0.90 (floor 0.9 missed)", None),
            (
                "rounds: 0.40 to 0.89; a remark (floor 0.9 missed)",
                Some("the best round has 0.89, below the floor of 0.9"),
            ),
            ("rounds: 0.40 to 0.90", Some("`clocks-hybrid` has recorded no floor")),
            ("(floor 0.9 missed)", Some("`clocks-hybrid` has recorded no spread")),
        ] {
            let misses = check_floors(&clock(note)).expect_err("the other rows are missing");
            let found = misses.lines().find_map(|it| it.strip_prefix("Hybrid clock: 1 thread: "));
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn the_table_and_the_chart_show_the_spread() {
        let recorded = clock("rounds: 0.10 to 10.00");
        let old = format!("before\n\n{TABLE_START}\n|---|\n| stale |\n\nafter\n");
        let new = readme(&old, &recorded).unwrap();
        assert!(new.starts_with("before\n\n| operation |") && !new.contains("stale"), "{new}");
        assert!(new.ends_with("| uhlc 1 | 0.50 | 0.10 to 10.0 | no | no |\n\nafter\n"), "{new}");
        assert!(summary(&recorded).chart().contains("M495 48m0 -4v8m0 -4H785"));
        assert!(readme("no table", &recorded).is_err());
    }
}
