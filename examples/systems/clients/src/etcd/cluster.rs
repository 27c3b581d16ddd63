//! Runs the members of one cluster of etcd or `mini-etcd` on the loopback interface.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use quorate_harness::{Nodes, free_port, wait};
use serde_json::Value;

use crate::files;
use crate::install::Installer;
use crate::process::{self, COMMAND_SECONDS, Process};

/// Members that are numbered from 1, and named `n1`, `n2` and so on. Dropping kills all of them.
pub(super) struct Cluster<'a> {
    setup: Setup<'a>,
    pub(super) directory: PathBuf,
    /// The parent of the data directories.
    pub(super) disk: PathBuf,
    /// Further flags, which both servers understand.
    pub(super) flags: Vec<&'static str>,
    /// Whether clients need mTLS. The certificates are in the directory of the group.
    pub(super) has_tls: bool,
    /// The snapshot from which members without data begin.
    pub(super) backup: Option<PathBuf>,
    members: BTreeMap<u64, Member>,
    pub(super) processes: Nodes,
}

/// The programs and the directory of one run of a group.
#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) installer: &'a Installer,
    pub(super) mini_etcd: &'a Path,
    /// The program `quorate`.
    pub(super) tool: &'a Path,
    /// The directory with `etcd` and `etcdctl` 3.5.
    pub(super) original: &'a Path,
    pub(super) server: Server,
    pub(super) directory: &'a Path,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Server {
    Etcd,
    Mini,
}

struct Member {
    /// The value of `--id` for `mini-etcd`. etcd chooses its ids by itself.
    id: String,
    peer_port: u16,
    client_port: u16,
}

impl<'a> Cluster<'a> {
    /// Prepares three members, without starting them.
    pub(super) fn new(setup: Setup<'a>, name: &str) -> Result<Self, String> {
        let directory = setup.directory.join(format!("{}-{name}", setup.server));
        files::create_empty(&directory)?;
        let mut members = BTreeMap::new();
        for number in FOUNDERS {
            let id = format!("{:x}", ID_BASE + number);
            members.insert(number, Member::new(id, free_port())?);
        }
        Ok(Self {
            setup,
            processes: Nodes::new(&directory),
            disk: directory.clone(),
            directory,
            flags: Vec::new(),
            has_tls: false,
            backup: None,
            members,
        })
    }

    /// Starts three members, and waits until all are healthy.
    pub(super) fn found(setup: Setup<'a>, name: &str) -> Result<Self, String> {
        let mut cluster = Self::new(setup, name)?;
        cluster.start(&FOUNDERS)?;
        Ok(cluster)
    }

    /// Starts members, and waits until each of them serves linearizable reads.
    pub(super) fn start(&mut self, numbers: &[u64]) -> Result<(), String> {
        for &number in numbers {
            let mut command = match self.setup.server {
                Server::Etcd => self.etcd(number)?,
                Server::Mini => self.mini_etcd(number),
            };
            command.args(&self.flags);
            if self.has_tls {
                command.args(["--cert-file", "../server.crt", "--key-file", "../server.key"]);
                command.args(["--trusted-ca-file", "../ca.crt"]);
            }
            self.processes.start(number, &mut command)?;
        }
        for &number in numbers {
            wait::until(COMMAND_SECONDS, || {
                self.processes.ensure_running()?;
                self.run(&[number], "get health --command-timeout=1s")
            })?;
        }
        Ok(())
    }

    /// Kills members, and restarts them after a short outage.
    pub(super) fn crash(&mut self, numbers: &[u64]) -> Result<(), String> {
        self.processes.kill(numbers)?;
        wait::pause(OUTAGE);
        self.start(numbers)
    }

    /// Kills the member `old`, removes it, and starts the member `new` with an empty directory.
    pub(super) fn replace(&mut self, old: u64, new: u64) -> Result<(), String> {
        let old_id = self.id(old)?;
        self.processes.kill(&[old])?;
        self.members.remove(&old);
        let others: Vec<_> = self.members.keys().copied().collect();
        self.put(&others, "replacing", "yes")?;
        self.run(&others, &format!("member remove {old_id:x}"))?;
        let port = free_port();
        let add = format!("member add n{new} --peer-urls=http://127.0.0.1:{port}");
        let added = self.run(&others, &add)?;
        let id = added.split_whitespace().nth(1).ok_or("member add prints no id")?;
        self.members.insert(new, Member::new(id.to_owned(), port)?);
        self.start(&[new])
    }

    /// Starts `etcdctl` with the words of `line`, and with these members as its endpoints.
    pub(super) fn spawn(&self, numbers: &[u64], line: &str) -> Result<Process, String> {
        let mut command = process::isolated(self.setup.original.join("etcdctl"), &self.directory);
        command.args(["--endpoints", &self.endpoints(numbers)]);
        if self.has_tls {
            command.args(["--cacert=../ca.crt", "--cert=../client.crt", "--key=../client.key"]);
        }
        Process::start("etcdctl", command.args(line.split_whitespace()))
    }

    /// Returns the output of an `etcdctl` that must succeed.
    pub(super) fn run(&self, numbers: &[u64], line: &str) -> Result<String, String> {
        let output = self.spawn(numbers, line)?.finish(COMMAND_SECONDS)?;
        output.success().map_err(|why| format!("etcdctl {line:.80}: {why}"))
    }

    pub(super) fn json(&self, numbers: &[u64], line: &str) -> Result<Value, String> {
        let text = self.run(numbers, &format!("{line} -w json"))?;
        serde_json::from_str(&text).map_err(|error| format!("etcdctl {line}: {error}"))
    }

