//! Three child processes with their settings.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use quorate_harness::{Ports, Process, wait};
use tempfile::TempDir;

use crate::{Outcome, Setup};

/// The processes are killed when this value is dropped.
pub(crate) struct Cluster {
    members: Vec<Process>,
    _ports: Ports,
    _root: TempDir,
}

impl Cluster {
    /// Starts the members on new directories, and waits until all their parts are ready.
    pub(crate) fn start(setup: Setup, certs: Option<&Path>) -> Outcome<Self> {
        // Temporary files of the system may be in memory.
        let program = env::current_exe()?;
        let root = tempfile::tempdir_in(program.with_file_name(""))?;
        let ports = Ports::reserve(3)?;

        let mut members = Vec::new();
        for node in 1..=3 {
            let directory = root.path().join(node.to_string());
            fs::create_dir(&directory)?;
            fs::write(directory.join("node.toml"), settings(setup, node, &ports, certs)?)?;

            let mut command = Command::new(&program);
            command.arg(format!("--member={setup:?}")).current_dir(directory);
            members.push(Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?);
        }

        for member in &members {
            member.wait_for("ready")?;
        }
        Ok(Self { members, _ports: ports, _root: root })
    }

    /// Lets the callers in the process of the leader write.
    pub(crate) fn writes_per_second(&mut self, seconds: u64) -> Outcome<f64> {
        for member in &mut self.members {
            member.send(&seconds.to_string())?;
            let answer = member.read_line_within(Duration::from_secs(seconds + 60))?;
            if answer != "follower" {
                return Ok(answer.parse()?);
            }
        }
        Err("the cluster has lost its leader".into())
    }

    /// Returns the share of one core that each process takes during `period`.
    pub(crate) fn idle_percentages(&self, period: Duration) -> Outcome<Vec<f64>> {
        let sample = || self.members.iter().map(cpu_ticks).collect::<Outcome<Vec<_>>>();
        wait::pause(SETTLING);

        let before = sample()?;
        wait::pause(period);
        let ticks = sample()?.into_iter().zip(before).map(|(after, before)| after - before);
        Ok(ticks.map(|ticks| ticks / period.as_secs_f64()).collect())
    }
}

fn settings(setup: Setup, node: u64, ports: &Ports, certs: Option<&Path>) -> Outcome<String> {
    let trusts_network = certs.is_none();
    let mut text = format!("node = {node}\ndata = 'data'\ntrusts_network = {trusts_network}\n");

    text += "[peers]\n";
    for (peer, address) in (1..).zip(ports.addresses()) {
        text += &match setup {
            Setup::Axum | Setup::AxumWithNagle => format!("{peer} = 'http://{address}/quorate'\n"),
            Setup::Tonic => format!("{peer} = 'grpc://{address}'\n"),
            _ => format!("{peer} = '{address}'\n"),
        };
    }

    if let Some(certs) = certs {
        let certs = certs.canonicalize()?.display().to_string();
        text += &format!(
            "[tls]\ndomain = 'bench.example'\nauthorities = '{certs}/ca.pem'\n\
             certificate = '{certs}/n{node}.pem'\nkey = '{certs}/n{node}.key'\n"
        );
    }
    Ok(text)
}

/// Returns the user and system time of all threads, also of ended ones, in hundredths of a second.
fn cpu_ticks(process: &Process) -> Outcome<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.id()))
        .map_err(|error| format!("the idle row needs Linux: {error}"))?;
    let (_, fields) = stat.rsplit_once(')').ok_or("`stat` lacks the name of the program")?;
    fields.split_whitespace().skip(11).take(2).map(|it| Ok(it.parse::<f64>()?)).sum()
}

/// The time for the last messages of the bootstrap.
const SETTLING: Duration = Duration::from_secs(3);
