//! Lets the last release write the recordings that are missing. Existing ones stay, because they
//! are what users have.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;

use super::recording::{Ending, Recording};
use super::{Answers, BACKUP, DUMP, JOINER, start_restored};
use crate::compat::build::Builder;
use crate::compat::cases::Report;
use crate::compat::cluster::{Cluster, TIMEOUT_SECONDS};
use crate::compat::contents::{self, Contents};
use crate::compat::entry_point::Kind;
use crate::compat::files::{self, succeed};
use crate::compat::program::Program;
use crate::compat::release::Release;
use crate::compat::snapshots;

pub(in crate::compat) fn record(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let released = builder.recorder()?;
    let all = Recording::all();
    let mut missing = Recording::all();
    missing.retain(|it| it.release == Release::LAST && !it.path(builder, "json").exists());

    Recording::run(builder, report, "record", &missing, |recording, cluster| {
        let is_same = |it: &Recording| it.path(builder, "") == recording.path(builder, "");
        let first_port = (FIRST_PORT..).step_by(10).zip(&all).find(|(_, it)| is_same(it));
        let (first_port, _) = first_port.expect("the recording is in the table");
        cluster.fix_ports(first_port)?;

        let program = recording.program(&released);
        let mut answers = populate(recording, cluster, program)?;
        answers.first_port = Some(first_port);
        end(recording, cluster, program, &mut answers)?;
        pack(builder, recording, cluster, &answers)?;

        let json = serde_json::to_string_pretty(&answers).map_err(|error| error.to_string())?;
        files::write(&recording.path(builder, "json"), &(json + "\n"))?;
        Ok(format!("the nodes {:?}", answers.nodes))
    });
    Ok(())
}

/// Founds the cluster, and writes to each of its entry points.
fn populate<'a>(
    recording: &Recording,
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
) -> Result<Answers, String> {
    let first_part = recording.first_part();
    let is_standalone = !recording.is_on_hosts();
    let is_restored = matches!(recording.ending, Ending::Backup | Ending::Restored);
    // A standalone backup is restored as a cluster of one.
    let is_alone = is_standalone && (is_restored || !first_part.has_keys());
    cluster.start_all(if is_alone { 1 } else { 3 }, program.bootstrapping())?;

    let mut answers = Answers::default();
    for part in recording.parts() {
        cluster.entry_point = part;
        let contents = if part.has_keys() {
            let mut written = contents::write_early_keys(cluster)?;
            // A snapshot of Raft takes 40 MB of filler at each node, so a host has only one.
            let is_cheap = part.kind != Kind::Raft || part == first_part;
            if part.kind == Kind::Shards || (recording.ending == Ending::Killed && is_cheap) {
                snapshots::provoke(cluster)?;
            }
            if recording.ending == Ending::Stopped && is_standalone {
                remove_second_node(cluster, program)?;
            }
            contents::write_late_keys(cluster, &mut written)?;
            contents::agreed(cluster, &written)?
        } else {
            write_without_keys(cluster, program)?
        };
        answers.contents.insert(part.name.to_owned(), contents);
    }
    Ok(answers)
}

fn write_without_keys<'a>(
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
) -> Result<Contents, String> {
    for node in cluster.nodes() {
        let data = cluster.data(node).display().to_string();
        cluster.retry(|| cluster.request(node, &["recorder", "write", &data]))?;
    }
    if cluster.entry_point.name == "raft-store" {
        // It replays only the records that it has found at its start.
        cluster.kill(1);
        cluster.start(1, program)?;
    }

    let contents = contents::read(cluster)?;
    if contents.is_empty() {
        return Err(format!("{} has no contents", cluster.entry_point.name));
    }
    contents::agreed(cluster, &contents)
}

/// Replaces n2 by n4 in Raft, and removes it from a `Replica` or a `Store`.
fn remove_second_node<'a>(cluster: &mut Cluster<'a>, program: Program<'a>) -> Result<(), String> {
    if cluster.entry_point.can_change_members() {
        cluster.reserve_ports(JOINER)?;
        cluster.start(JOINER, program)?;
        cluster.add(JOINER)?;
        cluster.insist(&["remove", "2"])?;
        cluster.wait_for(1, "has removed n2", |status| !status.members.contains('2'))?;
    } else if matches!(cluster.entry_point.name, "replica" | "store") {
        cluster.insist(&["recorder", "remove-n2"])?;
    } else {
        return Ok(());
    }
    cluster.kill(2);
    Ok(())
}

