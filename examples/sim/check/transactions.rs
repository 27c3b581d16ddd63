//! The commands `sim_check list-append` and `sim_check rw-register`.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;

use quorate_kv::print_line;
use quorate_sim::check::transactions::{
    ConsistencyModel, ListAppend, RwRegister, Verdict, WrittenTwice,
};
use quorate_sim::history::{ReadError, transactions};

use super::count::{Count, NothingToCheck};
use super::files::{Outcome, check_each, print_verdict};

#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// The isolation level to check, such as serializable, snapshot, read-committed or
    /// strong-snapshot
    #[arg(long, default_value = "strict-serializable")]
    model: ConsistencyModel,
    /// Assume that each register is linearizable. Models with real-time order imply this
    #[arg(long)]
    linearizable_keys: bool,
    /// Print one case of each anomaly, and the strongest models that the history permits
    #[arg(long)]
    explain: bool,
    /// Files with histories, or folders of such files
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// The objects that the transactions read and write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Lists,
    Registers,
}

pub(super) fn run(kind: Kind, args: &Args) -> ExitCode {
    check_each(&args.files, |path| {
        let input = BufReader::new(File::open(path)?);
        let (count, verdict) = match kind {
            Kind::Lists => {
                let history = transactions::read(&ListAppend, input)?;
                (Count::of(&history)?, ListAppend.check(&history)?)
            }
            Kind::Registers => {
                let mut checker = RwRegister::default();
                checker.linearizable_keys = args.linearizable_keys;
                let history = transactions::read(&checker, input)?;
                (Count::of(&history)?, checker.check(&history)?)
            }
        };
        let outcome = outcome(&verdict, args.model);
        let word = match outcome {
            Outcome::Valid => "valid".to_owned(),
            Outcome::Invalid => {
                let names = verdict.against(args.model).map(|it| it.kind.to_string());
                format!("invalid {}", names.collect::<Vec<_>>().join(" "))
            }
            Outcome::Unknown => "unknown".to_owned(),
        };
        print_verdict(path, &word, count);
        if args.explain && !verdict.anomalies().is_empty() {
            print_line(format!("{verdict:#}").trim_end());
        }
        Ok::<_, Error>(outcome)
    })
}

fn outcome(verdict: &Verdict, model: ConsistencyModel) -> Outcome {
    if !verdict.permits(model) {
        Outcome::Invalid
    } else if verdict.is_complete() {
        Outcome::Valid
    } else {
        Outcome::Unknown
    }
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
    WrittenTwice(#[from] WrittenTwice),
}
