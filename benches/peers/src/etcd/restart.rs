//! The time and the memory that a cluster needs to restart after all members were killed.

use std::fs;
use std::io;
use std::time::{Duration, Instant};

use super::client::Client;
use crate::node::cluster::{Cluster, Program};
use crate::report::median;

/// A killed cluster with keys in its files.
pub struct Filled<'a> {
    cluster: Cluster<'a>,
    flags: &'static [&'static str],
    keys: u64,
}

/// The cost of a restart. Sizes are medians of the members.
pub struct Restart {
    pub time: Duration,
    pub resident_megabytes: f64,
    pub peak_megabytes: f64,
    /// The part of the resident memory that maps files, including the program.
    pub mapped_megabytes: f64,
}

impl<'a> Filled<'a> {
    pub fn new(program: &'a Program, keys: u64) -> io::Result<Self> {
        let flags = if matches!(program, Program::Etcd(_)) { ETCD_FLAGS } else { &[] };
        let mut cluster = Cluster::new(program)?;
        cluster.spawn(flags)?;
        Client::connect(&cluster, keys)?.fill()?;
        cluster.kill();
        Ok(Self { cluster, flags, keys })
    }

    /// Starts the members, checks their keys, and kills them again.
    pub fn restart(&mut self) -> io::Result<Restart> {
        let start = Instant::now();
        self.cluster.spawn(self.flags)?;
        let client = Client::connect(&self.cluster, self.keys)?;
        client.check_last_key()?;
        let restart = Restart {
            time: start.elapsed(),
            resident_megabytes: self.median_megabytes("VmRSS:")?,
            peak_megabytes: self.median_megabytes("VmHWM:")?,
            mapped_megabytes: self.median_megabytes("RssFile:")?,
        };
        client.check_keys()?;
        self.cluster.kill();
        Ok(restart)
    }

    fn median_megabytes(&self, field: &str) -> io::Result<f64> {
        let sizes = self.cluster.process_ids().map(|it| megabytes(it, field));
        Ok(median(sizes.collect::<io::Result<_>>()?))
    }
}

/// Returns a size from the status of a process, which Linux gives in KiB.
fn megabytes(process: u32, field: &str) -> io::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let size = status.lines().find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
    let size = size.ok_or(io::ErrorKind::InvalidData)?;
    Ok(size.trim().parse::<f64>().map_err(io::Error::other)? * 1024.0 / 1e6)
}

/// By default, etcd takes a snapshot every 100,000 entries. The keys need far fewer transactions,
/// so a restart would load the whole log into memory.
const ETCD_FLAGS: &[&str] = &["--snapshot-count", "100"];
