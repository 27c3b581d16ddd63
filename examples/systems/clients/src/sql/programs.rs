//! The clients of one group, and its PostgreSQL.

use std::path::Path;
use std::process::Command;
use std::str::FromStr;

use quorate_harness::postgres::Server;

use crate::process::{self, COMMAND_SECONDS, Output, Process};
use crate::report::ensure;
use crate::scripts::Scripts;

/// Runs clients against ports of the loopback interface. Dropping ends the control.
pub(super) struct Programs<'a> {
    pub(super) directory: &'a Path,
    pub(super) control: Server,
    scripts: &'a Scripts,
}

impl<'a> Programs<'a> {
    pub(super) fn start(scripts: &'a Scripts, directory: &'a Path) -> Result<Self, String> {
        let programs = Self { directory, control: start_postgres(&[])?, scripts };
        let version = programs.query(programs.control.port(), "SHOW server_version")?;
        let advice = "put the directory with `initdb` of PostgreSQL 15 first in PATH";
        ensure(version.starts_with("15."), &format!("the control is {version}: {advice}"))?;
        Ok(programs)
    }

    /// Starts a file of `drivers/`, with the ports as its first arguments.
    pub(super) fn script(
        &self,
        name: &str,
        ports: &[u16],
        arguments: &[&str],
    ) -> Result<Process, String> {
        let mut command = self.scripts.command(name, self.directory);
        Process::start(name, command.args(ports.iter().map(u16::to_string)).args(arguments))
    }

    /// Runs statements as one transaction. Returns a line for each row, with `|` between cells.
    pub(super) fn query(&self, port: u16, sql: &str) -> Result<String, String> {
        let output = self.send(port, sql)?.finish(COMMAND_SECONDS).and_then(Output::success);
        Ok(output.map_err(|why| format!("{sql}: {why}"))?.trim().to_owned())
    }

    /// Starts statements that may take long.
    pub(super) fn send(&self, port: u16, sql: &str) -> Result<Process, String> {
        let mut psql = self.command("psql", port);
        psql.args(["--no-psqlrc", "--tuples-only", "--no-align", "--command", sql]);
        Process::start("psql", &mut psql)
    }

    pub(super) fn count(&self, port: u16, table: &str) -> Result<u64, String> {
        number_after(&self.query(port, &format!("SELECT count(*) FROM {table}"))?, "")
    }

    /// Returns the command for a client of PostgreSQL, such as `pgbench`.
    pub(super) fn command(&self, name: &str, port: u16) -> Command {
        let mut command = process::isolated(self.control.program(name), self.directory);
        command.env("PGHOST", "127.0.0.1").env("PGPORT", port.to_string());
        command.env("PGUSER", "postgres").env("PGDATABASE", "postgres");
        command
    }
}

/// Starts a server with the collation `C`, and with the default level of `mini-sql`.
pub(super) fn start_postgres(settings: &[&str]) -> Result<Server, String> {
    let shared = ["fsync = off", "default_transaction_isolation = serializable"];
    let server = Server::with_settings(&[&shared[..], settings].concat());
    server.ok_or_else(|| "initdb is missing: install the package postgresql-15".to_owned())
}

/// Returns the word that follows `label` in the output of a program.
pub(super) fn number_after<T: FromStr>(output: &str, label: &str) -> Result<T, String> {
    let word = output.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    let number = word.and_then(|word| word.parse().ok());
    number.ok_or_else(|| format!("expected a number after {label:?} in {output:?}"))
}
