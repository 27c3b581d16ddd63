//! The nodes of the demo, as child processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::{env, io};

use quorate::{Config, NodeId};
use quorate_harness::{Ports, Process, end_with_parent};
use tempfile::TempDir;

use crate::Outcome;

pub(crate) struct Processes {
    children: BTreeMap<u8, Process>,
    peer_ports: Ports,
    pub(crate) client_ports: Ports,
    directory: TempDir,
}

impl Processes {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            children: BTreeMap::new(),
            peer_ports: Ports::reserve(5)?,
            client_ports: Ports::reserve(5)?,
            directory: TempDir::new()?,
        })
    }

    /// Starts `node`, and returns its address for peers.
    pub(crate) fn start(&mut self, node: u8) -> io::Result<SocketAddr> {
        let place = usize::from(node) - 1;
        // The first three nodes found the cluster, so they know only each other.
        let peers = &self.peer_ports.addresses()[..=place.max(2)];
        let mut command = Command::new(env::current_exe()?);
        command
            .arg(node.to_string())
            .arg(self.directory.path().join(node.to_string()))
            .arg(self.client_ports.addresses()[place].to_string())
            .args(peers.iter().map(SocketAddr::to_string))
            .stdin(Stdio::piped());
        self.children.insert(node, Process::spawn(&mut command)?);
        Ok(self.peer_ports.addresses()[place])
    }

    pub(crate) fn kill(&mut self, node: u8) {
        self.children.remove(&node);
    }
}

/// Reads the arguments of a child, and lets the child end with its parent.
pub(crate) fn become_child(arguments: &[String]) -> Outcome<Config> {
    let [node, data, client_address, peers @ ..] = arguments else {
        return Err("the demo takes no arguments".into());
    };
    let mut config = Config::new(NodeId(node.parse()?), data, (1..).map(NodeId).zip(peers));
    config.client_address = Some(client_address.clone());
    end_with_parent();
    Ok(config)
}
