//! The command `sim_check linear`: checks whether histories are linearizable.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::ValueEnum;
use quorate_kv::print_line;
use quorate_sim::History;
use quorate_sim::check::models::{Counter, Kv, Lock, Queue, Register, Set, Stack, Versioned};
use quorate_sim::check::{At, Each, Linearizable, Model, Verdict, Whole};
use quorate_sim::history::{ReadError, Vocabulary, jepsen, kv, lines, load};

use super::count::{Count, NothingToCheck};
use super::files::{Outcome, check_each, print_verdict};

#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// The object that the clients used
    #[arg(long, value_enum)]
    model: ModelName,
    /// The format of the files
    #[arg(long, value_enum, default_value = "lines")]
    format: Format,
    /// Check all keys together. This is slower, and has the same result
    #[arg(long)]
    no_partition: bool,
    /// Print why a history is not linearizable, as a table of intervals
    #[arg(long)]
    explain: bool,
    /// The maximum number of steps for a file
    #[arg(long, default_value_t = 200_000_000)]
    max_steps: u64,
    /// The maximum memory for a file, in MiB
    #[arg(long, default_value_t = 1024)]
    max_mib: usize,
    /// Files with histories, or folders of such files
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ModelName {
    /// read, write, cas
    Register,
    /// read, write, cas; each answer has a version
    Versioned,
    /// get, put, append, delete, cas
    Kv,
    /// add, remove, contains, read
    Set,
    /// enqueue, dequeue, len
    Queue,
    /// push, pop, len
    Stack,
    /// add, read
    Counter,
    /// acquire with a fencing token, release
    Lock,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    /// Jepsen logs of a register
    Jepsen,
    /// Logs of a key-value store, in the format of porcupine
    Kv,
    /// JSON lines, one for each call and each return
    Lines,
    /// The output of `kv load --history`
    Load,
}

pub(super) fn run(args: &Args) -> ExitCode {
    match args.model {
        ModelName::Register => check_files(args, Register),
        ModelName::Versioned => check_files(args, Versioned),
        ModelName::Kv => check_files(args, Kv),
        ModelName::Set => check_files(args, Set),
        ModelName::Queue => check_files(args, Queue),
        ModelName::Stack => check_files(args, Stack),
        ModelName::Counter => check_files(args, Counter),
        ModelName::Lock => check_files(args, Lock),
    }
}

fn check_files<M>(args: &Args, model: M) -> ExitCode
where
    M: Model<Operation: Display, Return: Display> + Copy,
    M: Vocabulary<Operation = <M as Model>::Operation, Return = <M as Model>::Return>,
{
    check_each(&args.files, |path| {
        let history = read(path, args.format, &Each(model)).map_err(|error| {
            // Other formats are tried only for files, because a pipe cannot be read twice.
            if !path.is_file() {
                return error;
            }
            error.with_fitting(|format| read(path, format, &Each(model)).is_ok())
        })?;
        let count = Count::of(&history)?;
        let verdict = if args.no_partition {
            check(args, Linearizable::whole(Whole(Each(model))), &history)
        } else {
            check(args, Linearizable::by_key(Each(model)), &history)
        };
        let (word, outcome) = match verdict {
            Verdict::Linearizable => ("linearizable", Outcome::Valid),
            Verdict::Violation(_) => ("not linearizable", Outcome::Invalid),
            Verdict::Unknown { .. } => ("unknown", Outcome::Unknown),
        };
        print_verdict(path, word, count);
        match verdict {
            Verdict::Violation(why) if args.explain => print_line(why.to_string().trim_end()),
            Verdict::Unknown { spent } if args.explain => {
                print_line(format_args!("after {spent} steps"));
            }
            _ => {}
        }
        Ok::<_, Error>(outcome)
    })
}

fn check<M>(
    args: &Args,
    checker: Linearizable<M>,
    history: &History<M::Operation, M::Return>,
) -> Verdict
where
    M: Model<Operation: Display, Return: Display>,
{
    let max_bytes = args.max_mib.saturating_mul(1 << 20);
    checker.max_steps(args.max_steps).max_bytes(max_bytes).check(history)
}

type Of<V> = History<<V as Vocabulary>::Operation, <V as Vocabulary>::Return>;

fn read<M: Vocabulary>(
    path: &Path,
    format: Format,
    vocabulary: &Each<M>,
) -> Result<Of<Each<M>>, Error>
where
    Each<M>: Vocabulary<Operation = At<M::Operation>, Return = M::Return>,
{
    let input = BufReader::new(File::open(path)?);
    let history = match format {
        Format::Jepsen => jepsen::read(vocabulary, input),
        Format::Kv => kv::read(vocabulary, input),
        Format::Lines => lines::read(vocabulary, input),
        Format::Load => load::read(vocabulary, input),
    };
    let history = history?;
    if history.spans().is_empty() { Err(Error::Empty) } else { Ok(history) }
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Open(#[from] io::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    NothingToCheck(#[from] NothingToCheck),
    #[error("no operations found")]
    Empty,
    #[error("no operations found in any of the formats jepsen, kv, lines and load")]
    EmptyInAllFormats,
    #[error("{error}, but the file can be read with --format {format}")]
    OtherFormat { error: Box<Self>, format: String },
}

impl Error {
    /// Adds the name of another format to the error, if the file can be read in that format.
    fn with_fitting(self, mut fits: impl FnMut(Format) -> bool) -> Self {
        let format = Format::value_variants().iter().find(|format| fits(**format));
        match (self, format.and_then(Format::to_possible_value)) {
            (error @ Self::Open(_), _) => error,
            (Self::Empty, None) => Self::EmptyInAllFormats,
            (error, None) => error,
            (error, Some(format)) => {
                Self::OtherFormat { error: Box::new(error), format: format.get_name().to_owned() }
            }
        }
    }
}
