//! Starts the three processes of a `coordination_*` example, each with a port and a folder.

use std::error::Error;
use std::io;
use std::path::Path;

use quorate::{Config, NodeId};
use quorate_harness::{Ports, Process, follow_parent};
use tempfile::TempDir;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

pub type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// The lines that the parent process sends to a member.
pub type Input = UnboundedReceiver<String>;

/// The addresses of the members n1 to n3, and the folder that contains their folders.
pub struct Members {
    ports: Ports,
    pub folder: TempDir,
}

impl Members {
    pub fn new() -> io::Result<Self> {
        Ok(Self { ports: Ports::reserve(3)?, folder: tempfile::tempdir()? })
    }

    /// Starts all members. The process of n1 has the index 0.
    pub fn start_all(&self) -> io::Result<[Process; 3]> {
        Ok([self.start(1)?, self.start(2)?, self.start(3)?])
    }

    /// Starts the member `id`, with the data of its earlier starts.
    pub fn start(&self, id: u64) -> io::Result<Process> {
        let addresses: Vec<_> = self.ports.addresses().iter().map(ToString::to_string).collect();
        Process::spawn_self(&[
            &"member",
            &id.to_string(),
            &self.folder.path(),
            &addresses.join(","),
        ])
    }
}

/// Returns the configuration and the input of this process if it is a member, and `None` if it is
/// the parent. A member ends with its parent.
pub fn this_member() -> Result<Option<(Config, Input)>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (id, folder, addresses) = match &arguments[..] {
        [] => return Ok(None),
        [role, id, folder, addresses] if role == "member" => (id, folder, addresses),
        _ => return Err("this example takes no arguments".into()),
    };
    let id = NodeId(id.parse()?);
    let peers = (1..).map(NodeId).zip(addresses.split(','));
    let config = Config::new(id, Path::new(folder).join(id.to_string()), peers);
    let (sender, input) = unbounded_channel();
    follow_parent(move |line| _ = sender.send(line));
    Ok(Some((config, input)))
}
