//! A program that inspects, checks and copies logs, and runs commands on one.
//!
//! ```text
//! quorate-wal inspect DIR [--frames] [--json]   lists segments, and their frames
//! quorate-wal verify DIR                        checks every byte
//! quorate-wal repair DIR --out DIR2 [--salvage] copies the undamaged records into a new log
//! quorate-wal shell                             runs commands from standard input, one a line
//! ```
//!
//! `repair` copies the records before the first missing one, with `--salvage` also the later ones.
//!
//! Exit code 0: the log is intact. 1: its tail is torn, and no certified record is lost. 2: it
//! is corrupt, or `repair` lost records. 3: wrong arguments, no log, or an error of the disk.

mod inspect;
mod shell;

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, BufRead, StdoutLock, Write};
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;

use quorate_wal::data_dir::DataDir;
use quorate_wal::inspect::{Inspection, Verdict};
use quorate_wal::maintenance::{Copied, CopyError};
use quorate_wal::{Config, Directory, Index, Instant, OpenError, Wal, copy, salvage};

use crate::shell::Shell;

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (command, rest) = arguments.split_first().unzip();
    let done = match (command.and_then(|it| it.to_str()), rest.unwrap_or_default()) {
        (Some("inspect"), rest) => inspect::run(rest),
        (Some("verify"), [path]) => verify(path),
        (Some("repair"), [path, option, out]) if option == "--out" => {
            repair(path, out.as_ref(), copy)
        }
        (Some("repair"), [path, option, out, more]) if option == "--out" && more == "--salvage" => {
            repair(path, out.as_ref(), salvage)
        }
        (Some("shell"), []) => run_shell(io::stdin().lock()),
        (Some("-h" | "--help"), []) => print(FINE, |out| writeln!(out, "{USAGE}")),
        (Some("-V" | "--version"), []) => print(FINE, |out| writeln!(out, "{VERSION}")),
        _ => Err(USAGE.into()),
    };
    ExitCode::from(done.unwrap_or_else(|error| {
        let mut text = format!("quorate-wal: {error}\n");
        let mut source = error.source();
        while let Some(error) = source {
            text += &format!("  because {error}\n");
            source = error.source();
        }
        // If standard error is closed, only the exit code reports the error.
        _ = io::stderr().write_all(text.as_bytes());
        OTHER
    }))
}

/// The exit code, or the error to print.
type Done = Result<u8, Box<dyn Error>>;

/// Prints what `write` writes, and returns `code`. Ignores that the reader has closed the pipe, as
/// `head` does.
fn print(code: u8, write: impl FnOnce(&mut StdoutLock<'_>) -> io::Result<()>) -> Done {
    match write(&mut io::stdout().lock()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(code),
    }
}

/// Opens an existing directory. `Directory::new` would create a missing one.
fn folder(path: &OsStr) -> Result<Directory, Box<dyn Error>> {
    if !Path::new(path).is_dir() {
        return Err(format!("{} is not a directory", path.display()).into());
    }
    Ok(Directory::new(path)?)
}

const fn exit_code(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Whole(_) => FINE,
        Verdict::Torn(..) => TORN,
        Verdict::Refused(OpenError::Unsupported(_)) => OTHER,
        Verdict::Damaged(..) | Verdict::Refused(_) => CORRUPT,
        _ => OTHER,
    }
}

fn verify(path: &OsStr) -> Done {
    let mut found = quorate_wal::inspect::log(&folder(path)?)?;
    let synced_end = marked_end(path, &found)?;
    if lost_end(&found.verdict, synced_end).is_some() {
        // A running node may have moved its mark during the inspection.
        found = quorate_wal::inspect::log(&folder(path)?)?;
    }

    let lost = lost_end(&found.verdict, synced_end);
    print(if lost.is_some() { CORRUPT } else { exit_code(&found.verdict) }, |out| {
        for damage in found.segments.iter().flat_map(|segment| &segment.damaged) {
            writeln!(out, "damaged: {damage}")?;
        }
        writeln!(out, "{}", found.verdict)?;
        if let Some(Range { start, end }) = lost {
            writeln!(out, "lost records {start}..{end}, which the file MARK shows as synced")?;
        }
        Ok(())
    })
}

