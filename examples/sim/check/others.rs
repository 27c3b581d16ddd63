//! The commands `session`, `log`, `watch`, `set`, `counter` and `converge` of `sim_check`.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use quorate_kv::print_line;
use quorate_sim::check::counter::Counters;
use quorate_sim::check::log::{Logs, SentTwice};
use quorate_sim::check::models::{Counter, CounterReturn, Set, SetReturn};
use quorate_sim::check::session::Sessions;
use quorate_sim::check::set::Sets;
use quorate_sim::check::watch::Received;
use quorate_sim::check::{converge, watch};
use quorate_sim::history::{ReadError, lines};

use super::count::{Count, NothingToCheck, counted};
use super::files::{Outcome, check_each, print_verdict};

#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// Print the first cases of each violation
    #[arg(long)]
    explain: bool,
    /// Files with histories, or folders of such files
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

#[derive(clap::Args, Debug)]
pub(super) struct LogArgs {
    #[command(flatten)]
    args: Args,
    /// The clients polled the whole log, so a message that no client got is a violation
    #[arg(long)]
    read_to_the_end: bool,
}

#[derive(clap::Args, Debug)]
pub(super) struct SetArgs {
    #[command(flatten)]
    args: Args,
    /// A read that lacks an element known before it is a violation
    #[arg(long)]
    linearizable: bool,
}

#[derive(clap::Args, Debug)]
pub(super) struct ConvergeArgs {
    #[command(flatten)]
    args: Args,
    /// The time after which all copies must agree, in milliseconds after the heal
    #[arg(long, default_value_t = 10_000)]
    within_ms: u64,
}

/// The result of a file that could be checked.
struct Checked<V> {
    is_valid: bool,
    verdict: V,
    /// How much was checked, in words.
    amount: String,
}

pub(super) fn session(args: &Args) -> ExitCode {
    check_files(args, |input| {
        let history = lines::read(&Sessions, input)?;
        let amount = Count::of(&history)?.to_string();
        let verdict = Sessions.check(&history);
        Ok(Checked { is_valid: verdict.is_valid(), verdict, amount })
    })
}

pub(super) fn log(args: &LogArgs) -> ExitCode {
    check_files(&args.args, |input| {
        let mut logs = Logs::default();
        logs.is_read_to_the_end = args.read_to_the_end;
        let history = lines::read(&logs, input)?;
        let amount = Count::of(&history)?.to_string();
        let verdict = logs.check(&history)?;
        Ok(Checked { is_valid: verdict.is_valid(), verdict, amount })
    })
}

pub(super) fn watch(args: &Args) -> ExitCode {
    check_files(args, |input| {
        let (changes, watches) = watch::read(input)?;
        if watches.is_empty() {
            return Err(NothingToCheck::Empty.into());
        }
        let received = watches.iter().flat_map(|watch| &watch.received);
        let received = received.filter(|it| !matches!(it, Received::Resume(_))).count();
        if received == 0 {
            return Err(NothingToCheck::NoEvent.into());
        }
        let amount = format!(
            "{} of {} against {}",
            counted(received, "event or bookmark", "events and bookmarks"),
            counted(watches.len(), "watch", "watches"),
            counted(changes.len(), "change", "changes"),
        );
        let verdict = watch::check(&changes, &watches);
        Ok(Checked { is_valid: verdict.is_valid(), verdict, amount })
    })
}

pub(super) fn set(args: &SetArgs) -> ExitCode {
    check_files(&args.args, |input| {
        let mut sets = Sets::default();
        sets.linearizable = args.linearizable;
        let history = lines::read(&Set, input)?;
        let count = Count::of(&history)?;
        let mut results = history.spans().iter().filter_map(|span| span.outcome.returned());
        if !results.any(|it| matches!(it, SetReturn::Elements(_))) {
            return Err(NothingToCheck::NoRead(count).into());
        }
        let verdict = sets.check(&history);
        let amount = with_final_reads(count, verdict.final_reads);
        Ok(Checked { is_valid: verdict.is_valid(), verdict, amount })
    })
}

pub(super) fn counter(args: &Args) -> ExitCode {
    check_files(args, |input| {
        let history = lines::read(&Counter, input)?;
        let count = Count::of(&history)?;
        let mut results = history.spans().iter().filter_map(|span| span.outcome.returned());
        if !results.any(|it| matches!(it, CounterReturn::Found(_))) {
            return Err(NothingToCheck::NoRead(count).into());
        }
        let verdict = Counters.check(&history);
        let amount = with_final_reads(count, verdict.final_reads);
        Ok(Checked { is_valid: verdict.is_valid(), verdict, amount })
    })
}

pub(super) fn converge(args: &ConvergeArgs) -> ExitCode {
    let within = Duration::from_millis(args.within_ms);
    check_files(&args.args, |input| {
        let copies = converge::read(input)?;
        if copies.seen.is_empty() {
            return Err(NothingToCheck::Empty.into());
        }
        let after_heal = copies.seen.iter().filter(|(at, ..)| *at >= copies.healed);
        let nodes: BTreeSet<_> = after_heal.clone().map(|(_, node, _)| node).collect();
        let verdict = copies.check(within);
        // A required node that was never observed is a violation, and not a lack of data.
        if nodes.is_empty() && verdict.is_converged() {
            return Err(NothingToCheck::NoObservation.into());
        }
        let amount = format!(
            "{} of {} after the heal",
            counted(after_heal.count(), "observation", "observations"),
            counted(nodes.len(), "node", "nodes"),
        );
        Ok(Checked { is_valid: verdict.is_converged(), verdict, amount })
    })
}

/// Describes the check of a set or a counter, which needs a final read to find lost additions.
fn with_final_reads(count: Count, final_reads: usize) -> String {
    if final_reads == 0 {
        return format!("{count}; no final read, so lost additions cannot be found");
    }
    format!("{count}; {}", counted(final_reads, "final read", "final reads"))
}

/// Checks each file, and prints its name with `valid`, or with `invalid` and the violations.
fn check_files<V: Display>(
    args: &Args,
    mut check: impl FnMut(BufReader<File>) -> Result<Checked<V>, Error>,
) -> ExitCode {
    check_each(&args.files, |path| {
        let Checked { is_valid, verdict, amount } = check(BufReader::new(File::open(path)?))?;
        let words = if is_valid { "valid".to_owned() } else { format!("invalid {verdict}") };
        print_verdict(path, &words, amount);
        if args.explain {
            print_line(format!("{verdict:#}").trim_end());
        }
        Ok::<_, Error>(if is_valid { Outcome::Valid } else { Outcome::Invalid })
    })
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Open(#[from] io::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    NothingToCheck(#[from] NothingToCheck),
    #[error(transparent)]
    SentTwice(#[from] SentTwice),
}
