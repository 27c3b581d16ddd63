//! Compares `mini-sql` with PostgreSQL 15 under `pgbench`. `sql/method.md` describes the rows.
//!
//! `MINI_SQL_BIN` has the path of `mini-sql`; by default, the program is built from `systems`.

mod database;
mod nodes;

use std::io;

use quorate_harness::postgres::Server;

use self::database::{Database, Load, Measurement, Script};
use self::nodes::Nodes;
use crate::report::{self, Results, Row, median};
use crate::rounds;

pub fn run(is_quick: bool) -> io::Result<Results> {
    let size = if is_quick { QUICK } else { FULL };
    let scale = size.scale;
    let program = nodes::program()?;
    let server = Server::with_settings(&["default_transaction_isolation = serializable"]);
    let server = server.ok_or_else(|| io::Error::other("the family `sql` needs PostgreSQL 15"))?;
    let postgres = Database::new(&server, server.port());
    let version = version(&postgres)?;

    let mut results = Results::default();
    for (count, layout) in [(3, "3 nodes"), (1, "1 node")] {
        let nodes = Nodes::start(&program, count)?;
        let ours = nodes.filled(&server, scale)?;
        postgres.fill(scale)?;
        let single_client = if count == 1 { SINGLE_CLIENT_AND_NODE } else { SINGLE_CLIENT };
        for goal in [POINT_READS, single_client, EIGHT_CLIENTS] {
            let load = Load { script: goal.script, clients: goal.clients, seconds: size.seconds };
            let [our_cost, their_cost] = in_turns([&ours, &postgres], load, size.rounds)?;
            let name = format!("{}, scale {scale}, {layout}", goal.name);
            results.rows.push(goal.row(name, version, our_cost, their_cost));
        }
        ours.check_balances()?;
        postgres.check_balances()?;

        // pgbench has no scale below 1, so a quick run cannot show the growth.
        if count == 3 && scale >= 10 {
            let small_nodes = Nodes::start(&program, count)?;
            let small = small_nodes.filled(&server, scale / 10)?;
            results.text = growth(&ours, &small, size)?;
        }
    }
    Ok(results)
}

#[derive(Clone, Copy)]
struct Size {
    /// Each unit has 100,000 accounts.
    scale: u32,
    rounds: usize,
    seconds: u32,
}

struct Goal {
    name: &'static str,
    script: Script,
    clients: u32,
    floor: f64,
    target: f64,
}

impl Goal {
    fn row(&self, row: String, version: &'static str, ours: Measurement, peer: Measurement) -> Row {
        let rates = format!("{:.0} and {:.0} a second", 1e9 / ours.nanos, 1e9 / peer.nanos);
        let retries = format!("{:.2} and {:.2} retries for each", ours.retries, peer.retries);
        let mut row = Row {
            family: "sql",
            row,
            peer: "PostgreSQL",
            version,
            unit: "ns",
            ours: ours.nanos,
            peer_value: peer.nanos,
            spread: None,
            target: Some(self.target),
            note: format!("{rates}, with {retries}"),
        };
        row.note_floor(self.floor);
        row
    }
}

fn version(postgres: &Database<'_>) -> io::Result<&'static str> {
    let text = postgres.query("SHOW server_version")?.leak();
    let version = text.split_whitespace().next().filter(|it| it.starts_with("15."));
    let advice = "put the directory with `initdb` of PostgreSQL 15 first in PATH";
    version.ok_or_else(|| io::Error::other(format!("PostgreSQL is {text}: {advice}")))
}

fn growth(large: &Database<'_>, small: &Database<'_>, size: Size) -> io::Result<String> {
    let mut rows = Vec::new();
    for (name, script) in [("point read", Script::PointRead), ("update", Script::Update)] {
        let load = Load { script, clients: 1, seconds: size.seconds };
        let [large, small] = in_turns([large, small], load, size.rounds)?;
        rows.push((name, (large.nanos, small.nanos), GROWTH_MAX));
    }
    Ok(report::growth(&rows))
}

/// Returns the medians of both sides. Every other round begins with the second side.
fn in_turns(sides: [&Database<'_>; 2], load: Load, rounds: usize) -> io::Result<[Measurement; 2]> {
    let measurements = rounds::in_turns(&mut sides.map(Some), rounds, |it| it.measure(load))?;
    Ok(measurements.map(|all| Measurement {
        nanos: median(all.iter().map(|it| it.nanos).collect()),
        retries: median(all.iter().map(|it| it.retries).collect()),
    }))
}

const POINT_READS: Goal = Goal {
    name: "point read, 8 clients",
    script: Script::PointRead,
    clients: 8,
    floor: 0.1,
    target: 0.5,
};
const SINGLE_CLIENT: Goal =
    Goal { name: "TPC-B, 1 client", script: Script::TpcB, clients: 1, floor: 0.03, target: 0.2 };
const SINGLE_CLIENT_AND_NODE: Goal = Goal { floor: 0.4, target: 0.7, ..SINGLE_CLIENT };
const EIGHT_CLIENTS: Goal = Goal { name: "TPC-B, 8 clients", clients: 8, ..SINGLE_CLIENT };

const GROWTH_MAX: f64 = 2.0;

const FULL: Size = Size { scale: 10, rounds: 3, seconds: 5 };
const QUICK: Size = Size { scale: 1, rounds: 1, seconds: 1 };
