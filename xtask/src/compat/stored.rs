//! Records directories of the releases in `xtask/compat/stored`, and opens copies of them.
//!
//! | file below the commit of a release | content |
//! |---|---|
//! | `NAME.tar.xz` | the directories of the killed nodes, or a dump of their database |
//! | `NAME.json` | the contents that the released nodes had returned |
//!
//! The nodes get new ports at each run. The clusters therefore have only founders, whose addresses
//! come from the settings, while the address of an added member would come from the log.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::build::Builder;
use super::cases::{Builds, Case, Report};
use super::cluster::Cluster;
use super::contents::{self, Contents};
use super::directories::expect_whole;
use super::entry_point::{KV, Kind};
use super::files::{self, succeed};
use super::program::Program;
use super::snapshots;

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let today = builder.today()?;
    report.run_clusters(builder, &cases(report, "stored"), |case, cluster| {
        let stored = files::read(&path(builder, case, "json"))?;
        let stored: Contents = serde_json::from_str(&stored).map_err(|error| error.to_string())?;
        unpack(&path(builder, case, "tar.xz"), cluster)?;

        let program = Program::new(case.entry_point, &today);
        cluster.start_all(node_count(case), program)?;
        expect_whole(cluster, &stored)?;
        Ok(format!("the nodes {:?} have exactly its {} keys", cluster.nodes(), stored.len()))
    });
    Ok(())
}

/// Writes the missing files. Existing ones stay, because they are what users have.
pub(super) fn record(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let mut cases = cases(report, "record");
    cases.retain(|case| !path(builder, case, "json").exists());

    let builds = Builds::of(builder, &cases)?;
    report.run_clusters(builder, &cases, |case, cluster| {
        cluster.start_all(node_count(case), builds.released(case))?;
        let mut written = contents::write_early_keys(cluster)?;
        snapshots::provoke(cluster)?;
        contents::write_late_keys(cluster, &mut written)?;
        let stored = contents::agreed(cluster, &written)?;

        pack(cluster, &path(builder, case, "tar.xz"))?;
        let json = serde_json::to_string_pretty(&stored).map_err(|error| error.to_string())?;
        files::write(&path(builder, case, "json"), &(json + "\n"))?;
        Ok(format!("{} keys", stored.len()))
    });
    Ok(())
}

fn cases(report: &Report<'_>, check: &str) -> Vec<Case> {
    let mut cases = report.cases(check);
    cases.retain(|case| case.entry_point.kind != Kind::Gossip);
    cases
}

fn path(builder: &Builder<'_>, case: &Case, extension: &str) -> PathBuf {
    let name = format!("{}/{}.{extension}", case.release, case.entry_point.name);
    builder.root.join("xtask/compat/stored").join(name)
}

fn node_count(case: &Case) -> u64 {
    // These two also store the addresses of their founders, and would dial those of any peers.
    if case.entry_point == KV || case.entry_point.kind == Kind::Shards { 1 } else { 3 }
}

/// Kills the nodes, and writes their directories or their tables to `archive`.
fn pack(cluster: &mut Cluster<'_>, archive: &Path) -> Result<(), String> {
    let mut names: Vec<String> = cluster.nodes().iter().map(|node| format!("n{node}")).collect();
    cluster.kill_all();
    if let Some(server) = &cluster.database {
        let mut dump = Command::new(server.program("pg_dump"));
        dump.args(["--no-owner", "--dbname", &server.url("postgres"), "--file"]);
        succeed(dump.arg(cluster.directory.join(DUMP)))?;
        names = vec![DUMP.to_owned()];
    }

    files::create_directory(archive.parent().unwrap_or(archive))?;
    let mut tar = Command::new("tar");
    tar.current_dir(&cluster.directory).args(["--owner=0", "--group=0", "--numeric-owner"]);
    // A spare segment has only old bytes, and a start removes it.
    tar.args(["--sort=name", "--exclude=*-spare.wal.tmp", "-cJf"]).arg(archive).args(names);
    succeed(&mut tar)
}

fn unpack(archive: &Path, cluster: &Cluster<'_>) -> Result<(), String> {
    succeed(Command::new("tar").current_dir(&cluster.directory).arg("-xJf").arg(archive))?;

    let Some(server) = &cluster.database else { return Ok(()) };
    let mut restore = Command::new(server.program("psql"));
    restore.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", "--dbname", &server.url("postgres")]);
    succeed(restore.arg("--file").arg(cluster.directory.join(DUMP)).stdout(Stdio::null()))
}

const DUMP: &str = "tables.sql";
