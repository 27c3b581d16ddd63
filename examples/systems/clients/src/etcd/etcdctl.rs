//! Runs the commands of `etcdctl/commands.txt` against both servers, and compares the results.

mod normalize;
mod script;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_harness::{free_port, wait};

use self::normalize::Names;
use self::script::{Case, Step};
use super::cluster::{Cluster, FOUNDERS, Server, Setup};
use crate::process::{self, COMMAND_SECONDS, Output, Process};
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

/// Runs all cases that `program`, an `etcdctl` of this `version`, has the flags for.
pub(super) fn compare(
    setup: Setup<'_>,
    program: &Path,
    version: &str,
    report: &mut Report,
) -> Result<(), String> {
    let cases = script::parse(script::COMMANDS)?;
    let mut control = Runner::new(Setup { server: Server::Etcd, ..setup }, program)?;
    let mut ours = Runner::new(setup, program)?;
    for case in cases.iter().filter(|case| case.only.is_none_or(|only| only == version)) {
        // Both run even if one fails, so that the stores stay equal.
        let expected = control.run(case).map_err(|why| format!("etcd: {why}"));
        let found = ours.run(case);
        report.case(&case.name(), expected.and_then(|expected| judge(case, &found?, &expected)));
        if let Some(difference) = &case.difference {
            report.difference(difference.reason);
        }
        ours.cluster.processes.ensure_running()?;
    }
    Ok(())
}

/// The normalized result of a command.
#[derive(Debug, PartialEq)]
struct Outcome {
    code: Option<i32>,
    error: String,
    stdout: String,
}

fn judge(case: &Case<'_>, found: &Outcome, control: &Outcome) -> Result<(), String> {
    // Without a handler for SIGTERM, an interrupted command has no exit code.
    let has_succeeded = control.code == Some(0) || case.is_interrupted && control.code.is_none();
    let is_as_stated = match case.failure {
        Some(text) => !has_succeeded && control.error.contains(text),
        None => has_succeeded,
    };
    ensure(is_as_stated, &format!("etcd contradicts the script: {control:?}"))?;
    match &case.difference {
        Some(difference) => {
            ensure(found != control, "the listed difference does not exist")?;
            ensure_contains(&format!("{}{}", found.stdout, found.error), difference.text)
        }
        None => ensure_equal(found, control),
    }
}

/// Runs cases against one server.
struct Runner<'a> {
    program: &'a Path,
    cluster: Cluster<'a>,
    /// The destination of `make-mirror`.
    _mirror: Cluster<'a>,
    variables: BTreeMap<String, String>,
    names: Names,
}

impl<'a> Runner<'a> {
    fn new(setup: Setup<'a>, program: &'a Path) -> Result<Self, String> {
        let cluster = Cluster::found(setup, "store")?;
        let mirror = Cluster::found(setup, "mirror")?;
        let leader = cluster.leader()?;
        if leader != 1 {
            cluster.run(&[leader], &format!("move-leader {:x}", cluster.id(1)?))?;
        }
        let puts = |count| (0..count).map(|key| format!("put many/{key} x\n")).collect();
        let variables = BTreeMap::from([
            ("mirror".to_owned(), mirror.endpoints(&[1])),
            ("500-kB".to_owned(), "x".repeat(500_000)),
            ("128-puts".to_owned(), puts(128)),
            ("129-puts".to_owned(), puts(129)),
        ]);
        let mut names = Names::default();
        names.add_version(super::CONTROL_VERSION);
        names.add_version(super::REPORTED_VERSION);
        let mut runner = Self { program, cluster, _mirror: mirror, variables, names };
        runner.define_id("cluster", runner.cluster.status(1, "/header/cluster_id")?);
        for number in FOUNDERS {
            runner.define_id(&format!("id{number}"), runner.cluster.id(number)?);
            runner.define_url(&format!("n{number}"), runner.cluster.client_port(number));
            runner.define_url(&format!("peer{number}"), runner.cluster.peer_port(number));
        }
        runner.define_url("peer4", free_port());
        runner.define_url("peer5", free_port());
        Ok(runner)
    }

    fn run(&mut self, case: &Case<'_>) -> Result<Outcome, String> {
        let output = self.execute(case)?;
        if let Some(name) = case.defines {
            let word = output.stdout.split_whitespace().nth(1).unwrap_or_default();
            let id = u64::from_str_radix(word, 16);
            self.define_id(name, id.map_err(|_| format!("no id is printed: {}", output.stderr))?);
        }
        let mut stdout = self.names.normalize(&output.stdout);
        stdout = normalize::mask_columns(&stdout, &case.varying_columns);
        if case.is_unordered {
            stdout = normalize::sort_lines(&stdout);
        }
        let error = self.names.normalize(&normalize::error_lines(&output.stderr));
        Ok(Outcome { code: output.code, error, stdout })
    }

    fn define_id(&mut self, name: &str, id: u64) {
        self.variables.insert(name.to_owned(), format!("{id:x}"));
        self.names.add_id(name, id);
    }

    fn define_url(&mut self, name: &str, port: u16) {
        self.variables.insert(name.to_owned(), format!("http://127.0.0.1:{port}"));
        self.names.add_port(name, port);
    }

    /// Returns the output of the command, followed by that of the commands in its steps.
    fn execute(&self, case: &Case<'_>) -> Result<Output, String> {
        let process = self.spawn(case.command)?;
        let run = |line| self.spawn(line)?.finish(COMMAND_SECONDS)?.success();
        let mut further_output = String::new();
        let mut rival = None;
        for step in &case.steps {
            match *step {
                Step::Input(text) => process.send(&self.expand(text).replace('|', "\n"))?,
                Step::Await(text) => process.wait_for(text)?,
                Step::Pause => wait::pause(Duration::from_secs(1)),
                Step::Run(line) => further_output += &run(line)?,
                Step::Poll(line) => {
                    wait::until(COMMAND_SECONDS, || ensure(!run(line)?.is_empty(), "no output"))?;
                }
                Step::Rival(line) => {
                    let waiter = rival.insert(self.spawn(line)?);
                    wait::throughout(1, || ensure_equal(waiter.stdout()?.as_str(), ""))?;
                }
            }
        }
        let mut output = if case.is_interrupted {
            process.interrupt()?
        } else {
            process.finish(COMMAND_SECONDS)?
        };
        output.stdout += &further_output;
        if let Some(rival) = rival {
            rival.wait_for("\n")?;
            output.stdout += &rival.interrupt()?.success()?;
        }
        Ok(output)
    }

    fn spawn(&self, line: &str) -> Result<Process, String> {
        let mut command = process::isolated(self.program, &self.cluster.directory);
        if !line.contains("--endpoints") {
            command.arg(self.expand("--endpoints={n2}"));
        }
        command.args(line.split(' ').map(|word| self.expand(word).replace("''", "")));
        Process::start("etcdctl", &mut command)
    }

    fn expand(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (name, value) in &self.variables {
            text = text.replace(&format!("{{{name}}}"), value);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_failures_pass_only_if_the_script_states_them() {
        let failure = Outcome { code: Some(1), error: "no leader".into(), stdout: String::new() };
        for (text, passes) in [
            ("ok get a", false),
            ("fails get a => key not found", false),
            ("fails get a => no leader", true),
        ] {
            let cases = script::parse(text).expect(text);
            assert_eq!(judge(&cases[0], &failure, &failure).is_ok(), passes, "{text}");
        }
    }
}
