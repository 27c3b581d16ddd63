//! Measures what idle parts and tunnels cost a `Node`, with three processes for each row.
//! `README.md` has the method.

#![expect(clippy::print_stdout, reason = "the program prints its results")]
#![expect(clippy::disallowed_methods, reason = "a benchmark runs in real time")]

mod cluster;
mod member;

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::cluster::Cluster;

/// Measures what idle parts and tunnels cost a `Node`.
#[derive(Parser)]
struct Options {
    /// How often each row is measured.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The length of one measurement. Idle processes are watched ten times as long.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Turns on mTLS for all rows, with certificates for the domain `bench.example`.
    #[arg(long)]
    certs: Option<PathBuf>,
    /// Runs one member, in the directory of its settings.
    #[arg(long, hide = true)]
    member: Option<Setup>,
}

/// The way in which a process starts its `Node`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
#[value(rename_all = "verbatim")]
enum Setup {
    Alone,
    Part,
    Axum,
    AxumWithNagle,
    Tonic,
    TenParts,
}

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Outcome {
    let options = Options::parse();
    if let Some(setup) = options.member {
        return member::run(setup);
    }

    compare_writes(&options)?;

    let cluster = Cluster::start(Setup::TenParts, options.certs.as_deref())?;
    let shares = cluster.idle_percentages(Duration::from_secs(10 * options.seconds))?;
    println!("\nTen idle parts, in % of a core for each process: {shares:.2?}");
    Ok(())
}

fn compare_writes(options: &Options) -> Outcome {
    let mut rates = ROWS.map(|_| Vec::new());
    for round in 0..usize::from(options.rounds) {
        for turn in 0..ROWS.len() {
            let row = (round + turn) % ROWS.len();
            let (setup, _) = ROWS[row];
            let mut cluster = Cluster::start(setup, options.certs.as_deref())?;
            cluster.writes_per_second(WARM_UP_SECONDS)?;
            rates[row].push(cluster.writes_per_second(options.seconds)?);
        }
    }

    println!("| row | writes per second | ratio |\n|---|---|---|");
    for ((_, name), row) in ROWS.iter().zip(&rates) {
        let ratios = row.iter().zip(&rates[0]).map(|(rate, alone)| rate / alone).collect();
        println!("| {name} | {} | {} |", spread(row.clone(), 0), spread(ratios, 2));
    }
    Ok(())
}

/// Formats the median and the range.
fn spread(mut samples: Vec<f64>, decimals: usize) -> String {
    samples.sort_by(f64::total_cmp);
    let last = samples.len() - 1;
    let median = samples[last / 2].midpoint(samples[last.div_ceil(2)]);
    format!("{median:.decimals$} ({:.decimals$} to {:.decimals$})", samples[0], samples[last])
}

/// The first row is the base of the ratios.
const ROWS: [(Setup, &str); 5] = [
    (Setup::Alone, "as the only part"),
    (Setup::Part, "beside three idle parts"),
    (Setup::Axum, "through axum"),
    (Setup::AxumWithNagle, "through axum, without `TCP_NODELAY`"),
    (Setup::Tonic, "through tonic"),
];

const WARM_UP_SECONDS: u64 = 1;
