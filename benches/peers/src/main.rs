//! Compares our crates with other libraries: with the same work and the same durability, in the
//! same folder, in alternating rounds.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml -- [family] [--quick] [--json]`
//!
//! A family is `clocks`, `consensus`, `coordination`, `crdt`, `etcd`, `kafka`, `membership`,
//! `node`, `partitioning`, `postgres`, `replication`, `resilience`, `shards`, `shop`, `sim`,
//! `sql`, `transactions`, `transport`, `wal` or `zookeeper`. Some have parts that can be run alone:
//!
//! - `kafka-produce` and `kafka-kcat`
//! - `node-secured`
//! - `replication-appends`, `replication-quorum`, `replication-tree` and `replication-growth`
//! - `shards-appends`, `shards-raft`, `shards-openraft`, `shards-memory` and `shards-redb`
//! - `shop-proxy` and `shop-outage`
//! - `transactions-mvcc`
//! - `wal-appends`, `wal-reads`, `wal-waits` and `wal-losses`
//!
//! A run of a family without `--quick` writes its section of `recorded.txt`, from which
//! `cargo xtask peers` makes `RESULTS.md`. That page begins with the rule for choosing peers.

#[cfg(any(feature = "libraries", feature = "shards"))]
mod adapters;
mod check;
#[cfg(feature = "libraries")]
mod clocks;
#[cfg(feature = "libraries")]
mod consensus;
mod coordination;
#[cfg(feature = "libraries")]
mod crdt;
mod etcd;
#[cfg(feature = "transactions")]
mod folder;
mod kafka;
mod members;
#[cfg(feature = "libraries")]
mod membership;
mod node;
#[cfg(feature = "partitioning")]
mod partitioning;
#[cfg(feature = "postgres")]
mod postgres;
// The simulation of the tests. The rows of `worlds` need only a part of it.
#[cfg(feature = "libraries")]
#[expect(dead_code, reason = "only the tests use all of it")]
#[path = "../../../consensus/tests/simulation/raft.rs"]
mod raft;
mod replication;
mod report;
#[cfg(feature = "resilience")]
mod resilience;
mod rounds;
#[cfg(feature = "shards")]
mod shards;
mod shop;
#[cfg(feature = "libraries")]
mod sim;
#[cfg(feature = "sql")]
mod sql;
#[cfg(feature = "transactions")]
mod transactions;
#[cfg(feature = "libraries")]
mod transport;
mod values;
#[cfg(feature = "libraries")]
mod wal;
#[cfg(feature = "libraries")]
mod worlds;
mod zookeeper;

use std::env;
use std::io;

use report::Results;

fn main() -> io::Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if arguments.first().is_some_and(|it| it == "child") {
        return match &arguments[1..] {
            [name, arguments @ ..] if name == "etcd" => node::etcd::run(arguments),
            [name, arguments @ ..] if name == "coordination" => {
                coordination::member::run(arguments)
            }
            [name, arguments @ ..] if name == "replication" => replication::child(arguments),
            [name, addresses @ ..] if name == "shop" => shop::backend::run(addresses),
            #[cfg(feature = "shards")]
            [name, arguments @ ..] if name == "shards" => shards::child::run(arguments),
            #[cfg(feature = "libraries")]
            arguments => wal::child::run(arguments),
            #[cfg(not(feature = "libraries"))]
            _ => Err(io::ErrorKind::InvalidInput.into()),
        };
    }
    let has = |flag: &str| arguments.iter().any(|it| it == flag);
    let family = arguments.iter().find(|it| !it.starts_with("--"));
    let is_quick = has("--quick");

    let mut results = Results::default();
    for &(name, run) in FAMILIES {
        if family.is_none_or(|it| it == name) {
            let part = run(is_quick)?;
            let is_partial = match name {
                "etcd" => etcd::is_partial(),
                "shards" => env::var_os("ETCD_BIN").is_none(),
                "zookeeper" => zookeeper::is_partial(),
                _ => false,
            };
            if !is_quick && !is_partial {
                report::write(name, &part)?;
            }
            results.add(part);
        }
    }
    for &(name, run) in PARTS {
        if family.is_some_and(|it| it == name) {
            results.add(run(is_quick)?);
        }
    }
    if has("--json") {
        results.rows.iter().for_each(|row| println!("{}", row.to_json()));
        eprint!("{}", results.text);
    } else {
        print!("{}{}", report::table(&results.rows), results.text);
    }
    results.failure.map_or(Ok(()), |it| Err(io::Error::other(it)))
}

/// Measures a family, or a part of one. The argument is `true` for a quick run.
type Run = fn(bool) -> io::Result<Results>;

const FAMILIES: &[(&str, Run)] = &[
    #[cfg(feature = "libraries")]
    ("clocks", clocks::run),
    #[cfg(feature = "libraries")]
    ("consensus", consensus::run),
    ("coordination", coordination::run),
    #[cfg(feature = "libraries")]
    ("crdt", crdt::run),
    ("etcd", etcd::run),
    ("kafka", kafka::run),
    #[cfg(feature = "libraries")]
    ("membership", membership::run),
    ("node", node::run),
    #[cfg(feature = "partitioning")]
    ("partitioning", partitioning::run),
    #[cfg(feature = "postgres")]
    ("postgres", postgres::run),
    ("replication", replication::run),
    #[cfg(feature = "resilience")]
    ("resilience", resilience::run),
    #[cfg(feature = "shards")]
    ("shards", shards::run),
    ("shop", shop::run),
    #[cfg(feature = "libraries")]
    ("sim", sim::run),
    #[cfg(feature = "sql")]
    ("sql", sql::run),
    #[cfg(feature = "transactions")]
    ("transactions", transactions::run),
    #[cfg(feature = "libraries")]
    ("transport", transport::run),
    #[cfg(feature = "libraries")]
    ("wal", wal::run),
    ("zookeeper", zookeeper::run),
];

/// Parts of families, which can be run alone. They do not write to `recorded.txt`.
const PARTS: &[(&str, Run)] = &[
    ("kafka-produce", kafka::produce::run),
    ("kafka-kcat", kafka::kcat::run),
    ("node-secured", node::run_secured),
    ("replication-appends", replication::appends),
    ("replication-quorum", replication::quorum::run),
    ("replication-tree", replication::tree::run),
    ("replication-growth", replication::growth::run),
    #[cfg(feature = "shards")]
    ("shards-appends", shards::appends::run),
    #[cfg(feature = "shards")]
    ("shards-raft", shards::commits::run_raft),
    #[cfg(feature = "shards")]
    ("shards-openraft", shards::commits::run_openraft),
    #[cfg(feature = "shards")]
    ("shards-memory", shards::in_memory::run),
    #[cfg(feature = "shards")]
    ("shards-redb", shards::on_redb::run),
    ("shop-proxy", shop::proxy::run),
    ("shop-outage", shop::outage::run),
    #[cfg(feature = "transactions")]
    ("transactions-mvcc", transactions::run_mvcc),
    #[cfg(feature = "libraries")]
    ("wal-appends", wal::appends),
    #[cfg(feature = "libraries")]
    ("wal-reads", wal::reads),
    #[cfg(feature = "libraries")]
    ("wal-waits", wal::waits),
    #[cfg(feature = "libraries")]
    ("wal-losses", wal::losses),
];
