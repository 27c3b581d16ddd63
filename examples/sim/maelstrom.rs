//! Runs node programs that use the protocol of Maelstrom, and checks what their clients saw.
//!
//! ```text
//! cargo build --release --examples --features examples && cd target/release/examples
//! ./sim_maelstrom -w broadcast --bin maelstrom_node --nodes 25 --rate 100 --time 20 \
//!     --latency 100 --topology grid --nemesis partition
//! ```
//!
//! The program prints a report. Its last lines are the number of messages per operation, and
//! `valid`, `invalid: ..` or `unjudged: ..`. Each node gets the arguments after `--`.
//!
//! Exit codes: 0 for valid, 1 for invalid, 2 if there is no result or a node program does not
//! start.
//!
//! Without arguments, the program runs `maelstrom_node`, which must be in the same folder.

use std::error::Error;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use quorate_sim::check::transactions::ConsistencyModel;
use quorate_sim::maelstrom::{Distribution, Report, Runner, Topology, Verdict, Workload};

/// Run a node program and check what its clients saw
#[derive(Debug, Parser)]
#[command(name = "sim_maelstrom")]
struct Cli {
    /// The workload: echo, unique-ids, broadcast, g-set, g-counter, pn-counter, lin-kv, kafka,
    /// txn-list-append or txn-rw-register
    #[arg(short, long)]
    workload: Workload,
    /// The node program
    #[arg(long)]
    bin: PathBuf,
    /// The number of nodes
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    nodes: u16,
    /// The operations per second of all clients together
    #[arg(long, default_value_t = 100.0)]
    rate: f64,
    /// The duration of the run in seconds
    #[arg(long, default_value_t = 10.0)]
    time: f64,
    /// The mean latency of messages between nodes in milliseconds
    #[arg(long, default_value_t = 0.0)]
    latency: f64,
    /// The distribution of latencies: constant, uniform or exponential
    #[arg(long, default_value = "constant")]
    latency_dist: Distribution,
    /// The topology for broadcasts: grid, line, total or tree4
    #[arg(long, default_value = "grid")]
    topology: Topology,
    /// The fault to inject
    #[arg(long, value_enum)]
    nemesis: Option<Nemesis>,
    /// The isolation level to check: strict-serializable, serializable, snapshot, read-committed,
    /// ..
    #[arg(long, default_value = "strict-serializable")]
    consistency_models: ConsistencyModel,
    /// The seed of all random choices
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The file for the history; by default in the folder for temporary files
    #[arg(long)]
    history: Option<PathBuf>,
    /// A file for all messages, which `sim_trace` can draw
    #[arg(long)]
    trace: Option<PathBuf>,
    /// The arguments of each node
    #[arg(last = true)]
    arguments: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Nemesis {
    /// Split the nodes into random halves, and heal the partition
    Partition,
}

fn main() -> ExitCode {
    let done = match std::env::args_os().len() {
        0 | 1 => demonstrate(),
        _ => run(Cli::parse()),
    };
    done.unwrap_or_else(|error| {
        eprint!("sim_maelstrom: {error}");
        if let Some(source) = error.source() {
            eprint!(": {source}");
        }
        eprintln!();
        ExitCode::from(2)
    })
}

fn run(cli: Cli) -> Result<ExitCode, Box<dyn Error>> {
    let history = cli.history.unwrap_or_else(|| {
        std::env::temp_dir().join(format!("sim_maelstrom-{}-{}.jsonl", cli.workload, cli.seed))
    });
    let runner = Runner::new(cli.workload, cli.bin)
        .arguments(cli.arguments)
        .nodes(cli.nodes.into())
        .rate(cli.rate)
        .time(Duration::try_from_secs_f64(cli.time)?)
        .latency(Duration::try_from_secs_f64(cli.latency / 1e3)?)
        .distribution(cli.latency_dist)
        .topology(cli.topology)
        .partitions(cli.nemesis == Some(Nemesis::Partition))
        .model(cli.consistency_models)
        .seed(cli.seed)
        .history(history);
    let report = match cli.trace {
        Some(path) => runner.trace(path).run()?,
        None => runner.run()?,
    };
    print_line(&report);
    Ok(exit_code(&report))
}

fn exit_code(report: &Report) -> ExitCode {
    match report.verdict {
        Verdict::Valid => ExitCode::SUCCESS,
        Verdict::Invalid(_) => ExitCode::from(1),
        Verdict::Unjudged(_) => ExitCode::from(2),
    }
}

/// Runs `maelstrom_node`, with partitions.
fn demonstrate() -> Result<ExitCode, Box<dyn Error>> {
    let name = format!("maelstrom_node{}", std::env::consts::EXE_SUFFIX);
    let node = std::env::current_exe()?.with_file_name(name);
    if !node.is_file() {
        print_line("maelstrom_node is missing. Build it, and run this program again:");
        print_line("cargo build --release -p quorate-examples --example maelstrom_node");
        return Ok(ExitCode::SUCCESS);
    }
    let report = Runner::new(Workload::Broadcast, node)
        .nodes(5)
        .rate(100.0)
        .time(Duration::from_secs(2))
        .latency(Duration::from_millis(10))
        .partitions(true)
        .recovery(Duration::from_secs(3))
        .run()?;
    print_line(&report);
    assert_eq!(report.verdict, Verdict::Valid);
    assert_eq!(report.partitions, 2);
    assert!(0 < report.messages.dropped, "the partitions dropped no message");
    Ok(exit_code(&report))
}

/// Prints a line. A closed pipe, as left by `head`, does not change the exit code.
fn print_line(text: impl Display) {
    if let Err(error) = writeln!(io::stdout(), "{text}") {
        assert!(error.kind() == io::ErrorKind::BrokenPipe, "cannot print: {error}");
    }
}
