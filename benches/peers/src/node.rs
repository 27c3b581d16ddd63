//! Compares three `kv` nodes with three members of etcd, and with `kv` of the newest release. All
//! run in turns, each member as a process with a folder on the same disk. The clients are one more
//! process.

pub mod build;
pub mod cluster;
pub mod distant;
pub mod etcd;
pub mod memory;
mod proxy;
mod secured;
pub mod tail;
mod writer;

use std::env;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use crate::report::{Results, Row, short};
use crate::rounds::{in_turns, medians, spread};
use cluster::{Cluster, Cost, Load, Program};
use secured::Secured;

/// Runs all rows. Those with etcd need its program in `ETCD_BIN`.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let mut results = Results::default();
    if env::var_os("ETCD_BIN").is_some() {
        for part in [run_writes, run_other_loads, distant::run, tail::run] {
            results.add(part(is_quick)?);
        }
    } else {
        eprintln!("node: ETCD_BIN is not set, so there are no rows for etcd");
    }
    results.add(run_released(is_quick)?);
    results.add(run_secured(is_quick)?);
    Ok(results)
}

/// Compares the writes of 64 clients and of one client with etcd.
pub fn run_writes(is_quick: bool) -> io::Result<Results> {
    let samples = Sides::with_etcd()?.measure(rounds(is_quick), |program| {
        let mut cluster = Cluster::start(program)?;
        let many = cluster.load(&Load::WRITES)?;
        let single = cluster.load(&Load { clients: 1, operations: 2_000, is_read: false })?;
        Ok(Writes { many, single })
    })?;

    let mut many = samples.row("**64 clients write**", "us", 15.0, |it| it.many.time);
    many.note_floor(9.0);
    let cpu = samples.row("**64 clients write**, CPU time", "us", 8.0, |it| it.many.cpu);
    let mut single = samples.row("1 client writes", "us", 3.0, |it| it.single.time);
    single.note_floor(2.2);
    Ok(vec![many, cpu, single].into())
}

struct Writes {
    many: Cost,
    single: Cost,
}

/// Measures the cost of TLS and metrics. The difference is small, so it takes more rounds.
pub fn run_secured(is_quick: bool) -> io::Result<Results> {
    let programs = [Secured::with_features()?, Secured::without_features()?].map(Program::Secured);
    let sides = Sides { programs, peer: "ourselves", version: "without" };
    let samples = sides.measure(if is_quick { 1 } else { 11 }, write_many)?;
    let name = "64 clients write, with TLS and metrics";
    Ok(vec![samples.row(name, "us", 0.9, |it| it.time)].into())
}

fn run_released(is_quick: bool) -> io::Result<Results> {
    let programs = [build::ours()?, build::released()?].map(Program::Kv);
    let sides = Sides { programs, peer: "kv", version: "0.1.0" };
    let samples = sides.measure(rounds(is_quick), write_many)?;
    Ok(vec![samples.row("**64 clients write**", "us", 0.9, |it| it.time)].into())
}

fn write_many(program: &Program) -> io::Result<Cost> {
    Cluster::start(program)?.load(&Load::WRITES)
}

fn run_other_loads(is_quick: bool) -> io::Result<Results> {
    let samples = Sides::with_etcd()?.measure(rounds(is_quick), |program| {
        let mut cluster = Cluster::start(program)?;
        let write = cluster.load(&Load { clients: 1024, ..Load::WRITES })?;
        let read = cluster.load(&Load { is_read: true, ..Load::WRITES })?;
        Ok(OtherLoads { write, read, failover: cluster.kill_leader()? })
    })?;

    let failover = "leader killed, until the next write succeeds";
    let rows = vec![
        samples.row("1,024 clients write", "us", 20.0, |it| it.write.time),
        samples.row("64 clients read", "us", 5.0, |it| it.read.time),
        samples.row(failover, "ms", 1.0, |it| millis(it.failover)),
    ];
    Ok(rows.into())
}

struct OtherLoads {
    write: Cost,
    read: Cost,
    failover: Duration,
}

struct Sides {
    /// Ours, and then the peer.
    programs: [Program; 2],
    peer: &'static str,
    version: &'static str,
}

impl Sides {
    fn with_etcd() -> io::Result<Self> {
        let etcd = env::var_os("ETCD_BIN").map(PathBuf::from);
        let etcd = etcd.ok_or_else(|| io::Error::other("set ETCD_BIN to the path of etcd"))?;
        let version = etcd::version(&etcd)?;
        let programs = [Program::Kv(build::ours()?), Program::Etcd(etcd)];
        Ok(Self { programs, peer: "etcd", version })
    }

    fn measure<T>(
        self,
        rounds: usize,
        round: impl Fn(&Program) -> io::Result<T>,
    ) -> io::Result<Samples<T>> {
        let mut sides = [Some(("kv", &self.programs[0])), Some((self.peer, &self.programs[1]))];
        let values = in_turns(&mut sides, rounds, |(name, program)| {
            round(program).map_err(|error| io::Error::other(format!("{name}: {error}")))
        })?;
        Ok(Samples { sides: self, values })
    }
}

/// The results of all rounds.
struct Samples<T> {
    sides: Sides,
    values: [Vec<T>; 2],
}

impl<T> Samples<T> {
    fn row(&self, name: &str, unit: &'static str, aim: f64, figure: fn(&T) -> f64) -> Row {
        let [ours, peer_value] = medians(&self.values, figure);
        Row {
            family: "node",
            row: name.to_owned(),
            peer: self.sides.peer,
            version: self.sides.version,
            unit,
            ours,
            peer_value,
            spread: spread(&self.values, figure),
            target: Some(aim),
            note: String::new(),
        }
    }

    /// Returns a time of both sides, for a note.
    fn times(&self, time: fn(&T) -> Duration) -> String {
        let [ours, theirs] = medians(&self.values, |it| millis(time(it))).map(short);
        format!("{ours} and {theirs} ms")
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

const fn rounds(is_quick: bool) -> usize {
    if is_quick { 1 } else { 5 }
}
