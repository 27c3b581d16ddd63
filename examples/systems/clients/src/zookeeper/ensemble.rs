//! Runs three servers of ZooKeeper or `mini-zookeeper` on the loopback interface.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_harness::{Nodes, free_port, wait};

use super::java;
use crate::process::{self, COMMAND_SECONDS};
use crate::report::ensure_contains;
use crate::scripts::Scripts;
use crate::{Context, files};

/// Members that are numbered from 1. Dropping kills all of them.
pub(super) struct Ensemble<'a> {
    pub(super) setup: Setup<'a>,
    pub(super) timing: Timing,
    directory: PathBuf,
    members: BTreeMap<u64, Member>,
    pub(super) processes: Nodes,
}

/// The programs and the directory of one run of a group.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) scripts: &'a Scripts,
    pub(super) mini_zookeeper: &'a Path,
    pub(super) server: Server,
    pub(super) directory: &'a Path,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Server {
    ZooKeeper,
    Mini,
}

/// The periods that both servers have.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    pub(super) tick_ms: u64,
    pub(super) container_check_ms: u64,
}

struct Member {
    client_port: u16,
    peer_port: u16,
    /// Only ZooKeeper has a port of its own for elections.
    election_port: u16,
}

impl<'a> Ensemble<'a> {
    /// Starts three members in the subdirectory `name`, and waits until all of them serve.
    pub(super) fn found(setup: Setup<'a>, name: &str, timing: Timing) -> Result<Self, String> {
        let directory = setup.directory.join(name);
        files::create_empty(&directory)?;
        let mut members = BTreeMap::new();
        for number in MEMBERS {
            members.insert(number, Member::new()?);
        }
        let processes = Nodes::new(&directory);
        let mut ensemble = Self { setup, timing, directory, members, processes };
        if setup.server == Server::ZooKeeper {
            MEMBERS.into_iter().try_for_each(|number| ensemble.configure_zookeeper(number))?;
        }
        ensemble.start()?;
        if setup.server == Server::ZooKeeper {
            // Debian may update its package, and later versions answer some requests differently.
            ensure_contains(&ensemble.status(1)?, "Zookeeper version: 3.8.0")?;
        }
        Ok(ensemble)
    }

    /// Starts the members that do not run, and waits until all of them serve.
    pub(super) fn start(&mut self) -> Result<(), String> {
        for number in MEMBERS {
            if self.processes.running().contains(&number) {
                continue;
            }
            let mut command = match self.setup.server {
                Server::ZooKeeper => self.zookeeper(number),
                Server::Mini => self.mini_zookeeper(number),
            };
            self.processes.start(number, &mut command)?;
        }
        wait::until(COMMAND_SECONDS, || {
            self.processes.ensure_running()?;
            MEMBERS.into_iter().try_for_each(|it| ensure_contains(&self.status(it)?, "Mode: "))
        })
    }

    /// Kills members, and restarts them after a short outage.
    pub(super) fn crash(&mut self, numbers: &[u64]) -> Result<(), String> {
        self.processes.kill(numbers)?;
        wait::pause(OUTAGE);
        self.start()
    }

    /// Waits for a leader, and returns its number.
    pub(super) fn leader(&self) -> Result<u64, String> {
        let is_leader = |&number: &u64| self.status(number).is_ok_and(|it| it.contains(LEADER));
        wait::until(COMMAND_SECONDS, || {
            MEMBERS.into_iter().find(is_leader).ok_or_else(|| "no member is the leader".to_owned())
        })
    }

    /// Returns the connect string, which has the addresses of all members.
    pub(super) fn hosts(&self) -> String {
        MEMBERS.map(|number| self.address(number)).join(",")
    }

    pub(super) fn address(&self, number: u64) -> String {
        format!("127.0.0.1:{}", self.members[&number].client_port)
    }

    /// Returns the answer to the command `srvr`.
    fn status(&self, number: u64) -> Result<String, String> {
        let ask = || -> io::Result<String> {
            let mut stream = TcpStream::connect(self.address(number))?;
            stream.set_read_timeout(Some(STATUS_TIMEOUT))?;
            stream.write_all(b"srvr")?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        };
        ask().map_err(|error| format!("srvr at member {number}: {error}"))
    }

    fn configure_zookeeper(&self, number: u64) -> Result<(), String> {
        let data = self.directory.join(format!("n{number}"));
        files::create_empty(&data)?;
        files::write(&data.join("myid"), &number.to_string())?;
        let mut lines = vec![
            format!("dataDir={}", data.display()),
            format!("tickTime={}", self.timing.tick_ms),
            format!("clientPort={}", self.members[&number].client_port),
        ];
        lines.extend(ZOOKEEPER_SETTINGS.iter().map(ToString::to_string));
        for (peer, Member { peer_port, election_port, .. }) in &self.members {
            lines.push(format!("server.{peer}=127.0.0.1:{peer_port}:{election_port}"));
        }
        files::write(&data.join("zoo.cfg"), &lines.join("\n"))
    }

    fn zookeeper(&self, number: u64) -> Command {
        let main_class = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
        let mut command =
            java::command(main_class, &["zookeeper", "slf4j-simple"], &self.directory);
        // The configuration file cannot set this property.
        let check = format!("-Dznode.container.checkIntervalMs={}", self.timing.container_check_ms);
        command.env("JAVA_TOOL_OPTIONS", check).arg(format!("n{number}/zoo.cfg"));
        command
    }

    fn mini_zookeeper(&self, number: u64) -> Command {
        let peers =
            MEMBERS.map(|peer| format!("{peer}=127.0.0.1:{}", self.members[&peer].peer_port));
        let mut command = process::isolated(self.setup.mini_zookeeper, &self.directory);
        command.args(["--id", &number.to_string(), "--peers", &peers.join(",")]);
        command.args(["--listen", &self.address(number), "--data", &format!("n{number}")]);
        command.args(["--tick-ms", &self.timing.tick_ms.to_string()]);
        command.args(["--container-check-ms", &self.timing.container_check_ms.to_string()]);
        command
    }
}

impl Member {
    fn new() -> Result<Self, String> {
        Ok(Self { client_port: free_port(), peer_port: free_port(), election_port: free_port() })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::ZooKeeper => "zookeeper",
            Self::Mini => "mini-zookeeper",
        })
    }
}

pub(super) const MEMBERS: [u64; 3] = [1, 2, 3];

const ZOOKEEPER_SETTINGS: &[&str] = &[
    "clientPortAddress=127.0.0.1",
    "admin.enableServer=false",
    "4lw.commands.whitelist=*",
    "initLimit=10",
    "syncLimit=5",
    // All clients have the same address.
    "maxClientCnxns=0",
    // Only processes are killed, so the page cache survives.
    "forceSync=no",
    // In kilobytes. The default reserves 64 MiB for each log.
    "preAllocSize=1024",
];

const LEADER: &str = "Mode: leader";
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for which crashed members stay down. Clients find their ports closed.
const OUTAGE: Duration = Duration::from_secs(1);
