//! Starts the processes of `mini-cassandra`, and reads the kernel's counts of their bytes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_harness::{Process, free_port, wait};
use tempfile::TempDir;

use super::connection::Connection;
use crate::node::cluster::{free_addresses, numbered};

/// Nodes on the loopback interface. Dropping kills them, and removes their data.
pub struct Nodes<'a> {
    program: &'a Path,
    client_port: u16,
    http_ports: Vec<u16>,
    processes: Vec<Process>,
    /// The last count of each socket by its two addresses, so that closed ones still count.
    received: BTreeMap<String, u64>,
    directory: TempDir,
}

impl<'a> Nodes<'a> {
    /// Starts a cluster with the keyspace `bench`.
    pub fn start(program: &'a Path, count: usize) -> io::Result<Self> {
        let peers = free_addresses(count);
        let mut nodes = Self {
            program,
            client_port: free_port(),
            http_ports: Vec::new(),
            processes: Vec::new(),
            received: BTreeMap::new(),
            directory: tempfile::tempdir()?,
        };
        for _ in 0..count {
            nodes.spawn(&format!("--peers {}", numbered(&peers)))?;
        }
        nodes.wait_until_ready()?;
        nodes.connect()?.execute(CREATE_KEYSPACE)?;
        Ok(nodes)
    }

    /// Adds a node, and waits until it has its data.
    pub fn join(&mut self) -> io::Result<()> {
        let id = self.processes.len() + 1;
        let seed = format!("127.0.0.1:{}", self.client_port);
        self.spawn(&format!("--peers {id}=127.0.0.1:{} --seed {seed}", free_port()))?;
        self.wait_until_ready()
    }

    /// Returns the bytes that all nodes have received over TCP.
    pub fn received_bytes(&mut self) -> io::Result<u64> {
        let output = Command::new("ss")
            .args(["--tcp", "--info", "--numeric", "--processes", "--oneline"])
            .output()
            .map_err(|error| io::Error::other(format!("ss of iproute2: {error}")))?;
        let owners: Vec<_> = self.processes.iter().map(|it| format!("pid={},", it.id())).collect();

        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if owners.iter().any(|owner| line.contains(owner)) {
                let addresses = line.split_whitespace().skip(3).take(2).collect();
                // `ss` leaves out a count of zero.
                self.received.insert(addresses, number_after(line, "bytes_received:").unwrap_or(0));
            }
        }
        Ok(self.received.values().sum())
    }

    /// Returns the bytes that all nodes have passed to `write` and its variants.
    pub fn written_bytes(&self) -> io::Result<u64> {
        let mut bytes = 0;
        for process in &self.processes {
            let counts = fs::read_to_string(format!("/proc/{}/io", process.id()))?;
            bytes += number_after(&counts, "wchar:").ok_or(io::ErrorKind::InvalidData)?;
        }
        Ok(bytes)
    }

    pub fn connect(&self) -> io::Result<Connection> {
        Connection::open(&format!("127.0.0.1:{}", self.client_port))
    }

    fn spawn(&mut self, discovery: &str) -> io::Result<()> {
        let id = self.processes.len() + 1;
        let http_port = free_port();
        let mut command = Command::new(self.program);
        command.args(["--id", &id.to_string()]).args(discovery.split(' '));
        command.args(["--listen", &format!("127.0.0.{id}:{}", self.client_port)]);
        command.args(["--http", &format!("127.0.0.1:{http_port}"), "--data", &format!("n{id}")]);
        // The rows count bytes, so a slow machine must cause no timeouts or hedged requests.
        command.args(["--request-timeout-ms", "30000"]);
        command.current_dir(&self.directory).stdout(Stdio::null());

        self.processes.push(Process::spawn(&mut command)?);
        self.http_ports.push(http_port);
        Ok(())
    }

    fn wait_until_ready(&mut self) -> io::Result<()> {
        let mut poll = || {
            // A connection may close before the end of a move.
            self.received_bytes()?;
            self.http_ports.iter().copied().try_for_each(ensure_ready)
        };
        wait::until(READY_SECONDS, || poll().map_err(|it| it.to_string())).map_err(io::Error::other)
    }
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    text.split_once(label)?.1.split_whitespace().next()?.parse().ok()
}

fn ensure_ready(port: u16) -> io::Result<()> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(READY_SECONDS)))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n")?;
    let answer = io::read_to_string(stream)?;
    if answer.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(answer)) }
}

const CREATE_KEYSPACE: &str =
    "CREATE KEYSPACE bench WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

const READY_SECONDS: u64 = 180;
