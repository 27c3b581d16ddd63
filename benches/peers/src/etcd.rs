//! Compares three members of `mini-etcd` with three members of etcd. Both run in turns, and get the
//! same requests from this process.
//!
//! | variable | meaning |
//! |---|---|
//! | `ETCD_BIN` | the program of etcd; without it, only `mini-etcd` runs |
//! | `MINI_ETCD_BIN` | the program of `mini-etcd`; default: built from `systems` |
//! | `PEERS_ROWS` | runs only the loads with this text in their name |
//!
//! A run with `PEERS_ROWS` or without `ETCD_BIN` is not recorded.

mod client;
mod member;
mod restart;
mod watches;

use std::env;
use std::io;
use std::path::PathBuf;

use crate::node::build;
use crate::node::cluster::{Cluster, Cost, Program};
use crate::node::etcd::version;
use crate::report::{Results, Row};
use crate::rounds::{medians, spread};
use client::{Client, Load, Route};
use restart::{Filled, Restart};

/// Runs the chosen rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    compare(env::var("PEERS_ROWS").unwrap_or_default(), is_quick)
}

/// Runs the rows of puts.
pub fn run_puts(is_quick: bool) -> io::Result<Results> {
    compare("put ".to_owned(), is_quick)
}

fn compare(filter: String, is_quick: bool) -> io::Result<Results> {
    let ours = build::system_with_profile("mini-etcd", "MINI_ETCD_BIN", "dist")?;
    let mut comparison = Comparison {
        programs: vec![Program::MiniEtcd(ours)],
        version: "",
        filter,
        size: if is_quick { QUICK } else { FULL },
    };
    if let Some(path) = env::var_os("ETCD_BIN").map(PathBuf::from) {
        comparison.version = version(&path)?;
        comparison.programs.push(Program::Etcd(path));
    } else {
        eprintln!("etcd: ETCD_BIN is not set, so the rows have no values for etcd");
    }
    let mut rows = comparison.loads()?;
    rows.extend(comparison.restarts()?);
    if rows.is_empty() {
        return Err(io::Error::other(format!("no load has {:?} in its name", comparison.filter)));
    }
    Ok(Results { rows, ..Results::default() })
}

/// Returns whether the environment leaves out some rows, or the values for etcd.
pub fn is_partial() -> bool {
    env::var_os("PEERS_ROWS").is_some() || env::var_os("ETCD_BIN").is_none()
}

struct Comparison {
    /// Ours, and then etcd if it is installed. Samples have the same order.
    programs: Vec<Program>,
    version: &'static str,
    filter: String,
    size: Size,
}

impl Comparison {
    fn loads(&self) -> io::Result<Vec<Row>> {
        let cases: Vec<_> = CASES.iter().filter(|it| it.name.contains(&self.filter)).collect();
        if cases.is_empty() {
            return Ok(Vec::new());
        }
        let mut samples = [Vec::new(), Vec::new()];
        for _ in 0..self.size.rounds {
            for (program, samples) in self.programs.iter().zip(&mut samples) {
                samples.push(self.round(program, &cases)?);
            }
        }
        let mut rows = Vec::new();
        for (index, case) in cases.iter().enumerate() {
            let name = if case.is_main { format!("**{}**", case.name) } else { case.name.into() };
            let time = medians(&samples, |costs| costs[index].time);
            let spread = spread(&samples, |costs| costs[index].time);
            rows.push(case.with_floor(Row { spread, ..self.row(&name, "us", case.aim, time) }));
            if case.is_main {
                let cpu = medians(&samples, |costs| costs[index].cpu);
                let name = format!("{name}, CPU time");
                rows.push(case.with_floor(self.row(&name, "us", case.aim, cpu)));
            }
        }
        Ok(rows)
    }

    fn round(&self, program: &Program, cases: &[&Case]) -> io::Result<Vec<Cost>> {
        let mut cluster = Cluster::new(program)?;
        cluster.spawn(&[])?;
        let client = Client::connect(&cluster, LOAD_KEYS)?;
        client.fill()?;
        let measure = |case: &&Case| {
            let cost = client.measure(case.load, case.operations / self.size.divisor);
            cost.map_err(|error| io::Error::other(format!("{}: {error}", case.name)))
        };
        cases.iter().map(measure).collect()
    }

