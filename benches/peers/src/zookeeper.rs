//! Compares three servers of `mini-zookeeper` with three of ZooKeeper. Both run in turns, and get
//! the same requests from this process. `zookeeper/method.md` describes the rows.
//!
//! | variable | meaning |
//! |---|---|
//! | `ZOOKEEPER_CLASSPATH` | the classes of ZooKeeper; default: those of Debian's package |
//! | `MINI_ZOOKEEPER_BIN` | the program of `mini-zookeeper`; default: built from `systems` |
//! | `PEERS_ROWS` | runs only the loads with this text in their name |
//! | `PEERS_SIDE` | runs only one side: `ours` or `theirs` |
//!
//! A run with `PEERS_ROWS` or `PEERS_SIDE` is not recorded.

mod client;
pub mod jvm;
mod loads;
mod lock;
mod session;
mod tree;
mod wire;

use std::env;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use self::client::Client;
use self::jvm::Jvm;
use self::loads::{Load, Loads};
use self::tree::Tree;
use crate::node::build;
use crate::node::cluster::{Cluster, Cost, Program};
use crate::node::memory::Memory;
use crate::report::{Results, Row, short};
use crate::rounds::{in_turns, medians, spread};

/// Runs the chosen rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let comparison = Comparison::new(if is_quick { QUICK } else { FULL })?;
    let mut rows = comparison.loads()?;
    rows.extend(comparison.large_tree()?);
    if rows.is_empty() {
        return Err(io::Error::other(format!("no load has {:?} in its name", comparison.filter)));
    }
    Ok(Results { rows, ..Results::default() })
}

/// Runs the row of one set at a time.
pub fn run_single(is_quick: bool) -> io::Result<Results> {
    let mut comparison = Comparison::new(if is_quick { QUICK } else { FULL })?;
    comparison.filter = SINGLE_SET.to_owned();
    Ok(comparison.loads()?.into())
}

/// Returns whether the environment leaves out some rows, or one side.
pub fn is_partial() -> bool {
    env::var_os("PEERS_ROWS").is_some() || env::var_os("PEERS_SIDE").is_some()
}

struct Comparison {
    ours: Option<PathBuf>,
    theirs: Option<Jvm>,
    filter: String,
    size: Size,
}

impl Comparison {
    fn new(size: Size) -> io::Result<Self> {
        let side = env::var("PEERS_SIDE").ok();
        if side.as_deref().is_some_and(|it| it != "ours" && it != "theirs") {
            return Err(io::Error::other("PEERS_SIDE must be `ours` or `theirs`"));
        }
        let runs = |name| side.as_deref().is_none_or(|it| it == name);
        let theirs = runs("theirs").then(Jvm::find).transpose()?;
        let ours = runs("ours")
            .then(|| build::system_with_profile("mini-zookeeper", "MINI_ZOOKEEPER_BIN", "dist"));
        let filter = env::var("PEERS_ROWS").unwrap_or_default();
        Ok(Self { ours: ours.transpose()?, theirs, filter, size })
    }

    fn loads(&self) -> io::Result<Vec<Row>> {
        let cases: Vec<_> = CASES.iter().filter(|it| it.name.contains(&self.filter)).collect();
        if cases.is_empty() {
            return Ok(Vec::new());
        }
        let programs = self.programs(jvm::LOAD_FLAGS);
        let clusters = on_both(&programs, |program| {
            let mut cluster = Cluster::new(program)?;
            cluster.spawn(&[])?;
            Ok(cluster)
        })?;
        let mut sides = on_both(&clusters, |cluster| Loads::new(Client::new(cluster)?))?;
        for (side, time) in sides.iter_mut().zip([self.size.round, self.size.jvm_warm_up]) {
            if let Some(side) = side {
                self.warm_up(side, &cases, time)?;
            }
        }
        let mut rows = Vec::new();
        for case in cases {
            let measure = |side: &mut Loads<'_>| case.measure(side, self.size.round);
            let costs = in_turns(&mut sides, self.size.rounds, measure)?;
            let [our_cpu, their_cpu] = medians(&costs, |it| it.cpu).map(short);
            let note = format!("CPU time of the servers: {our_cpu} and {their_cpu} us");
            let row = case.goal.row(case.name, "us", medians(&costs, |it| it.time), note);
            rows.push(Row { spread: spread(&costs, |it| it.time), ..row });
        }
        Ok(rows)
    }

    /// Alternates the loads, because a new kind of request makes the JVM discard compiled code.
    fn warm_up(&self, side: &mut Loads<'_>, cases: &[&Case], time: Duration) -> io::Result<()> {
        let start = Instant::now();
        while start.elapsed() < time {
            for case in cases {
                case.measure(side, self.size.round)?;
            }
        }
        Ok(())
    }

