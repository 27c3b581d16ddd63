//! A PostgreSQL server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use super::find;
use crate::daemon::{Daemon, Home};
use crate::free_port;

/// A new server on the loopback interface, with the database and the superuser `postgres`. Dropping
/// it ends the server, and deletes its files.
#[derive(Debug)]
pub struct Server {
    /// First, so that the server ends before its files are deleted.
    daemon: Mutex<Option<Daemon>>,
    home: Home,
    initdb: PathBuf,
    port: u16,
}

/// The files of a server, from [`Server::base_backup`].
#[derive(Debug)]
pub struct BaseBackup(Home);

impl Server {
    /// Starts a server without syncs, which survives its own crash but not that of the machine.
    #[must_use]
    pub fn start() -> Option<Self> {
        Self::with_settings(&["fsync = off"])
    }

    /// Starts a server with these lines in `postgresql.conf`. Returns `None` if none is installed.
    #[must_use]
    pub fn with_settings(settings: &[&str]) -> Option<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let mut directories = Vec::from_iter(versions.map(|version| version.path().join("bin")));
        directories.sort_by(|a, b| b.cmp(a));
        let initdb = find("initdb", "postgresql", directories)?;
        // The other programs lie beside the target of a link.
        let initdb = fs::canonicalize(&initdb).unwrap_or(initdb);
        let home = Home::new();
        let mut command = home.command(&initdb);
        command.args([
            "--no-sync",
            "--auth=trust",
            "--username=postgres",
            "--encoding=UTF8",
            "data",
        ]);
        succeed(&mut command);
        Some(Self::launch(home, initdb, settings))
    }

    /// Starts an asynchronous standby of this server. The setting `synchronous_standby_names = '*'`
    /// of this server makes it synchronous, and `select pg_promote()` promotes it.
    #[must_use]
    pub fn standby(&self) -> Self {
        self.launch_copy(self.base_backup(), "standby.signal", &[&self.as_primary()])
    }

    /// Copies the files of the running server.
    #[must_use]
    pub fn base_backup(&self) -> BaseBackup {
        let home = Home::new();
        let mut command = home.command(&self.program("pg_basebackup"));
        command.args(["--no-sync", "--checkpoint=fast", "--pgdata=data"]);
        succeed(command.args(["--dbname", &self.url("postgres")]));
        BaseBackup(home)
    }

    /// Recovers `backup` to a restore point, and waits for the promotion. The new server reads the
    /// WAL files of this one, or `streams` them as a standby.
    #[must_use]
    pub fn recover(&self, backup: BaseBackup, restore_point: &str, streams: bool) -> Self {
        let wal = self.home.path().join("data/pg_wal");
        let (signal, source) = if streams {
            ("standby.signal", self.as_primary())
        } else {
            ("recovery.signal", format!("restore_command = 'cp {}/%f %p'", wal.display()))
        };
        let target = format!("recovery_target_name = '{restore_point}'");
        // Without `hot_standby`, the server is ready only after its promotion.
        let settings = [&source, &target, "recovery_target_action = promote", "hot_standby = off"];
        self.launch_copy(backup, signal, &settings)
    }

    /// Starts a server on a copy of the files of this stopped one, as on a disk snapshot.
    #[must_use]
    pub fn snapshot(&self) -> Self {
        let home = Home::new();
        let files = self.home.path().join("data");
        succeed(home.command(Path::new("cp")).arg("-a").arg(files).arg("data"));
        Self::launch(home, self.initdb.clone(), &["fsync = off"])
    }

    /// Rewrites the tables of `schema` with `pg_repack`. Returns whether that is installed.
    #[must_use]
    pub fn repack(&self, database: &str, schema: &str) -> bool {
        let directories = Vec::from_iter(self.initdb.parent().map(Path::to_owned));
        let Some(program) = find("pg_repack", "postgresql-VERSION-repack", directories) else {
            return false;
        };

        let url = self.url(database);
        let mut psql = self.home.command(&self.program("psql"));
        succeed(psql.args(["--no-psqlrc", "--command=create extension pg_repack", &url]));

        let mut repack = self.home.command(&program);
        repack.args(["--host=127.0.0.1", "--username=postgres", "--schema", schema]);
        succeed(repack.args(["--port", &self.port.to_string(), database]));
        true
    }

    /// Writes `database` to a file with `pg_dump` and these `options`, and returns its path. The
    /// next dump of that database replaces the file.
    #[must_use]
    pub fn dump(&self, database: &str, options: &[&str]) -> PathBuf {
        let file = self.home.path().join(format!("{database}.sql"));
        let mut command = self.home.command(&self.program("pg_dump"));
        succeed(
            command.arg("--no-sync").args(options).arg("-f").arg(&file).arg(self.url(database)),
        );
        file
    }

    /// Runs the statements of a `dump` in `database`.
    pub fn restore(&self, database: &str, dump: &Path) {
        let mut command = self.home.command(&self.program("psql"));
        command.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", "-f"]).arg(dump);
        succeed(command.arg(self.url(database)));
    }

    /// Ends the server without a checkpoint, so that its next start recovers from the log.
    pub fn crash(&self) {
        drop(self.replace(None));
    }

    /// Ends all sessions, and stops the server in order.
    pub fn shut_down(&self) {
        if let Some(daemon) = self.replace(None) {
            daemon.end_with("INT");
        }
    }

    /// Starts the stopped server again, on the same port.
    pub fn resume(&self) {
        // A standby accepts "read-only connections".
        let ready = "ready to accept";
        self.replace(Some(self.home.spawn(
            &self.program("postgres"),
            &["-D", "data"],
            ready,
            "QUIT",
        )));
    }

    /// Restarts the server with only these lines in `postgresql.conf`.
    pub fn restart_with(&self, settings: &[&str]) {
        self.shut_down();
        let settings = format!("port = {}\n{SETTINGS}\n{}\n", self.port, settings.join("\n"));
        fs::write(self.home.path().join("data/postgresql.auto.conf"), settings)
            .expect("the file exists");
        self.resume();
    }

    /// Returns the port of the server.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of `database`.
    #[must_use]
    pub fn url(&self, database: &str) -> String {
        format!("postgres://postgres@127.0.0.1:{}/{database}?sslmode=disable", self.port)
    }

    /// Returns the path of a program of this version, such as `pgbench`.
    #[must_use]
    pub fn program(&self, name: &str) -> PathBuf {
        self.initdb.with_file_name(name)
    }

    fn as_primary(&self) -> String {
        format!("primary_conninfo = '{}'", self.url("postgres"))
    }

    fn launch_copy(&self, backup: BaseBackup, signal: &str, settings: &[&str]) -> Self {
        let BaseBackup(home) = backup;
        fs::write(home.path().join("data").join(signal), "").expect("the disk has room");
        Self::launch(home, self.initdb.clone(), &[&["fsync = off"], settings].concat())
    }

    fn launch(home: Home, initdb: PathBuf, settings: &[&str]) -> Self {
        let server = Self { daemon: Mutex::new(None), home, initdb, port: free_port() };
        server.restart_with(settings);
        server
    }

    fn replace(&self, daemon: Option<Daemon>) -> Option<Daemon> {
        std::mem::replace(&mut self.daemon.lock().expect("no panic holds the lock"), daemon)
    }
}

fn succeed(command: &mut Command) {
    let output = command.output().expect("the program is installed with the server");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

const SETTINGS: &str = "
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
max_connections = 300";