    /// Repeats a put until it is acknowledged, and returns its revision.
    pub(super) fn put(&self, numbers: &[u64], key: &str, value: &str) -> Result<u64, String> {
        let line = format!("put {key} {value} --command-timeout=1s");
        let answer = wait::until(COMMAND_SECONDS, || self.json(numbers, &line))?;
        answer["header"]["revision"].as_u64().ok_or_else(|| format!("no revision in {answer}"))
    }

    /// Grants a lease, and returns its hexadecimal id.
    pub(super) fn grant(&self, seconds: u64) -> Result<String, String> {
        let granted = self.run(&FOUNDERS, &format!("lease grant {seconds}"))?;
        Ok(granted.split(' ').nth(1).ok_or("lease grant prints no id")?.to_owned())
    }

    /// Returns the number of the leader. All members must run.
    pub(super) fn leader(&self) -> Result<u64, String> {
        wait::until(COMMAND_SECONDS, || {
            for &number in self.members.keys() {
                if self.status(number, "/leader")? == self.id(number)? {
                    return Ok(number);
                }
            }
            Err("no member is the leader".to_owned())
        })
    }

    pub(super) fn id(&self, number: u64) -> Result<u64, String> {
        self.status(number, "/header/member_id")
    }

    /// Returns the number at a JSON pointer into the status of a member.
    pub(super) fn status(&self, number: u64, pointer: &str) -> Result<u64, String> {
        let status = &self.json(&[number], "endpoint status")?[0]["Status"];
        let field = status.pointer(pointer).and_then(Value::as_u64);
        field.ok_or_else(|| format!("no {pointer} in {status}"))
    }

    /// Returns client URLs, separated by commas.
    pub(super) fn endpoints(&self, numbers: &[u64]) -> String {
        let scheme = if self.has_tls { "https" } else { "http" };
        let url = |&number| format!("{scheme}://127.0.0.1:{}", self.client_port(number));
        numbers.iter().map(url).collect::<Vec<_>>().join(",")
    }

    pub(super) const fn server(&self) -> Server {
        self.setup.server
    }

    pub(super) fn data(&self, number: u64) -> PathBuf {
        self.disk.join(format!("n{number}"))
    }

    pub(super) fn client_port(&self, number: u64) -> u16 {
        self.members[&number].client_port
    }

    pub(super) fn peer_port(&self, number: u64) -> u16 {
        self.members[&number].peer_port
    }

    /// Returns the command for a member of etcd, after restoring its directory if necessary.
    fn etcd(&self, number: u64) -> Result<Command, String> {
        let url = |number| format!("http://127.0.0.1:{}", self.peer_port(number));
        let peers: Vec<_> = self.members.keys().map(|&it| format!("n{it}={}", url(it))).collect();
        let identity = [
            format!("--name=n{number}"),
            format!("--data-dir={}", self.data(number).display()),
            format!("--initial-cluster={}", peers.join(",")),
            format!("--initial-advertise-peer-urls={}", url(number)),
        ];
        if let Some(backup) = self.backup_for(number) {
            let mut restore =
                process::isolated(self.setup.original.join("etcdutl"), &self.directory);
            restore.args(["snapshot", "restore"]).arg(backup).args(&identity);
            process::run("etcdutl", &mut restore)?;
        }
        let endpoint = self.endpoints(&[number]);
        let mut command = process::isolated(self.setup.original.join("etcd"), &self.directory);
        command.args(identity).args(["--listen-peer-urls", &url(number)]);
        command.args(["--listen-client-urls", &endpoint, "--advertise-client-urls", &endpoint]);
        command.arg("--experimental-watch-progress-notify-interval=5s");
        // Otherwise etcd refuses membership changes in the first 5 s of a connection.
        command.arg("--strict-reconfig-check=false");
        if !FOUNDERS.contains(&number) {
            command.arg("--initial-cluster-state=existing");
        }
        Ok(command)
    }

    fn mini_etcd(&self, number: u64) -> Command {
        let peer = |member: &Member| format!("{}=127.0.0.1:{}", member.id, member.peer_port);
        let peers: Vec<_> = self.members.values().map(peer).collect();
        let name = format!("n{number}");
        let mut command = process::isolated(self.setup.mini_etcd, &self.directory);
        command.args(["--id", &self.members[&number].id, "--peers", &peers.join(",")]);
        command.args(["--listen", &format!("127.0.0.1:{}", self.client_port(number))]);
        command.args(["--name", &name, "--data"]).arg(self.data(number));
        command.args(["--watch-progress-notify-interval", "5s"]);
        if let Some(backup) = self.backup_for(number) {
            command.arg("--restore").arg(backup);
        }
        if !FOUNDERS.contains(&number) {
            command.arg("--join");
        }
        command
    }

    fn backup_for(&self, number: u64) -> Option<&Path> {
        self.backup.as_deref().filter(|_| !self.data(number).exists())
    }
}

impl Member {
    fn new(id: String, peer_port: u16) -> Result<Self, String> {
        Ok(Self { id, peer_port, client_port: free_port() })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Etcd => "etcd",
            Self::Mini => "mini-etcd",
        })
    }
}

/// Returns the founders other than `number`.
pub(super) fn others(number: u64) -> Vec<u64> {
    FOUNDERS.into_iter().filter(|&other| other != number).collect()
}

pub(super) const FOUNDERS: [u64; 3] = [1, 2, 3];

/// Ids are as long as those of etcd, so that normalizing cannot confuse them with revisions.
const ID_BASE: u64 = 0xe7cd_0000_0000_0000;

/// The time for which crashed members stay down. Clients find their ports closed.
const OUTAGE: Duration = Duration::from_secs(1);
