//! Runs PostgreSQL servers under Patroni, on the loopback interface.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Signal, free_port, wait};
use serde_json::{Value, json};

use super::{Store, TTL_SECONDS};
use crate::files;
use crate::install::{self, Installer};
use crate::process::{self, COMMAND_SECONDS, Process};
use crate::report::ensure;

/// The directory and the port of one server, which may or may not run.
pub(super) struct Database<'a> {
    programs: &'a Programs,
    directory: PathBuf,
    port: u16,
}

/// A running Patroni. Dropping kills it, and its PostgreSQL.
pub(super) struct Running {
    patroni: Option<Process>,
    pid_file: PathBuf,
}

/// The installed programs.
pub(super) struct Programs {
    is_root: bool,
    python: String,
    packages: PathBuf,
    postgres_bin: PathBuf,
}

impl<'a> Database<'a> {
    pub(super) fn new<S: Store>(
        programs: &'a Programs,
        parent: &Path,
        name: &str,
        store: &S,
    ) -> Result<Self, String> {
        let directory = parent.join(name);
        files::create_empty(&directory)?;
        let database = Self { programs, directory, port: free_port() };
        let mut configuration = database.configuration(name)?;
        configuration[S::KIND] = store.configuration();
        files::write(&database.directory.join("patroni.yml"), &configuration.to_string())?;
        if programs.is_root {
            process::run("chown", process::isolated("chown", parent).args(["-R", NOBODY, name]))?;
            let mut test = unprivileged("test", parent, true);
            process::run("test", test.arg("-w").arg(&database.directory)).map_err(|_| {
                format!("PostgreSQL runs as the user nobody, who cannot reach {}", parent.display())
            })?;
        }
        Ok(database)
    }

    pub(super) fn start(&self) -> Result<Running, String> {
        let Programs { is_root, python, packages, .. } = self.programs;
        let mut command = unprivileged(python, &self.directory, *is_root);
        command.env("PYTHONPATH", packages).args(["-m", "patroni", "patroni.yml"]);
        let patroni = Some(Process::start("patroni", &mut command)?);
        Ok(Running { patroni, pid_file: self.pid_file() })
    }

    pub(super) fn query(&self, sql: &str) -> Result<String, String> {
        let port = self.port;
        let mut psql = process::isolated(self.programs.postgres_bin.join("psql"), &self.directory);
        psql.args(["--no-psqlrc", "--tuples-only", "--no-align", "--command", sql]);
        psql.arg(format!("host=127.0.0.1 port={port} user=postgres connect_timeout=2"));
        Ok(process::run("psql", &mut psql)?.trim().to_owned())
    }

    /// Returns whether the server runs and accepts writes.
    pub(super) fn is_primary(&self) -> bool {
        self.query("select pg_is_in_recovery()").is_ok_and(|answer| answer == "f")
    }

    fn pid_file(&self) -> PathBuf {
        self.directory.join("postgres.pid")
    }

    fn configuration(&self, name: &str) -> Result<Value, String> {
        let api = format!("127.0.0.1:{}", free_port());
        let address = format!("127.0.0.1:{}", self.port);
        Ok(json!({
            "scope": "test",
            "name": name,
            "restapi": { "listen": api, "connect_address": api },
            // A killed Patroni must not reset the machine.
            "watchdog": { "mode": "off" },
            "bootstrap": {
                "dcs": { "ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": TTL_SECONDS / 2 - 1 },
                "initdb": ["no-sync", "data-checksums"],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "bin_dir": self.programs.postgres_bin,
                "data_dir": self.directory.join("data"),
                "pgpass": self.directory.join("pgpass"),
                "use_pg_rewind": true,
                "basebackup": ["no-sync", { "checkpoint": "fast" }],
                "authentication": {
                    "superuser": { "username": "postgres" },
                    "replication": { "username": "replicator" },
                },
                "pg_hba": ["host all,replication all 127.0.0.1/32 trust"],
                "parameters": {
                    "external_pid_file": self.pid_file(),
                    "unix_socket_directories": "",
                    "fsync": "off",
                },
            },
        }))
    }
}

impl Running {
    /// Signals Patroni, and not its PostgreSQL.
    pub(super) fn signal(&self, signal: Signal) -> Result<(), String> {
        self.patroni.as_ref().ok_or("Patroni has ended")?.signal(signal)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Patroni ends first, or it would restart PostgreSQL, which is detached from it.
        self.patroni = None;
        let Ok(text) = files::read(&self.pid_file) else { return };
        let Some(Ok(id)) = text.lines().next().map(str::parse) else { return };
        // SIGQUIT is a crash without a checkpoint, which leaves no backend and no shared memory.
        if Signal::Quit.send_to(id).is_ok() {
            let has_ended = || ensure(!self.pid_file.exists(), "PostgreSQL still runs");
            if let Err(why) = wait::until(COMMAND_SECONDS, has_ended) {
                eprintln!("warning: process {id}: {why}");
            }
        }
    }
}

impl Programs {
    /// Installs Patroni with the client for one `kind` of store, and finds PostgreSQL.
    pub(super) fn install(
        installer: &Installer,
        directory: &Path,
        kind: &str,
    ) -> Result<Self, String> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let bins = versions.map(|version| version.path().join("bin"));
        let postgres_bin = bins.filter(|bin| bin.join("initdb").exists()).max();
        let postgres_bin =
            postgres_bin.ok_or("initdb is missing: install the package postgresql")?;

        let is_root = process::run("id", process::isolated("id", directory).arg("-u"))? == "0\n";
        if is_root {
            install::require("setpriv", "--version", "util-linux")?;
        }
        // The first Python in the path may be private to root.
        let mut probe = unprivileged("sh", directory, is_root);
        probe.args(["-c", "python3 -c 'import sys; print(sys.executable, end=\"\")'"]);
        let python = process::run("python", &mut probe)
            .map_err(|why| format!("install the package python3: {why}"))?;
        let package = format!("patroni[{kind},psycopg3]==4.1.5");
        let packages = installer.pip(&format!("patroni-{kind}"), &python, &[&package])?;
        Ok(Self { is_root, python, packages, postgres_bin })
    }
}

/// Returns a command that does not run as root, which PostgreSQL refuses.
fn unprivileged(program: impl AsRef<OsStr>, directory: &Path, is_root: bool) -> Command {
    if !is_root {
        return process::isolated(program, directory);
    }
    let mut command = process::isolated("setpriv", directory);
    command.args(["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups"]).arg(program);
    command
}

/// The id of the user `nobody`, and of its group.
const NOBODY: &str = "65534";
