//! Leases and health through a short loss of the majority, full disks and a rebuilt cluster.

use std::fs::{self, File};
use std::io;
use std::time::Duration;

use quorate_harness::{Mount, Nodes, wait};

use super::cluster::{Cluster, FOUNDERS, Server, Setup};
use crate::patroni::{self, FragileStore};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_contains, ensure_equal};
use crate::{files, http};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (_disk, mut cluster) = found_on_small_disk(setup)?;
    let former = cluster.grant(600)?;
    cluster.rebuild()?;
    let renewal = cluster.run(&FOUNDERS, &format!("lease keep-alive --once {former}")).err();
    let result = ensure_contains(&renewal.unwrap_or_default(), "lease not found");
    report.case("a rebuilt cluster does not know a former lease", result);

    let result = (0..6).try_for_each(|_| outlast(&mut cluster, 3, Cluster::lose_majority));
    report.case("a lease of 3 s outlasts a loss of the majority for 3 s", result);

    // etcd reserves so much room for its log that this lease may end before the writes fail.
    if setup.server == Server::Mini {
        let result = outlast(&mut cluster, 10, |it| it.fill_disks_for(Duration::from_secs(20)));
        report.case("a lease of 10 s outlasts full disks, which the members report", result);
    }
    Ok(())
}

pub(super) fn check_patroni(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    let (_disk, mut cluster) = found_on_small_disk(setup)?;
    patroni::check_outages(setup.installer, setup.directory, &mut cluster, report)
}

fn found_on_small_disk(setup: Setup<'_>) -> Result<(Mount, Cluster<'_>), String> {
    let mut cluster = Cluster::new(setup, "store")?;
    cluster.disk = cluster.directory.join("disk");
    files::create_empty(&cluster.disk)?;
    let disk = Mount::new(&cluster.disk, DISK_MEBIBYTES).ok_or("run as root, to mount a disk")?;
    cluster.start(&FOUNDERS)?;
    Ok((disk, cluster))
}

/// Checks that a lease can be renewed after an `outage` that is longer than its ttl.
fn outlast<'a>(
    cluster: &mut Cluster<'a>,
    ttl_seconds: u64,
    outage: impl FnOnce(&mut Cluster<'a>) -> Result<(), String>,
) -> Result<(), String> {
    let lease = cluster.grant(ttl_seconds)?;
    wait::pause(Duration::from_secs(1));
    outage(cluster)?;
    cluster.run(&FOUNDERS, &format!("lease keep-alive --once {lease}")).map(drop)
}

impl FragileStore for Cluster<'_> {
    fn lose_majority(&mut self) -> Result<(), String> {
        self.processes.kill(&[2, 3])?;
        wait::pause(Duration::from_secs(3));
        self.start(&[2, 3])
    }

    fn fill_disks_for(&mut self, time: Duration) -> Result<(), String> {
        let filler = self.disk.join("filler");
        let filled = File::create(&filler).and_then(|mut it| io::copy(&mut io::repeat(1), &mut it));
        ensure_equal(filled.map_err(|error| error.kind()), Err(io::ErrorKind::StorageFull))?;

        // The logs have reserved some room.
        let put = format!("put large {} --command-timeout=2s", "x".repeat(120_000));
        ensure((0..2000).any(|_| self.run(&FOUNDERS, &put).is_err()), "all writes succeed")?;
        wait::pause(time);
        if self.server() == Server::Mini {
            FOUNDERS.into_iter().try_for_each(|member| check_report(self, member))?;
        }

        fs::remove_file(filler).map_err(|error| error.to_string())?;
        if self.server() == Server::Etcd {
            // etcd exits at a full disk.
            self.processes = Nodes::new(&self.directory);
            self.start(&FOUNDERS)?;
        }
        wait::until(COMMAND_SECONDS, || self.run(&FOUNDERS, "endpoint health")).map(drop)
    }

    fn rebuild(&mut self) -> Result<(), String> {
        self.processes.kill(&FOUNDERS)?;
        for member in FOUNDERS {
            fs::remove_dir_all(self.data(member)).map_err(|error| error.to_string())?;
        }
        if self.server() == Server::Etcd {
            // Otherwise etcd keeps its identity with a lower term, and Patroni refuses all members.
            self.flags.push("--initial-cluster-token=rebuilt");
        }
        self.start(&FOUNDERS)?;
        self.grant(600).map(drop)
    }
}

/// Checks that a member with a full disk says so.
fn check_report(cluster: &Cluster<'_>, member: u64) -> Result<(), String> {
    ensure_contains(&cluster.run(&[member], "alarm list")?, "alarm:NOSPACE")?;

    let port = cluster.client_port(member);
    ensure_contains(&http::text(port, "GET /readyz")?, "the disk is full")?;
    let health = http::request(port, "GET /health", "", 1)?;
    ensure_equal(health.status, 503)?;
    ensure_equal(health.messages[0]["reason"].as_str(), Some("ALARM NOSPACE"))
}

/// Each member of etcd reserves 128 MB for its log.
const DISK_MEBIBYTES: u32 = 512;
