//! Opens copies of the data that the releases have left in `xtask/compat/stored`.
//!
//! | file below the commit of a release | content |
//! |---|---|
//! | `NAME.tar.xz` | the directories of the nodes, a dump of their database, or a backup |
//! | `NAME.json` | the [`Answers`] of the released nodes; before 0.1.2, only the contents |

mod kills;
mod recording;

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use serde::Deserialize;

use self::recording::{Ending, Recording};
use super::build::Builder;
use super::cases::Report;
use super::cluster::Cluster;
use super::contents::{self, Contents, Match};
use super::entry_point::{KV, Kind};
use super::files::{self, pass_tests, succeed};
use super::program::Program;
use super::release::Release;
use crate::shell;

/// What a released cluster has returned before it ended.
#[derive(Default, Deserialize)]
struct Answers {
    /// Nodes store addresses, so they get the same ports again. `None` if any ports will do.
    first_port: Option<u16>,
    /// The nodes that were running.
    nodes: Vec<u64>,
    /// The members of each entry point that runs Raft.
    members: BTreeMap<String, String>,
    /// The contents of each entry point.
    contents: BTreeMap<String, Contents>,
}

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let today = builder.today()?;
    let recordings = Recording::all();
    Recording::run(builder, report, "stored", &recordings, |recording, cluster| {
        let answers = read_answers(builder, recording)?;
        unpack(builder, recording, &answers, cluster)?;
        open(recording, &answers, cluster, recording.program(&today))?;

        let count: usize = answers.contents.values().map(Contents::len).sum();
        Ok(format!("the nodes {:?} have exactly its {count} keys", answers.nodes))
    });

    report.run("stored vectors", || read_vectors(builder));
    Ok(())
}

pub(super) fn check_kills(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let today = builder.today()?;
    let mut recordings = Recording::all();
    recordings.retain(|it| {
        it.ending == Ending::Killed && !matches!(it.first_part().kind, Kind::Database | Kind::Local)
    });

    Recording::run(builder, report, "kills in", &recordings, |recording, cluster| {
        let answers = read_answers(builder, recording)?;
        let program = recording.program(&today);
        unpack(builder, recording, &answers, cluster)?;
        let count = kills::kill_at_each_step(cluster, &answers.nodes, program)?;
        open(recording, &answers, cluster, program)?;
        Ok(format!("all keys are there after kills at {count} steps"))
    });
    Ok(())
}

/// Runs the tests that have released bytes. They cover the records that no recording has, such as
/// those of 0.1.0 that users keep in their own storage.
fn read_vectors(builder: &Builder<'_>) -> Result<String, String> {
    let mut cargo = shell::cargo(builder.root);
    cargo.args(["test", "--quiet", "--workspace", "--tests", "--no-fail-fast", "--"]);
    cargo.args(MODULES_WITH_VECTORS);
    let count = pass_tests(&mut cargo)?;
    Ok(format!("{count} tests pass"))
}

fn read_answers(builder: &Builder<'_>, recording: &Recording) -> Result<Answers, String> {
    let json = files::read(&recording.path(builder, "json"))?;
    if recording.release >= Release::V0_1_2 {
        return serde_json::from_str(&json).map_err(|error| error.to_string());
    }

    // These two store the addresses of their founders, so they were recorded without peers.
    let entry_point = recording.first_part();
    let is_alone = entry_point == KV || entry_point.kind == Kind::Shards;
    let contents = serde_json::from_str(&json).map_err(|error| error.to_string())?;
    Ok(Answers {
        nodes: if is_alone { vec![1] } else { vec![1, 2, 3] },
        contents: BTreeMap::from([(entry_point.name.to_owned(), contents)]),
        ..Answers::default()
    })
}

/// Gives the nodes their ports and their data.
fn unpack(
    builder: &Builder<'_>,
    recording: &Recording,
    answers: &Answers,
    cluster: &mut Cluster<'_>,
) -> Result<(), String> {
    let last_node = answers.nodes.last().ok_or("no node was recorded")?;
    cluster.reserve_ports(if recording.ending == Ending::HalfAdded {
        JOINER
    } else {
        *last_node
    })?;
    if let Some(first) = answers.first_port {
        cluster.fix_ports(first)?;
    }

    let archive = recording.path(builder, "tar.xz");
    succeed(Command::new("tar").current_dir(&cluster.directory).arg("-xJf").arg(archive))?;

    let Some(server) = &cluster.database else { return Ok(()) };
    let mut restore = Command::new(server.program("psql"));
    restore.args(["--no-psqlrc", "--set=ON_ERROR_STOP=1", "--dbname", &server.url("postgres")]);
    restore.arg("--file").arg(cluster.directory.join(DUMP));
    if recording.release >= Release::V0_1_2 {
        // An upgrade finds the tables in place. A noticed restore would park the open sagas.
        restore.args(["--command", "update quorate.lineage set written_by = default"]);
    }
    succeed(restore.stdout(Stdio::null()))
}

/// Checks that the nodes give the same `answers`, and that each entry point continues its work.
fn open<'a>(
    recording: &Recording,
    answers: &Answers,
    cluster: &mut Cluster<'a>,
    program: Program<'a>,
) -> Result<(), String> {
    let is_half_added = recording.ending == Ending::HalfAdded;
    for node in &answers.nodes {
        if recording.ending == Ending::Backup {
            start_restored(cluster, *node, program, &[])?;
        } else {
            cluster.start(*node, program)?;
        }
    }

    let mut full_members = answers.nodes.clone();
    full_members.retain(|node| !(is_half_added && *node == JOINER));
    for part in recording.parts() {
        cluster.entry_point = part;
        for node in &full_members {
            let stored = &answers.contents[part.name];
            contents::expect_at(cluster, *node, stored, Match::Exactly)?;
            if let Some(members) = answers.members.get(part.name) {
                let description = format!("has the members `{members}` in {}", part.name);
                cluster.wait_for(*node, &description, |status| status.members == *members)?;
            }
        }
    }

    if is_half_added {
        if !answers.nodes.contains(&JOINER) {
            cluster.start(JOINER, program)?;
        }
        cluster.add(JOINER)?;
    }

    for part in recording.parts() {
        cluster.entry_point = part;
        if part.has_keys() {
            let mut written = answers.contents[part.name].clone();
            contents::put(cluster, &mut written, "written-today", "today")?;
            contents::expect(cluster, &written, Match::Values)?;
        } else {
            for node in &full_members {
                cluster.request(*node, &["resume"])?;
            }
        }
    }
    Ok(())
}

fn start_restored<'a>(
    cluster: &mut Cluster<'a>,
    node: u64,
    program: Program<'a>,
    flags: &[&str],
) -> Result<(), String> {
    let backup = cluster.directory.join(BACKUP);
    cluster.start_with(node, program, |command| {
        command.arg("--restore").arg(backup).args(flags);
    })
}

const MODULES_WITH_VECTORS: [&str; 4] =
    ["conformance::", "formats::", "released::", "form::tests::"];

const DUMP: &str = "tables.sql";
const BACKUP: &str = "backup";

/// The node that is added to the three founders.
const JOINER: u64 = 4;
