//! Prints the result of a command, and the progress of long ones.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate::NodeId;
use serde_json::{Value, json};

use crate::secrets;

/// The result of a command, for people and for programs.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) json: Value,
    /// False if the command has found a problem.
    pub(crate) is_good: bool,
}

pub(crate) type Outcome<T = Report> = Result<T, Box<dyn Error>>;

/// The stream for a report.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Output,
    Error,
}

impl Report {
    pub(crate) const fn good(text: String, json: Value) -> Self {
        Self { text, json, is_good: true }
    }
}

/// Prints `outcome`, and returns the exit code.
pub(crate) fn print(outcome: Outcome, is_json: bool, stream: Stream) -> ExitCode {
    let outcome = outcome.map_err(|error| secrets::hide(&explain(&*error)));
    let (text, stream, is_good) = match outcome {
        Ok(report) if is_json => (report.json.to_string(), stream, report.is_good),
        Ok(report) => (printable(&report.text), stream, report.is_good),
        Err(error) if is_json => (json!({ "error": error }).to_string(), stream, false),
        Err(error) => (printable(&format!("quorate: {error}")), Stream::Error, false),
    };
    let written = match stream {
        Stream::Output => writeln!(io::stdout(), "{}", text.trim_end()),
        Stream::Error => writeln!(io::stderr(), "{}", text.trim_end()),
    };
    // A reader such as `head` may close the pipe early.
    let is_written = written.err().is_none_or(|error| error.kind() == io::ErrorKind::BrokenPipe);
    if is_good && is_written { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the help or a mistake in the arguments, and returns the exit code.
pub(crate) fn print_usage(error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let hidden = secrets::hide(&text);
    // Only clap prints in color. A closed stream leaves no way to report a failure.
    _ = if hidden == text { error.print() } else { write!(io::stderr(), "{hidden}") };
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(u8::MAX))
}

/// Returns a spinner with a message, which is visible only on a terminal.
pub(crate) fn spinner(message: String) -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {elapsed} {wide_msg}");
    let spinner = ProgressBar::new_spinner().with_style(style.expect("the template is valid"));
    spinner.enable_steady_tick(TICK);
    spinner.with_message(message).with_finish(ProgressFinish::AndClear)
}

/// Returns a bar for a transfer of `bytes`, which is visible only on a terminal.
pub(crate) fn bar(message: &'static str, bytes: Option<u64>) -> ProgressBar {
    let (bar, template) = match bytes {
        Some(bytes) => (ProgressBar::new(bytes), "{msg} {bar:30} {bytes}/{total_bytes} {eta}"),
        None => (ProgressBar::no_length(), "{msg} {bytes} {bytes_per_sec}"),
    };
    let style = ProgressStyle::with_template(template).expect("the template is valid");
    bar.with_style(style).with_message(message).with_finish(ProgressFinish::AndClear)
}

/// Returns `rows` in columns. The first row has the headings.
pub(crate) fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let width_of = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width_of(column).unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  "));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// Replaces control characters, so that the text of a node cannot steer the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(|character: char| character.is_control() && character != '\n', "?")
}

/// Returns an error with all its causes.
pub(crate) fn explain(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Returns each problem once, after all the nodes that have it.
pub(crate) fn group(problems: impl IntoIterator<Item = (NodeId, String)>) -> Vec<String> {
    let mut nodes: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, problem) in problems {
        nodes.entry(problem).or_default().insert(node);
    }

    let mut lines = Vec::new();
    for (problem, nodes) in nodes {
        let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        lines.push(format!("{}: {problem}", names.join(", ")));
    }
    lines
}

const TICK: Duration = Duration::from_millis(200);
