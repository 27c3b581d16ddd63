//! Compares the locks of three members with those of three members of etcd. Both run in turns, each
//! member as a process with a folder on the same disk. Each side is called as it is used: ours
//! inside the members, and etcd from this process.

mod etcd;
pub mod member;

use std::env;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::node::cluster::{FOLDER, Program};
use crate::node::etcd::version;
use crate::report::{Results, Row, median, short};

/// Runs both rows. They need the program of etcd in `ETCD_BIN`.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = if is_quick { 1 } else { 5 };
    let program = env::var_os("ETCD_BIN").map(|path| Program::Etcd(PathBuf::from(path)));
    if program.is_none() {
        eprintln!("coordination: ETCD_BIN is not set, so the rows have no values for etcd");
    }
    let version = match &program {
        Some(Program::Etcd(path)) => version(path)?,
        _ => "",
    };
    fs::create_dir_all(FOLDER)?;
    let mut rows = Vec::new();
    for (name, target, load) in ROWS {
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        let mut with_kept_lease = Vec::new();
        for _ in 0..rounds {
            let mut members = member::Members::start()?;
            ours.push(load.measure(|load| members.take_turns(load))?);
            drop(members);
            let Some(program) = &program else { continue };
            let clients = etcd::Clients::start(program)?;
            theirs.push(load.measure(|load| clients.take_turns(load, etcd::Lease::PerTurn))?);
            with_kept_lease.push(load.measure(|load| clients.take_turns(load, etcd::Lease::Kept))?);
        }
        rows.push(Row {
            family: "coordination",
            row: name.to_owned(),
            peer: "etcd",
            version,
            unit: "us",
            ours: median(ours),
            peer_value: median(theirs),
            spread: None,
            target: Some(target),
            note: format!("etcd with a kept lease: {}", short(median(with_kept_lease))),
        });
    }
    Ok(Results { rows, ..Results::default() })
}

/// Callers that take one lock, and release it at once.
#[derive(Clone, Copy)]
struct Load {
    callers: usize,
    /// How often each caller takes the lock.
    turns: usize,
}

impl Load {
    /// Returns the microseconds for each turn. A short run before opens all connections.
    fn measure(self, mut run: impl FnMut(Self) -> io::Result<()>) -> io::Result<f64> {
        run(Self { turns: 5, ..self })?;
        let start = Instant::now();
        run(self)?;
        Ok(start.elapsed().as_secs_f64() * 1e6 / (self.callers * self.turns) as f64)
    }

    /// Returns the index of the member of each caller. The first caller is at the leader.
    fn places(self, leader: usize) -> impl Iterator<Item = usize> {
        (0..self.callers).map(move |caller| (leader + caller) % 3)
    }
}

/// The name, the target and the load of each row.
const ROWS: [(&str, f64, Load); 2] = [
    ("**lock and unlock**", 2.0, Load { callers: 1, turns: 1000 }),
    ("**lock, 16 callers take turns**", 1.5, Load { callers: 16, turns: 50 }),
];

const LOCK: &str = "lock";

/// The longest time for one run of a load.
const TIMEOUT: Duration = Duration::from_secs(120);
