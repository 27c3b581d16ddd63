//! Compares three `kv` nodes with three members of etcd, and with `kv` of the first released
//! version. All run in turns, each member as a process with a folder on the same disk. The clients
//! are one more process.

mod build;
pub mod cluster;
pub mod etcd;

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::report::{Results, Row, median, peer};
use cluster::{Cluster, Cost, Load, Program};

/// Runs all rows. Those with etcd need its program in `ETCD_BIN`.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 1 } else { 5 };
    let ours = Program::Kv(build::ours()?);
    let mut rows = Vec::new();
    match env::var_os("ETCD_BIN").map(PathBuf::from) {
        Some(etcd) => rows.extend(with_etcd(&ours, &etcd, rounds)?),
        None => eprintln!("node: ETCD_BIN is not set, so there are no rows for etcd"),
    }
    let released = Program::ReleasedKv(build::released()?);
    let (mut new, mut old) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        new.push(write_many(&ours)?.time);
        old.push(write_many(&released)?.time);
    }
    let target = peer("kv", build::RELEASED, 3.0);
    rows.push(row("**64 clients write**", target, "us", (new, old)));
    Ok(Results { rows, ..Results::default() })
}

fn with_etcd(ours: &Program, etcd: &Path, rounds: usize) -> io::Result<Vec<Row>> {
    let theirs = Program::Etcd(etcd.to_owned());
    let (mut our_figures, mut their_figures) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        our_figures.push(Figures::measure(ours)?);
        their_figures.push(Figures::measure(&theirs)?);
    }
    let values = |of: fn(&Figures) -> f64| {
        (our_figures.iter().map(of).collect(), their_figures.iter().map(of).collect())
    };
    let etcd = |target| peer("etcd", "3.4.23", target);
    Ok(vec![
        row("**64 clients write**", etcd(10.0), "us", values(|it| it.write.time)),
        row("**64 clients write**, CPU time", etcd(8.0), "us", values(|it| it.write.cpu)),
        row("64 clients read", etcd(5.0), "us", values(|it| it.read.time)),
        row("1 client writes", etcd(1.0), "us", values(|it| it.write_one.time)),
        row(
            "leader killed, until the next write succeeds",
            etcd(1.0),
            "ms",
            values(|it| it.without_leader.as_secs_f64() * 1e3),
        ),
    ])
}

/// The results of one round.
struct Figures {
    write: Cost,
    read: Cost,
    write_one: Cost,
    without_leader: Duration,
}

impl Figures {
    fn measure(program: &Program) -> io::Result<Self> {
        let mut cluster = Cluster::start(program)?;
        let write = cluster.load(&Load::WRITES)?;
        let read = cluster.load(&Load { is_read: true, ..Load::WRITES })?;
        let write_one = cluster.load(&Load { clients: 1, operations: 2_000, is_read: false })?;
        let without_leader = cluster.kill_leader()?;
        Ok(Self { write, read, write_one, without_leader })
    }
}

fn write_many(program: &Program) -> io::Result<Cost> {
    Cluster::start(program)?.load(&Load::WRITES)
}

fn row(
    name: &str,
    peer: crate::report::Peer,
    unit: &'static str,
    (ours, theirs): (Vec<f64>, Vec<f64>),
) -> Row {
    Row {
        family: "node",
        row: name.to_owned(),
        peer: peer.name,
        version: peer.version,
        unit,
        ours: median(ours),
        peer_value: median(theirs),
        target: peer.target,
        note: String::new(),
    }
}