    fn restarts(&self) -> io::Result<Vec<Row>> {
        let name = self.size.restart_name;
        if !name.contains(&self.filter) {
            return Ok(Vec::new());
        }
        let keys = RESTART_KEYS / self.size.divisor;
        let clusters = self.programs.iter().map(|it| Filled::new(it, keys));
        let mut clusters = clusters.collect::<io::Result<Vec<_>>>()?;
        let mut samples: [Vec<Restart>; 2] = Default::default();
        for _ in 0..self.size.rounds {
            for (cluster, samples) in clusters.iter_mut().zip(&mut samples) {
                samples.push(cluster.restart()?);
            }
        }
        let time = medians(&samples, |it| it.time.as_secs_f64() * 1e3);
        let resident = medians(&samples, |it| it.memory.resident_megabytes);
        let [our_peak, their_peak] = medians(&samples, |it| it.memory.peak_megabytes);
        let [our_files, their_files] = medians(&samples, |it| it.memory.mapped_megabytes);
        let mut memory = self.row(&format!("{name}, memory"), "MB", RESTART_AIM, resident);
        memory.note = format!("ours: peak {our_peak:.0} MB, mapped files {our_files:.0} MB");
        if !their_peak.is_nan() {
            memory.note +=
                &format!("; etcd: peak {their_peak:.0} MB, mapped files {their_files:.0} MB");
        }
        Ok(vec![self.row(name, "ms", RESTART_AIM, time), memory])
    }

    fn row(&self, name: &str, unit: &'static str, aim: f64, values: [f64; 2]) -> Row {
        let [ours, peer_value] = values;
        Row {
            family: "etcd",
            row: name.to_owned(),
            peer: "etcd",
            version: self.version,
            unit,
            ours,
            peer_value,
            spread: None,
            target: Some(aim),
            note: String::new(),
        }
    }
}

struct Size {
    rounds: usize,
    /// Divides the operations of each load, and the keys of the restart.
    divisor: u64,
    restart_name: &'static str,
}

struct Case {
    name: &'static str,
    load: Load,
    operations: u64,
    /// The smallest acceptable ratio.
    floor: f64,
    /// The ratio in the column `target`.
    aim: f64,
    /// The main load is printed in bold, and has a second row for CPU time.
    is_main: bool,
}

impl Case {
    const fn new(name: &'static str, load: Load, operations: u64, aim: f64) -> Self {
        Self { name, load, operations, floor: 0.8, aim, is_main: false }
    }

    fn with_floor(&self, mut row: Row) -> Row {
        if !row.ratio().is_nan() {
            row.note_floor(self.floor);
        }
        row
    }
}

const CASES: [Case; 6] = [
    Case {
        floor: 2.2,
        is_main: true,
        ..Case::new("put 256 B, 64 streams", Load::Put { streams: 64 }, 40_000, 3.0)
    },
    Case { floor: 1.4, ..Case::new("put 256 B, 1 stream", Load::Put { streams: 1 }, 1_000, 2.0) },
    Case::new("get at the leader, 64 streams", Load::Get(Route::Leader), 30_000, 3.0),
    Case::new("get at all members, 64 streams", Load::Get(Route::AllMembers), 30_000, 3.0),
    Case::new("one change to 1,000 watches, 3 streams", Load::Watch { streams: 3 }, 100, 2.0),
    Case::new(
        "one change to 1,000 watches, 1,000 streams",
        Load::Watch { streams: 1_000 },
        100,
        2.0,
    ),
];

const FULL: Size = Size { rounds: 3, divisor: 1, restart_name: "restart with 1,000,000 keys" };
const QUICK: Size = Size { rounds: 1, divisor: 10, restart_name: "restart with 100,000 keys" };

const LOAD_KEYS: u64 = 10_000;
const RESTART_KEYS: u64 = 1_000_000;
const RESTART_AIM: f64 = 2.0;
