//! Compares our crates with other libraries: with the same work and the same durability, in the
//! same folder, in alternating rounds.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml -- [name].. [--quick] [--json]`
//!
//! A name is that of a family in [`FAMILIES`], or of a part in [`PARTS`]. Without a name, all
//! families run.
//!
//! A run without `--quick` writes its results to `recorded.txt`, from which `cargo xtask peers`
//! makes `RESULTS.md`. That page begins with the rule for choosing peers.

#[cfg(any(feature = "libraries", feature = "shards"))]
mod adapters;
mod cassandra;
mod check;
#[cfg(feature = "libraries")]
mod clocks;
#[cfg(feature = "libraries")]
mod consensus;
mod coordination;
#[cfg(feature = "libraries")]
mod crdt;
mod etcd;
#[cfg(any(feature = "postgres", feature = "transactions"))]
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
mod recorded;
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
#[cfg(feature = "stores")]
mod stores;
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
use std::time::Instant;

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
    let is_quick = has("--quick");
    let names = arguments.iter().filter(|it| !it.starts_with("--"));
    let mut chosen = names.map(|name| find(name)).collect::<io::Result<Vec<_>>>()?;
    if chosen.is_empty() {
        chosen = FAMILIES.to_vec();
    }

    let mut results = Results::default();
    for (name, run) in chosen {
        let start = Instant::now();
        let measured = run(is_quick)?;
        eprintln!("{name}: done after {} s", start.elapsed().as_secs());
        if !is_quick {
            record(name, &measured)?;
        }
        results.add(measured);
    }

    if has("--json") {
        results.rows.iter().for_each(|row| println!("{}", row.to_json()));
        eprint!("{}", results.text);
    } else {
        print!("{}{}", report::table(&results.rows), results.text);
    }
    results.failure.map_or(Ok(()), |it| Err(io::Error::other(it)))
}

fn find(name: &str) -> io::Result<(&'static str, Run)> {
    let all = || FAMILIES.iter().chain(PARTS).copied();
    all().find(|(known, _)| *known == name).ok_or_else(|| {
        let names: Vec<_> = all().map(|(known, _)| known).collect();
        io::Error::other(format!("there is no `{name}`: choose from {}", names.join(", ")))
    })
}

fn record(name: &str, results: &Results) -> io::Result<()> {
    let is_partial = match name {
        "etcd" => etcd::is_partial(),
        "etcd-puts" | "node" | "shards" | "shards-redb" => env::var_os("ETCD_BIN").is_none(),
        "zookeeper" | "zookeeper-single" => zookeeper::is_partial(),
        _ => false,
    };
    if is_partial {
        eprintln!("{name}: not recorded, because the environment leaves out rows or a side");
        return Ok(());
    }

    let Some((family, _part)) = name.split_once('-') else {
        return recorded::write_family(name, results);
    };
    if !results.text.is_empty() {
        eprintln!("{name}: not recorded, because only a run of `{family}` replaces its table");
        return Ok(());
    }
    recorded::write_rows(family, &results.rows)
}

/// Measures a family, or a part of one. The argument is `true` for a quick run.
type Run = fn(bool) -> io::Result<Results>;

const FAMILIES: &[(&str, Run)] = &[
    ("cassandra", cassandra::run),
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
    #[cfg(feature = "stores")]
    ("stores", stores::run),
    #[cfg(feature = "transactions")]
    ("transactions", transactions::run),
    #[cfg(feature = "libraries")]
    ("transport", transport::run),
    #[cfg(feature = "libraries")]
    ("wal", wal::run),
    ("zookeeper", zookeeper::run),
];

/// Parts of families, which can be run alone. They replace only their own recorded rows.
const PARTS: &[(&str, Run)] = &[
    #[cfg(feature = "libraries")]
    ("clocks-hybrid", clocks::run_hybrid),
    #[cfg(feature = "libraries")]
    ("consensus-durable", consensus::run_durable),
    #[cfg(feature = "libraries")]
    ("consensus-memory", consensus::run_memory),
    #[cfg(feature = "libraries")]
    ("crdt-single", crdt::run_single),
    ("etcd-puts", etcd::run_puts),
    ("kafka-produce", kafka::produce::run),
    ("kafka-kcat", kafka::kcat::run),
    ("kafka-transactions", kafka::transactions::run),
    ("kafka-compaction", kafka::compaction::run),
    ("node-writes", node::run_writes),
    ("node-distant", node::distant::run),
    ("node-tail", node::tail::run),
    ("node-secured", node::run_secured),
    #[cfg(feature = "partitioning")]
    ("partitioning-ring", partitioning::run_ring),
    #[cfg(feature = "postgres")]
    ("postgres-functions", postgres::run_functions),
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
    #[cfg(feature = "stores")]
    ("stores-limits", stores::limits::run),
    #[cfg(feature = "stores")]
    ("stores-log", stores::log::run),
    #[cfg(feature = "transactions")]
    ("transactions-mvcc", transactions::run_mvcc),
    #[cfg(feature = "libraries")]
    ("wal-appends", wal::appends),
    #[cfg(feature = "libraries")]
    ("wal-single", wal::single),
    #[cfg(feature = "libraries")]
    ("wal-reads", wal::reads),
    #[cfg(feature = "libraries")]
    ("wal-waits", wal::waits),
    #[cfg(feature = "libraries")]
    ("wal-losses", wal::losses),
    ("zookeeper-single", zookeeper::run_single),
];
