//! Starts the processes of `mini-sql`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{io, thread};

use quorate_harness::postgres::Server;
use quorate_harness::{Process, free_port};
use tempfile::TempDir;

use super::database::Database;
use crate::node::build;
use crate::node::cluster::{free_addresses, numbered, patiently};

/// Nodes on the loopback interface. Dropping kills them, and removes their data.
pub struct Nodes {
    ports: Vec<u16>,
    processes: Vec<Process>,
    directory: TempDir,
}

impl Nodes {
    /// Starts one process for each node, with default settings.
    pub fn start(program: &Path, count: usize) -> io::Result<Self> {
        // PostgreSQL has its files in the temporary directory too.
        let directory = tempfile::tempdir()?;
        let mut nodes = Self { ports: Vec::new(), processes: Vec::new(), directory };
        let peers = numbered(&free_addresses(count));
        for id in 1..=count {
            let port = free_port();
            let mut command = Command::new(program);
            command.args(["--id", &id.to_string(), "--peers", &peers]);
            command.args(["--listen", &format!("127.0.0.1:{port}"), "--data", &format!("n{id}")]);
            command.current_dir(&nodes.directory).stdout(Stdio::null());
            nodes.processes.push(Process::spawn(&mut command)?);
            nodes.ports.push(port);
        }
        Ok(nodes)
    }

    /// Loads the tables of pgbench through the first node, and waits until no range splits.
    pub fn filled<'a>(&self, postgres: &'a Server, scale: u32) -> io::Result<Database<'a>> {
        let database = Database::new(postgres, self.ports[0]);
        patiently(|| database.query("SHOW TABLES"))?;
        database.fill(scale)?;
        let mut ranges = String::new();
        loop {
            // A scan also waits for the locks of the load.
            database.query("SELECT count(*) FROM pgbench_accounts")?;
            let latest = database.query("SHOW RANGES")?;
            if latest == ranges {
                return Ok(database);
            }
            ranges = latest;
            thread::sleep(QUIET_TIME);
        }
    }
}

/// Returns the path of `mini-sql`, which is built unless `MINI_SQL_BIN` is set.
pub fn program() -> io::Result<PathBuf> {
    build::system_with_profile("mini-sql", "MINI_SQL_BIN", "dist")
}

const QUIET_TIME: Duration = Duration::from_secs(3);
