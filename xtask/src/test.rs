//! Runs what `cargo test --workspace` leaves out: the examples with their tests, and the campaigns.
//!
//! A campaign is a test with `#[ignore = "campaign"]`, or all seeds of a simulation that calls
//! `campaign::seeds`. The test programs are those of `cargo test --workspace`, so they are not
//! built twice.

mod campaigns;

use std::iter;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use clap::Args;

use crate::programs::{self, Program};
use crate::tree::{Package, Tree};
use crate::{shell, sim};

pub(crate) use campaigns::findings;

/// The programs that `cargo xtask test` runs. Default: the examples and the campaigns.
#[derive(Args, Debug)]
pub struct Choice {
    /// Runs only the examples.
    #[arg(long, conflicts_with = "all")]
    examples: bool,
    /// Also runs all other tests, with more cases, and the simulations with further seeds.
    #[arg(long)]
    all: bool,
}

/// Runs the examples, which check their own results, and the campaigns in the workspace at `root`.
///
/// # Errors
///
/// If the build, a test or an example fails. The error has their names.
pub fn run(root: &Path, choice: &Choice) -> Result<(), String> {
    let tree = Tree::read(root).map_err(|error| format!("the sources are unreadable: {error}"))?;
    let mut build = shell::cargo(root);
    build.args(["test", "--workspace", "--features", "examples", "--no-run", "--quiet"]);

    let (mut examples, mut tests) = (Vec::new(), Vec::new());
    for program in &programs::build(&mut build)? {
        let folder = program.folder();
        let dir = folder.strip_prefix(root).unwrap_or(folder).display().to_string();
        let named = |command| (format!("{dir} {}", program.name()), command);
        if program.is_example() {
            examples.extend(example(program).map(named));
            continue;
        }

        if is_test_of_example(program, &tree, &dir) {
            examples.push(named(program.command()));
        }
        if !choice.examples {
            tests.extend(campaigns_of(program, &tree, &dir).into_iter().map(named));
        }
        if choice.all {
            tests.extend(full_tests_of(program, &dir).into_iter().map(named));
        }
    }

    // Most examples wait, and most campaigns end with one long test. Together they fill two cores.
    let examples = Mutex::new(examples.into_iter());
    let next_example = || examples.lock().expect("taking a command does not panic").next();
    let failed = thread::scope(|scope| {
        let workers =
            [(); EXAMPLES_AT_ONCE].map(|()| scope.spawn(|| failures(iter::from_fn(next_example))));
        let mut failed = failures(tests);
        for worker in workers {
            failed.extend(worker.join().expect("running a command does not panic"));
        }
        failed
    });
    if failed.is_empty() { Ok(()) } else { Err(format!("these failed: {}", failed.join(", "))) }
}

/// Returns the command that runs an example, or `None` if the example would not end.
fn example(program: &Program) -> Option<Command> {
    let mut command = program.command();
    match program.name() {
        // A server, which runs until it is interrupted.
        "node_http" => return None,
        // It runs for 30 minutes, by `cargo xtask soak`.
        "soak" => return None,
        "kv" => _ = command.args(["--json", "--writes", "2000"]),
        _ => {}
    }
    Some(command)
}

/// Returns whether `cargo test` leaves the program out, because it needs the feature `examples`.
fn is_test_of_example(program: &Program, tree: &Tree, dir: &str) -> bool {
    let is_gated = |package: Package<'_>| {
        let needs_feature = |line| line == "required-features = [\"examples\"]";
        package.dir == dir && package.section("[test]").any(needs_feature)
    };
    !program.has_unit_tests() && tree.packages().any(is_gated)
}

/// Returns the commands for the campaigns in a test program of the package in `dir`.
fn campaigns_of(program: &Program, tree: &Tree, dir: &str) -> Vec<Command> {
    let mut commands = Vec::new();
    let ignored = campaigns::ignored_tests(tree, dir);
    if !ignored.is_empty() && !program.has_unit_tests() {
        let mut command = program.command();
        command.arg("--ignored").args(ignored);
        commands.push(command);
    }

    if program.name() == WITH_SIMULATIONS && campaigns::has_further_seeds(tree, dir) {
        // `Program::command` sets `CAMPAIGN`, so these tests run all their seeds.
        let mut command = program.command();
        command.arg(campaigns::SIMULATIONS);
        commands.push(command);
    }
    commands
}

/// Returns the commands for all tests of a program, and for further seeds of its simulations.
fn full_tests_of(program: &Program, dir: &str) -> Vec<Command> {
    let mut commands = vec![program.command()];
    if program.name() == WITH_SIMULATIONS {
        for (tests, seeds) in sim::full_tests(dir) {
            let mut command = program.command();
            command.arg(tests).env("SEEDS", format!("0..{seeds}"));
            commands.push(command);
        }
    }
    commands
}

/// Runs one command after the other, and prints the output and the time of each at its end. Returns
/// the names of those that fail.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
fn failures(commands: impl IntoIterator<Item = (String, Command)>) -> Vec<String> {
    let mut failed = Vec::new();
    for (name, mut command) in commands {
        println!("--- {name}");
        let began = Instant::now();
        let (has_passed, output) = match command.output() {
            Ok(ended) => (ended.status.success(), [ended.stdout, ended.stderr].concat()),
            Err(error) => (false, format!("{error}\n").into_bytes()),
        };

        let output = String::from_utf8_lossy(&output);
        println!("{output}--- {name}: {:.1} s", began.elapsed().as_secs_f64());
        if !has_passed {
            failed.push(name);
        }
    }
    failed
}

const EXAMPLES_AT_ONCE: usize = 3;

/// The test program of a crate that has its module `simulation`.
const WITH_SIMULATIONS: &str = "main";
