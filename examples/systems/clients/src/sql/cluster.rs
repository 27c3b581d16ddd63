//! Runs processes of `mini-sql` on the loopback interface.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_harness::{Nodes, free_port, wait};

use super::programs::Programs;
use crate::http;
use crate::process;
use crate::report::ensure;

/// The nodes of one group of cases. Dropping kills all of them.
pub(super) struct Cluster<'a> {
    pub(super) programs: &'a Programs<'a>,
    /// A change takes effect at the next start of a node.
    pub(super) settings: Settings,
    server: &'a Path,
    nodes: BTreeMap<u64, Node>,
    pub(super) processes: Nodes,
}

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub(super) clock: &'static str,
    pub(super) max_range_bytes: u64,
    pub(super) retention_seconds: u64,
}

/// A row of `SHOW RANGES`.
pub(super) struct Range {
    pub(super) nodes: Vec<u64>,
    pub(super) is_changing: bool,
}

struct Node {
    client_port: u16,
    peer_port: u16,
    http_port: u16,
}

impl<'a> Cluster<'a> {
    pub(super) fn found(
        server: &'a Path,
        programs: &'a Programs<'a>,
        settings: Settings,
    ) -> Result<Self, String> {
        let mut cluster = Self {
            programs,
            settings,
            server,
            nodes: BTreeMap::new(),
            processes: Nodes::new(programs.directory),
        };
        for id in FOUNDERS {
            cluster.nodes.insert(id, Node::new()?);
        }
        cluster.start(&FOUNDERS)?;
        Ok(cluster)
    }

    /// Starts nodes, and waits until they are ready.
    pub(super) fn start(&mut self, ids: &[u64]) -> Result<(), String> {
        for &id in ids {
            self.spawn(id)?;
        }
        ids.iter().try_for_each(|&id| self.wait_until_ready(id))
    }

    /// Starts a new node, and adds it to the cluster.
    pub(super) fn add(&mut self, id: u64) -> Result<(), String> {
        let node = Node::new()?;
        let sql = format!("ALTER CLUSTER ADD NODE {id} AT '127.0.0.1:{}'", node.peer_port);
        let port = self.any_port();
        self.nodes.insert(id, node);
        self.spawn(id)?;
        self.programs.send(port, &sql)?.finish(RECOVERY_SECONDS)?.success()?;
        self.wait_until_ready(id)
    }

    pub(super) fn ranges(&self) -> Result<Vec<Range>, String> {
        let rows = self.programs.query(self.any_port(), "SHOW RANGES")?;
        rows.lines()
            .map(|row| Range::parse(row).ok_or_else(|| format!("a range is {row}")))
            .collect()
    }

    pub(super) fn port(&self, id: u64) -> u16 {
        self.nodes[&id].client_port
    }

    /// Returns the port of the running node with the greatest id.
    pub(super) fn any_port(&self) -> u16 {
        self.port(*self.processes.running().last().expect("cases ask only while a node runs"))
    }

    fn spawn(&mut self, id: u64) -> Result<(), String> {
        let known = self.nodes.iter().filter(|(it, _)| FOUNDERS.contains(it) || **it == id);
        let peers: Vec<_> =
            known.map(|(id, it)| format!("{id}=127.0.0.1:{}", it.peer_port)).collect();
        let Node { client_port, http_port, .. } = self.nodes[&id];
        let mut command = process::isolated(self.server, self.programs.directory);
        command.args(["--id", &id.to_string(), "--peers", &peers.join(",")]);
        command.args(["--listen", &format!("127.0.0.1:{client_port}")]);
        command.args(["--http", &format!("127.0.0.1:{http_port}")]);
        command.args(["--data", &format!("n{id}"), "--clock", self.settings.clock]);
        command.args(["--max-range-bytes", &self.settings.max_range_bytes.to_string()]);
        command.args(["--retention-seconds", &self.settings.retention_seconds.to_string()]);
        if !FOUNDERS.contains(&id) {
            command.arg("--join");
        }
        self.processes.start(id, &mut command)?;
        Ok(())
    }

    fn wait_until_ready(&mut self, id: u64) -> Result<(), String> {
        wait::until(RECOVERY_SECONDS, || {
            self.processes.ensure_running()?;
            let status = http::status(self.nodes[&id].http_port, "GET /readyz", "")?;
            ensure(status == 200, &format!("n{id} is not ready"))?;
            self.programs.query(self.port(id), "SHOW TABLES").map(drop)
        })
    }
}

impl Range {
    /// Reads from the end, because the keys may contain the separator.
    fn parse(row: &str) -> Option<Self> {
        let mut cells = row.rsplit('|');
        let is_changing = cells.next()? == "t";
        let nodes = cells.next()?.split(',').map(|id| id.parse().ok()).collect::<Option<_>>()?;
        Some(Self { nodes, is_changing })
    }
}

impl Node {
    fn new() -> Result<Self, String> {
        Ok(Self { client_port: free_port(), peer_port: free_port(), http_port: free_port() })
    }
}

pub(super) const FOUNDERS: [u64; 3] = [1, 2, 3];

/// The time limit for a failover, a restart, or the moves of all ranges.
pub(super) const RECOVERY_SECONDS: u64 = 90;
