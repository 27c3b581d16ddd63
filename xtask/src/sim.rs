//! Runs the simulations with new seeds.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::metadata::Metadata;
use crate::programs::{self, Program};
use crate::shell;
use crate::tree::Tree;

/// Which seeds to run, and what to do after a failure.
#[derive(Clone, Copy, Debug)]
pub struct Hunt {
    /// The number of seeds.
    pub seeds: u64,
    /// The first seed. `None` for a number from the system clock.
    pub start: Option<u64>,
    /// Continues with further seeds for this many minutes.
    pub minutes: Option<u64>,
    /// Whether to continue after a failure, and to report one failure of each kind.
    pub collects: bool,
}

/// Runs the simulations of one family or of all.
///
/// # Errors
///
/// If a run breaks a law. The error has the commands that repeat it.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
pub fn run(root: &Path, family: Option<&str>, hunt: Hunt) -> Result<(), String> {
    let tree = Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
    let chosen: Vec<_> = FAMILIES
        .iter()
        .filter(|it| family.map_or(it.exists(&tree), |name| it.name == name))
        .collect();
    for family in &chosen {
        if !family.exists(&tree) {
            return Err(format!("{}: {}.rs does not exist", family.name, family.test()));
        }
        if !family.takes_seeds(&tree) {
            return Err(format!("{}: {}.rs does not read SEEDS", family.name, family.test()));
        }
    }
    let programs = build(root, &chosen)?;

    let started = Instant::now();
    let time = Duration::from_secs(60 * hunt.minutes.unwrap_or_default());
    let first = hunt.start.unwrap_or_else(fresh);
    let mut start = first;
    loop {
        let end = start.checked_add(hunt.seeds).ok_or("the last seed is beyond 64 bits")?;
        println!("seeds {start}..{end}");
        let failures = check_all(&chosen, |family| {
            let program = programs.iter().find(|it| it.folder() == root.join(family.dir));
            let program = program.ok_or(format!("{}: cargo has built no tests", family.name))?;
            family.check(program, start..end, hunt.collects)
        });
        if !failures.is_empty() {
            let folder = Metadata::read(root)?.target_directory.join("sim");
            let place = folder.display();
            return Err(format!("{}\nplans and pictures: {place}", failures.join("\n")));
        }
        start = end;
        if time <= started.elapsed() {
            break;
        }
    }
    println!("sim: {} seeds of {} families hold", start - first, chosen.len());
    Ok(())
}

/// Returns the names of the families.
pub fn names() -> impl Iterator<Item = &'static str> {
    // The simulations of a family may be in several crates.
    FAMILIES.chunk_by(|one, next| one.name == next.name).map(|parts| parts[0].name)
}

/// Builds the tests of all `families` at once. One by one, each would build the libraries again
/// with its own features.
fn build(root: &Path, families: &[&Family]) -> Result<Vec<Program>, String> {
    println!("building the simulations");
    let mut command = shell::cargo(root);
    command.args(["test", "--release", "--all-features", "--test", "main", "--no-run"]);
    for package in BTreeSet::from_iter(families.iter().map(|it| it.package)) {
        command.args(["-p", package]);
    }
    programs::build(&mut command)
}

/// Checks one family on each processor, since most end with one long test. Returns the failures.
fn check_all(
    families: &[&Family],
    check: impl Fn(&Family) -> Result<(), String> + Sync,
) -> Vec<String> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut failures = Vec::new();
        while let Some(family) = families.get(next.fetch_add(1, Ordering::Relaxed)) {
            failures.extend(check(family).err());
        }
        failures
    };

    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|it| it.join().expect("a check does not panic")).collect()
    })
}

/// Returns milliseconds since 1970, so that runs at different times have different seeds.
#[expect(clippy::disallowed_methods, reason = "seeds of a run by hand ought to differ")]
fn fresh() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or_default()
}

/// A simulated crate, and its tests.
#[derive(Clone, Copy, Debug)]
struct Family {
    name: &'static str,
    package: &'static str,
    dir: &'static str,
    /// The beginning of the names of the tests that run seeds. Empty for all other tests.
    filter: &'static str,
    /// The number of seeds in a full test, which takes about a minute.
    seeds: u64,
}