    fn large_tree(&self) -> io::Result<Vec<Row>> {
        let name = self.size.tree_name;
        let names = ["memory when created", "memory after a restart", "restart"];
        let names = names.map(|it| format!("{name}, {it}"));
        if !names.iter().any(|it| it.contains(&self.filter)) {
            return Ok(Vec::new());
        }
        let programs = self.programs(jvm::TREE_FLAGS);
        let mut trees = on_both(&programs, |program| Tree::new(program, self.size.tree_parents))?;
        let created = in_turns(&mut trees, 1, Tree::create)?;
        let restarts = in_turns(&mut trees, self.size.restarts, Tree::restart)?;

        let time = medians(&restarts, |it| it.last_read.as_secs_f64() * 1e3);
        let [ours, theirs] = medians(&restarts, |it| it.first_read.as_secs_f64()).map(short);
        let note = format!("the first server answers after {ours} and {theirs} s");
        let [created_name, restarted_name, restart_name] = &names;
        Ok(vec![
            memory_row(created_name, &created, |it| it),
            memory_row(restarted_name, &restarts, |it| &it.memory),
            RESTART.row(restart_name, "ms", time, note),
        ])
    }

    fn programs(&self, jvm_flags: &'static [&'static str]) -> [Option<Program>; 2] {
        let ours = self.ours.clone().map(Program::MiniZooKeeper);
        let theirs = self.theirs.as_ref().map(|jvm| Program::ZooKeeper(jvm.with(jvm_flags)));
        [ours, theirs]
    }
}

/// Calls `step` for each side that runs.
fn on_both<'a, S, T>(
    sides: &'a [Option<S>; 2],
    step: impl Fn(&'a S) -> io::Result<T>,
) -> io::Result<[Option<T>; 2]> {
    let [ours, theirs] = sides;
    Ok([ours.as_ref().map(&step).transpose()?, theirs.as_ref().map(&step).transpose()?])
}

fn memory_row<T>(name: &str, samples: &[Vec<T>; 2], memory: impl Fn(&T) -> &Memory) -> Row {
    let resident = medians(samples, |it| memory(it).resident_megabytes);
    let [ours, theirs] = medians(samples, |it| memory(it).peak_megabytes).map(short);
    MEMORY.row(name, "MB", resident, format!("peaks: {ours} and {theirs} MB"))
}

struct Size {
    /// The least time for which ZooKeeper is warmed up. Ours gets one round of each load.
    jvm_warm_up: Duration,
    round: Duration,
    rounds: usize,
    tree_name: &'static str,
    /// Each has 1,000 children.
    tree_parents: u64,
    restarts: usize,
}

struct Case {
    name: &'static str,
    load: Load,
    goal: Goal,
}

impl Case {
    fn measure(&self, side: &mut Loads<'_>, time: Duration) -> io::Result<Cost> {
        let cost = side.measure(self.load, time);
        cost.map_err(|error| io::Error::other(format!("{}, {}: {error}", side.name(), self.name)))
    }
}

struct Goal {
    /// The smallest acceptable ratio.
    floor: f64,
    /// The ratio in the column `target`.
    aim: f64,
}

impl Goal {
    fn row(&self, name: &str, unit: &'static str, values: [f64; 2], note: String) -> Row {
        let [ours, peer_value] = values;
        let mut row = Row {
            family: "zookeeper",
            row: name.to_owned(),
            peer: "ZooKeeper",
            version: jvm::VERSION,
            unit,
            ours,
            peer_value,
            spread: None,
            target: Some(self.aim),
            note,
        };
        if !row.ratio().is_nan() {
            row.note_floor(self.floor);
        }
        row
    }
}

const CASES: &[Case] = &[
    Case {
        name: "**set 100 B, 1,000 in flight, 10 sessions**",
        load: Load::Set { sessions: 10, depth: 100 },
        goal: Goal { floor: 1.0, aim: 3.0 },
    },
    Case {
        name: "set 100 B, 1,000 in flight, 1 session",
        load: Load::Set { sessions: 1, depth: 1_000 },
        goal: Goal { floor: 1.0, aim: 3.0 },
    },
    Case {
        name: "set 100 B, 1,000 in flight, 1,000 sessions",
        load: Load::Set { sessions: 1_000, depth: 1 },
        goal: Goal { floor: 1.0, aim: 3.0 },
    },
    Case {
        name: SINGLE_SET,
        load: Load::Set { sessions: 1, depth: 1 },
        goal: Goal { floor: 1.0, aim: 1.5 },
    },
    Case {
        name: "get, 16 clients",
        load: Load::Get { sessions: 16 },
        goal: Goal { floor: 1.0, aim: 2.0 },
    },
    Case {
        name: "hand-over of a lock, 16 clients",
        load: Load::Lock { sessions: 16 },
        goal: Goal { floor: 0.8, aim: 2.0 },
    },
];

const SINGLE_SET: &str = "set 100 B, one at a time";

const MEMORY: Goal = Goal { floor: 1.0, aim: 4.0 };
const RESTART: Goal = Goal { floor: 1.0, aim: 3.0 };

const FULL: Size = Size {
    jvm_warm_up: Duration::from_secs(90),
    round: Duration::from_millis(1_500),
    rounds: 5,
    tree_name: "1,000,000 nodes",
    tree_parents: 1_000,
    restarts: 3,
};

const QUICK: Size = Size {
    jvm_warm_up: Duration::from_secs(1),
    round: Duration::from_secs(1),
    rounds: 1,
    tree_name: "100,000 nodes",
    tree_parents: 100,
    restarts: 1,
};

const VALUE_BYTES: usize = 100;
