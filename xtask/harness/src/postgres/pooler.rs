//! PgBouncer in transaction mode.

use std::fs;

use super::{Server, find};
use crate::daemon::{Daemon, Home};
use crate::free_port;

/// A pooler in front of all databases of a server. Consecutive transactions get different sessions.
#[derive(Debug)]
pub struct Pooler {
    _daemon: Daemon,
    _home: Home,
    port: u16,
}

impl Pooler {
    /// Starts a pooler that logs in as `user`. Returns `None` if it is not installed.
    #[must_use]
    pub fn start(server: &Server, user: &str) -> Option<Self> {
        let program = find("pgbouncer", "pgbouncer", vec!["/usr/sbin".into()])?;
        let home = Home::new();
        let port = free_port();
        let target = format!("host=127.0.0.1 port={} user={user}", server.port());
        let settings = format!("[databases]\n* = {target}\n{SETTINGS}\nlisten_port = {port}\n");
        fs::write(home.path().join("pgbouncer.ini"), settings).expect("the disk has room");
        let daemon = home.spawn(&program, &["pgbouncer.ini"], "process up", "KILL");
        Some(Self { _daemon: daemon, _home: home, port })
    }

    /// Returns the port of the pooler.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }
}

const SETTINGS: &str = "
[pgbouncer]
listen_addr = 127.0.0.1
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 20
server_round_robin = 1
server_login_retry = 0.1
ignore_startup_parameters = extra_float_digits";
