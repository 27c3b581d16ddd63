//! The ports of a process.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use quorate_harness::Process;

/// Returns the protocol and the port of each listening TCP socket, and of each UDP socket.
pub(crate) fn listening(process: &Process) -> Vec<(&'static str, u16)> {
    let root = PathBuf::from(format!("/proc/{}", process.id()));
    let descriptors = fs::read_dir(root.join("fd")).unwrap().flatten();
    let open: BTreeSet<_> = descriptors.flat_map(|it| fs::read_link(it.path())).collect();

    // A table that changes while it is read may repeat a row.
    let mut found = BTreeSet::new();
    for protocol in ["tcp", "tcp6", "udp", "udp6"] {
        // A system without IPv6 lacks two tables.
        let table = fs::read_to_string(root.join("net").join(protocol)).unwrap_or_default();
        for row in table.lines().skip(1) {
            let cells: Vec<_> = row.split_whitespace().collect();
            let is_own = open.contains(&PathBuf::from(format!("socket:[{}]", cells[INODE])));
            if is_own && (protocol.starts_with("udp") || cells[STATE] == LISTEN) {
                let (_, port) = cells[ADDRESS].split_once(':').unwrap();
                found.insert((protocol, u16::from_str_radix(port, 16).unwrap()));
            }
        }
    }
    found.into_iter().collect()
}

// The columns of the tables.
const ADDRESS: usize = 1;
const STATE: usize = 3;
const INODE: usize = 9;

const LISTEN: &str = "0A";