/// Ends the cluster as `recording` says, and completes the `answers`.
fn end<'a>(
    recording: &Recording,
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
    answers: &mut Answers,
) -> Result<(), String> {
    cluster.entry_point = recording.first_part();
    if recording.ending == Ending::HalfAdded {
        begin_to_add(recording, cluster, program)?;
    }
    answers.nodes = cluster.nodes();

    if matches!(recording.ending, Ending::Backup | Ending::Restored) {
        return back_up(recording, cluster, program, answers);
    }
    for part in recording.parts().into_iter().filter(|part| part.can_change_members()) {
        cluster.entry_point = part;
        let status = cluster.wait_for(1, "answers", |_| true)?;
        answers.members.insert(part.name.to_owned(), status.members);
    }

    if recording.ending == Ending::Stopped {
        for node in cluster.nodes() {
            cluster
                .request(node, &["recorder", "stop", &cluster.data(node).display().to_string()])?;
            wait_for_end(cluster, node)?;
        }
    }
    cluster.kill_all();
    Ok(())
}

fn begin_to_add<'a>(
    recording: &Recording,
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
) -> Result<(), String> {
    cluster.reserve_ports(JOINER)?;
    let address = cluster.peer_address(JOINER);
    if recording.is_on_hosts() {
        cluster.start(JOINER, program)?;
        cluster.insist(&["recorder", "add-to-part", &JOINER.to_string(), &address])?;
    } else {
        // The node does not run, so the answer would never come.
        let stream = TcpStream::connect(cluster.endpoint(1));
        let sent = stream.and_then(|mut stream| writeln!(stream, "add {JOINER} {address}"));
        sent.map_err(|error| error.to_string())?;
    }

    for node in 1..JOINER {
        cluster.wait_for(node, "knows n4", |status| status.members.contains('4'))?;
    }
    Ok(())
}

/// Takes a backup, and records what the release returns after a restore, which parks open sagas.
fn back_up<'a>(
    recording: &Recording,
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
    answers: &mut Answers,
) -> Result<(), String> {
    cluster.insist(&["backup", &cluster.directory.join(BACKUP).display().to_string()])?;
    let nodes = cluster.nodes();
    let restore = |cluster: &mut Cluster<'a>, flags: &[&str]| {
        cluster.kill_all();
        for node in &nodes {
            files::remove_directory(&cluster.data(*node))?;
            start_restored(cluster, *node, program, flags)?;
        }
        Ok::<(), String>(())
    };

    restore(cluster, &[])?;
    for part in recording.parts() {
        cluster.entry_point = part;
        let before = &answers.contents[part.name];
        let expected = if part.has_keys() { before.clone() } else { contents::read(cluster)? };
        answers.contents.insert(part.name.to_owned(), contents::agreed(cluster, &expected)?);
    }

    if recording.ending == Ending::Restored {
        restore(cluster, &["--only-restore"])?;
        for node in &nodes {
            wait_for_end(cluster, *node)?;
        }
    }
    cluster.kill_all();
    Ok(())
}

fn wait_for_end(cluster: &Cluster<'_>, node: u64) -> Result<(), String> {
    let still_runs = || format!("n{node} still runs");
    let error = quorate_harness::wait::until(TIMEOUT_SECONDS, || {
        cluster.last_words(node)?.ok_or_else(still_runs)
    })?;
    if error.is_empty() { Ok(()) } else { Err(error) }
}

/// Writes the directories of the nodes, their tables or their backup to the archive.
fn pack(
    builder: &Builder<'_>,
    recording: &Recording,
    cluster: &Cluster<'_>,
    answers: &Answers,
) -> Result<(), String> {
    let mut names: Vec<String> = answers.nodes.iter().map(|node| format!("n{node}")).collect();
    if recording.ending == Ending::Backup {
        names = vec![BACKUP.to_owned()];
    }
    if let Some(server) = &cluster.database {
        let mut dump = Command::new(server.program("pg_dump"));
        dump.args(["--no-owner", "--dbname", &server.url("postgres"), "--file"]);
        succeed(dump.arg(cluster.directory.join(DUMP)))?;
        names = vec![DUMP.to_owned()];
    }

    let archive = recording.path(builder, "tar.xz");
    files::create_directory(archive.parent().unwrap_or(&archive))?;
    let mut tar = Command::new("tar");
    tar.current_dir(&cluster.directory).args(["--owner=0", "--group=0", "--numeric-owner"]);
    // A spare segment has only old bytes, and a start removes it.
    tar.args(["--sort=name", "--exclude=*-spare.wal.tmp", "-cJf"]).arg(archive).args(names);
    succeed(&mut tar)
}

/// Each recording gets ten ports. Those of the systems begin at 32,000.
const FIRST_PORT: u16 = 30_100;
