//! Runs a program of `drivers/`, injects the faults that it asks for, and reports its cases.

use std::process::Command;

use quorate_harness::wait;

use super::ensemble::{Ensemble, MEMBERS};
use crate::process::{COMMAND_SECONDS, Output, Process};
use crate::report::{Report, ensure};
use crate::scripts;

/// Runs `command` to its end. `drivers/README.md` describes the lines of its output.
pub(super) fn run(
    name: &str,
    command: &mut Command,
    ensemble: &mut Ensemble<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut process = Process::start(name, command)?;
    let mut injected = 0;
    while let Step::Inject(fault) = wait::until(STEP_SECONDS, || next_step(&mut process, injected))?
    {
        inject(&fault, ensemble).map_err(|why| format!("{fault}: {why}"))?;
        process.send("done\n")?;
        injected += 1;
    }
    let output = process.finish(COMMAND_SECONDS)?;
    let mut verdicts = Vec::new();
    for line in output.stdout.lines().filter(|line| !line.starts_with(FAULT)) {
        match line.strip_prefix(DIFFERENCE) {
            Some(reason) => report.difference(reason),
            None => verdicts.push(line),
        }
    }
    scripts::report_cases(name, Output { stdout: verdicts.join("\n"), ..output }, report)
}

enum Step {
    Inject(String),
    Finish,
}

fn next_step(process: &mut Process, injected: usize) -> Result<Step, String> {
    if process.ensure_running().is_err() {
        return Ok(Step::Finish);
    }
    let stdout = process.stdout()?;
    let complete_lines = stdout.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    let fault = complete_lines.filter_map(|line| line.strip_prefix(FAULT)).nth(injected);
    Ok(Step::Inject(fault.ok_or("the program still runs")?.to_owned()))
}

fn inject(fault: &str, ensemble: &mut Ensemble<'_>) -> Result<(), String> {
    match fault {
        "kill the leader" => {
            let old = ensemble.leader()?;
            ensemble.processes.kill(&[old])?;
            ensure(ensemble.leader()? != old, "the killed leader still answers")
        }
        "kill the followers" => {
            let leader = ensemble.leader()?;
            let followers: Vec<_> = MEMBERS.into_iter().filter(|&it| it != leader).collect();
            ensemble.processes.kill(&followers)
        }
        "restart" => ensemble.start(),
        _ => Err("no fault has this name".to_owned()),
    }
}

const FAULT: &str = "fault: ";
const DIFFERENCE: &str = "differs: ";

/// The time limit for a program to ask for its next fault, or to end.
const STEP_SECONDS: u64 = 600;
