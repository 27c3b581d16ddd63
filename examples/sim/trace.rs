//! Draws a recorded run, as an interactive web page, as a picture, or as a log for `ShiViz`.
//!
//! ```text
//! cargo example sim_trace -- trace.jsonl --html out.html --svg out.svg --shiviz out.log
//! ```
//!
//! Without a file, the program records, draws and checks an example. If a file is invalid, the
//! error names the line and the field, and the exit code is 2.

use std::error::Error;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgGroup, Parser};
use quorate_sim::Recording;
use quorate_sim::recording::{Event, Kind, Why};

/// Draw a recorded run
#[derive(Debug, Parser)]
#[command(name = "sim_trace", override_usage = USAGE)]
#[command(group(ArgGroup::new("picture").multiple(true)))]
struct Cli {
    /// The recording, as JSON lines
    #[arg(requires = "picture")]
    trace: Option<PathBuf>,
    /// Write a web page with a filter, in one file
    #[arg(long, group = "picture", requires = "trace")]
    html: Option<PathBuf>,
    /// Write a picture as SVG
    #[arg(long, group = "picture", requires = "trace")]
    svg: Option<PathBuf>,
    /// Write a log with vector clocks for ShiViz
    #[arg(long, group = "picture", requires = "trace")]
    shiviz: Option<PathBuf>,
}

const USAGE: &str = "sim_trace TRACE <--html FILE | --svg FILE | --shiviz FILE>..
       sim_trace            (records, draws and checks an example)";

fn main() -> ExitCode {
    let cli = Cli::parse();
    let done = match &cli.trace {
        Some(trace) => draw(trace, &cli),
        None => demonstrate(),
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    eprint!("sim_trace: {error}");
    let mut source = error.source();
    while let Some(cause) = source {
        eprint!(": {cause}");
        source = cause.source();
    }
    eprintln!();
    ExitCode::from(2)
}

/// An error in a file.
#[derive(Debug, thiserror::Error)]
#[error("{}", path.display())]
struct InFile<E: Error + 'static> {
    path: PathBuf,
    source: E,
}

/// Adds the path of the file to an error.
fn in_file<E: Error>(path: &Path) -> impl FnOnce(E) -> InFile<E> {
    let path = path.to_owned();
    |source| InFile { path, source }
}

fn draw(trace: &Path, cli: &Cli) -> Result<(), Box<dyn Error>> {
    let file = File::open(trace).map_err(in_file(trace))?;
    let recording = Recording::read(BufReader::new(file)).map_err(in_file(trace))?;
    let write = |path: &Option<PathBuf>, draw: fn(&Recording) -> String| match path {
        Some(path) => fs::write(path, draw(&recording)).map_err(in_file(path)),
        None => Ok(()),
    };
    write(&cli.html, Recording::to_html)?;
    write(&cli.svg, Recording::to_svg)?;
    write(&cli.shiviz, Recording::to_shiviz)?;
    let name = &recording.name;
    let count = recording.events.len();
    let seed = recording.seed;
    print_line(format_args!("{name}: {count} events, seed {seed}"));
    Ok(())
}

/// Writes an example to a file, draws it, and checks the pictures.
fn demonstrate() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::Builder::new().prefix("sim_trace").tempdir()?.keep();
    let path = |name: &str| folder.join(name);
    let recording = vote();
    recording.write(BufWriter::new(File::create(path("trace.jsonl"))?))?;
    let trace = path("trace.jsonl");
    let cli = Cli {
        trace: None,
        html: Some(path("trace.html")),
        svg: Some(path("trace.svg")),
        shiviz: Some(path("trace.log")),
    };
    draw(&trace, &cli)?;
    print_line(format_args!("drawn in {}", folder.display()));

    assert_eq!(Recording::read(BufReader::new(File::open(&trace)?))?, recording);
    let html = fs::read_to_string(path("trace.html"))?;
    let svg = fs::read_to_string(path("trace.svg"))?;
    for picture in [&html, &svg] {
        assert_eq!(picture.matches("<g class=\"m arrow ").count(), 2 + 2); // two in the legend
        assert_eq!(picture.matches("<g class=\"m lost c").count(), 1);
        assert!(picture.contains("leader 2, 4ms to the end"));
    }
    assert!(html.contains("id=\"violation\"") && !html.contains("http:"));
    let log = fs::read_to_string(path("trace.log"))?;
    assert!(log.contains("n1 {\"n1\":6,\"n2\":2}\nrecv #3 from n2: Granted: term 2"), "{log}");
    Ok(())
}

/// Returns a recording in which two of three nodes elect a leader, and a law is broken.
fn vote() -> Recording {
    let plan = serde_json::json!({ "loss": "1 in 3" });
    let mut recording = Recording::new("a vote", 7, plan).node(1, "n1").node(2, "n2").node(3, "n3");
    let message = |class: &str| (class.to_owned(), "term 2".to_owned());
    let mut at = |millis: u64, node: u64, kind| {
        recording.push(Event::new(millis * 1_000_000, node, kind));
    };
    at(0, 1, Kind::Timeout { text: "election".to_owned() });
    at(0, 1, Kind::Badge { role: "candidate".to_owned(), number: 2 });
    for (id, to) in [(1, 2), (2, 3)] {
        let (class, text) = message("Vote");
        at(1, 1, Kind::Send { id, to, class, text });
    }
    let (class, text) = message("Vote");
    at(2, 2, Kind::Recv { id: 1, from: 1, class, text });
    let (class, text) = message("Granted");
    at(2, 2, Kind::Send { id: 3, to: 1, class, text });
    let (class, text) = message("Vote");
    at(3, 1, Kind::Lost { id: 2, to: 3, class, text, why: Why::Loss });
    let (class, text) = message("Granted");
    at(4, 1, Kind::Recv { id: 3, from: 2, class, text });
    at(4, 1, Kind::Badge { role: "leader".to_owned(), number: 2 });
    let law = "all nodes get the request".to_owned();
    let text = "n3 did not get it".to_owned();
    recording.push(Event::new(5_000_000, None, Kind::Violation { law, text }));
    recording
}

/// Prints a line. A closed pipe, as left by `head`, does not change the exit code.
fn print_line(text: impl Display) {
    if let Err(error) = writeln!(io::stdout(), "{text}") {
        assert!(error.kind() == io::ErrorKind::BrokenPipe, "cannot print: {error}");
    }
}