/// Returns the end of the synced records according to the file `MARK`, or 0. The segments alone do
/// not show that the newest one is missing.
fn marked_end(path: &OsStr, found: &Inspection) -> Result<Index, Box<dyn Error>> {
    let directory = DataDir::new(folder(path)?);
    let end = found.segments.iter().find_map(|segment| directory.marked_end(segment.log_id));
    Ok(end.unwrap_or(Index(0)))
}

/// Returns the synced records after the end of a log that opens.
fn lost_end(verdict: &Verdict, synced_end: Index) -> Option<Range<Index>> {
    match verdict {
        Verdict::Whole(range) | Verdict::Torn(range, _) | Verdict::Damaged(range, _) => {
            Some(range.end..synced_end).filter(|lost| !lost.is_empty())
        }
        _ => None,
    }
}

/// Runs the shell until its input ends, or its output is closed. An open log is dropped then.
#[expect(clippy::disallowed_methods, reason = "the log gets its time from the program")]
fn run_shell(input: impl BufRead) -> Done {
    let mut shell = Shell::new(|path| Directory::for_log(path).map_err(io::Error::other));
    let start = std::time::Instant::now();
    print(FINE, |out| {
        for line in input.lines() {
            shell.handle_timeout(Instant::default() + start.elapsed());
            if let Some(answer) = shell.run(&line?) {
                writeln!(out, "{answer}")?;
            }
        }
        Ok(())
    })
}

type CopyLog = fn(&Directory, &Wal) -> Result<Copied, CopyError>;

fn repair(path: &OsStr, out: &Path, copy: CopyLog) -> Done {
    let from = folder(path)?;
    let found = quorate_wal::inspect::log(&from)?;
    let synced_end = marked_end(path, &found)?;
    let verdict = found.verdict;
    if exit_code(&verdict) == OTHER {
        return Err(verdict.to_string().into());
    }

    check_new(out)?;
    let (to, _) = Wal::open(out, widest_config())?;
    let mut copied = copy(&from, &to)?;
    to.close()?;
    copied.found_end = copied.found_end.max(synced_end);

    let has_lost = copied.lost().next().is_some();
    print(if has_lost { CORRUPT } else { exit_code(&verdict) }, |out| {
        for damage in &copied.damaged {
            writeln!(out, "damaged: {damage}")?;
        }
        writeln!(out, "{verdict}")?;
        writeln!(out, "copied records {}..{}", copied.range.start, copied.range.end)?;
        for row in &copied.doubtful {
            writeln!(out, "doubtful records {}..{}: may have been truncated", row.start, row.end)?;
        }
        copied.lost().try_for_each(|it| writeln!(out, "lost records {}..{}", it.start, it.end))
    })
}

/// Refuses a directory with files of a log, because opening it would change that log. It may be the
/// corrupt one.
fn check_new(out: &Path) -> Result<(), Box<dyn Error>> {
    let entries = match fs::read_dir(out) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        let stem = name.strip_suffix(".tmp").unwrap_or(&name);
        let is_of_log = [".wal", ".cut", ".snapshot"].iter().any(|end| stem.ends_with(end));
        if is_of_log || ["LOCK", "SNAPSHOTS"].contains(&stem) {
            return Err(format!("{} is not a new directory: it has {name}", out.display()).into());
        }
    }
    Ok(())
}

/// Returns a configuration with the highest limits, so that each record and batch fits.
fn widest_config() -> Config {
    let mut config = Config::default();
    config.record_bytes_max = 1 << 30;
    config.batch_bytes_max = 1 << 30;
    config.state_bytes_max = 16 << 20;
    config.backlog_bytes_max = 1 << 30;
    config
}

const USAGE: &str = "\
usage: quorate-wal inspect DIR [--frames] [--json]
       quorate-wal verify DIR
       quorate-wal repair DIR --out DIR2 [--salvage]
       quorate-wal shell
       quorate-wal --version";

const VERSION: &str = concat!("quorate-wal ", env!("CARGO_PKG_VERSION"));

const FINE: u8 = 0;
const TORN: u8 = 1;
const CORRUPT: u8 = 2;
const OTHER: u8 = 3;