/// Returns the simulation tests of the package in `dir`, and the number of seeds with which a full
/// test runs them.
pub(crate) fn full_tests(dir: &str) -> impl Iterator<Item = (String, u64)> {
    let families = FAMILIES.iter().filter(move |family| family.dir == dir);
    families.map(|family| (format!("simulation::{}", family.filter), family.seeds))
}

impl Family {
    /// Returns the path of the test module, without its extension.
    fn test(&self) -> String {
        format!("{}/tests/simulation", self.dir)
    }

    fn exists(&self, tree: &Tree) -> bool {
        tree.has(&format!("{}.rs", self.test()))
    }

    /// Returns whether the test reads `SEEDS`. Otherwise it would repeat its own seeds, and find
    /// nothing new.
    fn takes_seeds(&self, tree: &Tree) -> bool {
        let main = format!("{}.rs", self.test());
        let mut files = tree
            .below(self.dir)
            .filter(|(path, _)| *path == main || path.starts_with(&format!("{}/", self.test())));
        files.any(|(_, text)| text.contains("check_seeds") || text.contains(".run();"))
    }

    #[expect(clippy::disallowed_methods, reason = "a person waits for this")]
    fn check(&self, program: &Program, seeds: Range<u64>, collects: bool) -> Result<(), String> {
        let mut command = self.command(program);
        command.env_remove("SEED").env_remove("PLAN").env("SEEDS", format!("{seeds:?}"));
        if collects {
            command.env("COLLECT", "1");
        }

        println!("--- {}", self.name);
        let began = Instant::now();
        let ended = command.output().map_err(|error| format!("{}: {error}", self.name))?;
        let output = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        println!("{output}--- {}: {:.1} s", self.name, began.elapsed().as_secs_f64());

        if ended.status.success() {
            let is_empty = shell::tests_run(&output) == 0;
            let what = format!("{}: no test is called {}", self.name, self.filter);
            return if is_empty { Err(what) } else { Ok(()) };
        }
        let lines = pasted(&output);
        if lines.is_empty() {
            return Err(format!("{}: the simulation failed without naming a seed", self.name));
        }
        Err(format!("{}: a law is broken\n  {}", self.name, lines.join("\n  ")))
    }

    fn command(&self, program: &Program) -> Command {
        let mut command = program.command();
        // For the command that repeats a failure.
        command.env("CARGO_PKG_NAME", self.package);
        command.arg(format!("simulation::{}", self.filter));
        // A family without a filter would repeat the others of its crate.
        for other in FAMILIES.iter().filter(|it| it.dir == self.dir && it.filter != self.filter) {
            if other.filter.starts_with(self.filter) {
                command.arg("--skip").arg(format!("simulation::{}", other.filter));
            }
        }
        // These simulations count the lost appends of each kind.
        if self.name == "primary" {
            command.arg("--show-output");
        }
        command
    }
}

/// Returns the commands in the output of tests that each repeat one failure.
fn pasted(output: &str) -> Vec<&str> {
    let is_one = |line: &&str| {
        (line.starts_with("PLAN=") || line.starts_with("SEED=")) && line.contains(" cargo test ")
    };
    output.lines().filter(is_one).collect()
}

