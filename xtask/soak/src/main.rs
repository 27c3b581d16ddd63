//! The soak test: clusters of real processes, under load and faults. `cargo xtask soak` runs it.
//!
//! ```text
//! warm-up --> fault --> checkpoint --> fault --> checkpoint .. --> kill all --> checkpoint
//!             |------ memory, files and disk are sampled ------|
//! ```
//!
//! The clients run in this process, and each member in a child. A checkpoint requires progress, a
//! linearizable history and equal replicas. `flatness` has the rule for resources.

#![expect(clippy::disallowed_methods, reason = "processes run in real time")]

mod accidents;
mod backup;
mod checkpoint;
mod client;
mod cluster;
mod faults;
mod flatness;
mod heap;
mod history;
mod load;
mod member;
mod process;
mod random;
mod register;
mod run;
mod site;
mod tally;
mod usage;

use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fmt, iter, panic};

use clap::{Parser, ValueEnum, value_parser};

/// Runs clusters of real processes under load and faults. Fails for a history that is not
/// linearizable, a lack of progress, and growth of memory, open files, threads or disk use.
#[derive(Parser)]
#[command(name = "cargo xtask soak", bin_name = "cargo xtask soak")]
struct Arguments {
    /// Default: all, side by side.
    target: Option<Target>,
    /// The length of the measurement. It continues until each kind of fault has happened.
    #[arg(long, value_name = "M", default_value_t = 30)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    minutes: u32,
    /// Decides the faults and the requests. Default: a number from the system clock.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// The place for the directory of each target, which a run replaces.
    #[arg(long, hide = true, default_value = "target/soak")]
    directory: PathBuf,
    /// Runs one member with these settings.
    #[arg(long, hide = true, requires = "target")]
    member: Option<PathBuf>,
}

#[derive(Clone, Copy, Eq, PartialEq, ValueEnum)]
enum Target {
    /// `Node`, with mTLS and backups.
    Node,
    /// `Shards` on redb, with splits and moves.
    Shards,
    /// Hosts with mTLS, and a `Node`, `Shards` and a CRDT as their parts.
    Host,
}

type Error = Box<dyn std::error::Error + Send + Sync>;

type Outcome<T> = Result<T, Error>;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    exit_at_any_panic();
    let arguments = Arguments::parse();
    let name = arguments.target.map_or_else(|| "soak".to_owned(), |target| target.to_string());
    let Err(error) = run(arguments).await else { return ExitCode::SUCCESS };
    let causes = iter::successors(error.source(), |cause| cause.source());
    eprintln!("{name} FAILED: {error}{}", String::from_iter(causes.map(|it| format!(": {it}"))));
    ExitCode::FAILURE
}

async fn run(arguments: Arguments) -> Outcome<()> {
    if !cfg!(target_os = "linux") {
        return Err("the soak test reads /proc, so it needs Linux".into());
    }
    #[cfg(target_os = "linux")]
    process::end_with_parent()?;
    let clock = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let seed = arguments.seed.unwrap_or(clock.as_secs());
    let Some(target) = arguments.target else { return run_all(&arguments, seed) };
    if let Some(settings) = arguments.member {
        return member::run(target, &settings).await;
    }
    let length = Duration::from_secs(60) * arguments.minutes;
    let directory = std::path::absolute(arguments.directory.join(target.to_string()))?;
    run::soak(target, length, seed, directory).await?;
    println!("{target} passed");
    Ok(())
}

/// Each target gets a process of its own, because the resources of its clients are measured too.
fn run_all(arguments: &Arguments, seed: u64) -> Outcome<()> {
    let minutes = format!("--minutes={}", arguments.minutes);
    let seed = format!("--seed={seed}");
    let start = |target: Target| {
        let name = target.to_string();
        let mut command =
            process::command(&[&name, &minutes, &seed, &"--directory", &arguments.directory])?;
        quorate_harness::Process::spawn(command.stdin(Stdio::null()))
    };
    let mut has_passed = true;
    for mut process in [start(Target::Node)?, start(Target::Shards)?, start(Target::Host)?] {
        has_passed &= process.wait()?.success();
    }
    if has_passed { Ok(()) } else { Err(format!("repeat it with {minutes} {seed}").into()) }
}

/// Without this, the panic of a task or a thread could go unnoticed.
fn exit_at_any_panic() {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(101);
    }));
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Shards => "shards",
            Self::Host => "host",
        })
    }
}