const FAMILIES: &[Family] = &[
    Family {
        name: "raft",
        package: "quorate-consensus",
        dir: "consensus",
        filter: "raft_keeps_its_laws",
        seeds: 100,
    },
    Family { name: "wal", package: "quorate-wal", dir: "wal", filter: "", seeds: 300 },
    Family {
        name: "clocks",
        package: "quorate-clocks",
        dir: "clocks",
        filter: "clocks_",
        seeds: 200,
    },
    Family {
        name: "coordination",
        package: "quorate",
        dir: "crates/quorate",
        filter: "coordination::",
        seeds: 40,
    },
    Family { name: "crdt", package: "quorate-crdt", dir: "crdt", filter: "", seeds: 50 },
    Family {
        name: "membership",
        package: "quorate-membership",
        dir: "membership",
        filter: "",
        seeds: 200,
    },
    Family {
        name: "partitioning",
        package: "quorate-partitioning",
        dir: "partitioning",
        filter: "",
        seeds: 200,
    },
    Family {
        name: "primary",
        package: "quorate-replication",
        dir: "crates/replication",
        filter: "primary::",
        seeds: 100,
    },
    Family {
        name: "leaderless",
        package: "quorate-replication",
        dir: "crates/replication",
        filter: "leaderless::",
        seeds: 100,
    },
    Family {
        name: "object-store",
        package: "quorate-object-store",
        dir: "crates/object-store",
        filter: "",
        seeds: 200,
    },
    Family { name: "pool", package: "quorate-pool", dir: "crates/pool", filter: "", seeds: 200 },
    Family {
        name: "resilience",
        package: "quorate-resilience",
        dir: "resilience",
        filter: "",
        seeds: 20,
    },
    Family {
        name: "transactions",
        package: "quorate-transactions",
        dir: "transactions",
        filter: "",
        seeds: 200,
    },
    Family {
        name: "transport",
        package: "quorate-transport",
        dir: "crates/transport",
        filter: "",
        seeds: 200,
    },
    Family {
        name: "sim",
        package: "quorate-sim",
        dir: "crates/sim",
        filter: "a_correct",
        seeds: 200,
    },
    Family {
        name: "testing",
        package: "quorate-testing",
        dir: "crates/testing",
        filter: "",
        seeds: 50,
    },
    Family { name: "node", package: "quorate", dir: "crates/quorate", filter: "", seeds: 10 },
    Family { name: "node", package: "quorate-redb", dir: "crates/redb", filter: "", seeds: 10 },
    Family {
        name: "host",
        package: "quorate",
        dir: "crates/quorate",
        filter: "hosts::",
        seeds: 32,
    },
    Family {
        name: "shards",
        package: "quorate-shards",
        dir: "crates/shards",
        filter: "",
        seeds: 24,
    },
    Family {
        name: "kv",
        package: "quorate-raft-store",
        dir: "crates/raft-store",
        filter: "kv_nodes",
        seeds: 10,
    },
    Family {
        name: "groups",
        package: "quorate-raft-store",
        dir: "crates/raft-store",
        filter: "groups::",
        seeds: 8,
    },
    Family {
        name: "paxos",
        package: "quorate-consensus",
        dir: "consensus",
        filter: "paxos_keeps_its_laws",
        seeds: 200,
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_repeat_a_failure_are_found() {
        let first = "SEED=17 cargo test -p quorate-wal --test simulation no_crash -- --nocapture";
        let second = "PLAN=target/sim/raft-4.json cargo test -p quorate-consensus --test s raft";
        let output = format!("thread panicked:\nseed 17, at 3.2s\n{first}\nplan\n{second}\nnote\n");
        assert_eq!(pasted(&output), [first, second]);
        assert!(pasted("test a ... FAILED\nSEED=x --test simulation a\n").is_empty());
    }

    /// A full test whose filter matches no test would pass.
    #[test]
    fn every_filter_matches_a_test() {
        let root =
            Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder is in the workspace");
        let tree = Tree::read(root).expect("the sources are readable");
        for family in FAMILIES {
            let text = tree.text(&format!("{}.rs", family.test()));
            let start = match family.filter.strip_suffix("::") {
                Some(module) => format!("mod {module};"),
                None => format!("fn {}", family.filter),
            };
            // Only the empty filter also matches the tests of submodules.
            let folder = family.test();
            let below = tree.below(&folder).filter(|_| family.filter.is_empty());
            let mut texts = below.map(|(_, text)| text).chain(text);
            assert!(texts.any(|text| text.contains(&start)), "{}", family.name);
        }
    }

    #[test]
    fn a_test_must_read_its_seeds() {
        let family = FAMILIES[1];
        let tree = |text| Tree::of(&[("wal/tests/simulation.rs", text)]);
        assert!(family.takes_seeds(&tree("check_seeds(..)")));
        assert!(family.takes_seeds(&tree("suite(\"a\").run();")));
        assert!(!family.takes_seeds(&tree("const SEEDS: u64 = 5;")));
        assert!(family.exists(&tree("")) && !FAMILIES[0].exists(&tree("")));
    }

    #[test]
    fn new_seeds_come_from_the_present_time() {
        assert!(1_700_000_000_000 < fresh());
    }
}
