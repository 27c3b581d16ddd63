//! Upgrades a running cluster one node at a time, under load.

use std::thread;

use super::build::Builder;
use super::cases::{Builds, Report};
use super::cluster::Cluster;
use super::contents::{self, Contents, Match};
use super::entry_point::{CONSISTENT_CORE, KV, Kind, REPLICA};
use super::load::Load;
use super::program::Program;
use super::release::Release;
use super::{files, gossip, snapshots};

pub(super) fn check(builder: &Builder<'_>, report: &Report<'_>) -> Result<(), String> {
    let mut cases = report.cases("upgrade of");
    cases.retain(|case| case.release != Release::First);

    let builds = Builds::of(builder, &cases)?;
    report.run_clusters(builder, &cases, |case, cluster| {
        let released = builds.released(case);
        let today = builds.today(case);
        cluster.start_all(3, released)?;
        match case.entry_point.kind {
            Kind::Gossip => gossip::upgrade(cluster, today),
            _ => under_load(cluster, released, today, replace_nodes),
        }
    });
    Ok(())
}

/// Runs `replace` while clients write, and checks that no write is lost.
pub(super) fn under_load<'a>(
    cluster: &mut Cluster<'a>,
    released: Program<'a>,
    today: Program<'a>,
    replace: fn(&mut Cluster<'a>, &Load<'_>, Program<'a>, Program<'a>) -> Result<(), String>,
) -> Result<String, String> {
    // An emptied node then needs a snapshot, and these keys are only in the snapshot.
    let written = contents::write_early_keys(cluster)?;
    snapshots::provoke(cluster)?;

    let directory = cluster.directory.clone();
    let load = Load::new(released, cluster.endpoints(), written);
    let seen = thread::scope(|scope| {
        scope.spawn(|| load.write_keys());
        let checker = scope.spawn(|| match released.entry_point {
            KV => load.check_history(&directory, &today.build.executable("linearizable")).map(Some),
            CONSISTENT_CORE => load.take_locks().map(Some),
            _ => Ok(None),
        });

        let replaced = replace(cluster, &load, released, today);
        load.stop();
        replaced?;
        checker.join().map_err(|_| "a client has panicked")?
    })?;

    let acknowledged = load.acknowledged();
    contents::expect(cluster, &acknowledged, Match::AtLeast)?;
    let kept = format!("each node has all {} acknowledged keys", acknowledged.len());
    Ok(seen.map_or_else(|| kept.clone(), |seen| format!("{kept}, and {seen}")))
}

/// Replaces three nodes of `released` by `today`. In between, one node of each version loses its
/// directory while both other nodes have the other version.
fn replace_nodes<'a>(
    cluster: &mut Cluster<'a>,
    load: &Load<'_>,
    released: Program<'a>,
    today: Program<'a>,
) -> Result<(), String> {
    // A lock ends with the process of its holder, so each phase has a holder that keeps running.
    let phases = [
        Phase {
            holder: 3,
            restarts: vec![
                Restart { node: 1, program: today, is_emptied: false },
                Restart { node: 1, program: today, is_emptied: true },
                Restart { node: 2, program: today, is_emptied: false },
            ],
        },
        Phase {
            holder: 1,
            restarts: vec![
                Restart { node: 3, program: released, is_emptied: true },
                Restart { node: 3, program: today, is_emptied: false },
            ],
        },
    ];

    let has_locks = cluster.entry_point == CONSISTENT_CORE;
    let mut last_token = 0;
    for Phase { holder, restarts } in phases {
        if has_locks {
            let token = cluster.request(holder, &["lock", "held"])?;
            let token = token.parse().map_err(|error| format!("token {token}: {error}"))?;
            if token <= last_token {
                return Err(format!("the fencing token went from {last_token} to {token}"));
            }
            last_token = token;
        }

        for mut restart in restarts {
            // These members have no directory. Both versions must start on the migrated schema.
            restart.is_emptied &= cluster.entry_point.kind != Kind::Database;
            if !restart.is_emptied || cluster.entry_point.can_rebuild() {
                restart.run(cluster, load)?;
            }
        }

        if has_locks {
            cluster.retry(|| cluster.request(holder, &["write-under-lock"]))?;
            cluster.request(holder, &["unlock"])?;
        }
    }
    Ok(())
}

/// Restarts during which one node holds a lock.
struct Phase<'a> {
    holder: u64,
    restarts: Vec<Restart<'a>>,
}

pub(super) struct Restart<'a> {
    pub(super) node: u64,
    pub(super) program: Program<'a>,
    pub(super) is_emptied: bool,
}

impl<'a> Restart<'a> {
    /// Kills the node, starts it again, and waits until writes pass in both directions.
    pub(super) fn run(&self, cluster: &mut Cluster<'a>, load: &Load<'_>) -> Result<(), String> {
        let directory = cluster.data(self.node);
        let empty = || if self.is_emptied { files::remove_directory(&directory) } else { Ok(()) };
        self.run_with(cluster, load, empty)
    }

    /// Like [`run`](Self::run), but only `while_stopped` changes the directory.
    pub(super) fn run_with(
        &self,
        cluster: &mut Cluster<'a>,
        load: &Load<'_>,
        while_stopped: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        self.restart(cluster, load, while_stopped).map_err(|why| format!("{}: {why}", self.name()))
    }

    fn restart(
        &self,
        cluster: &mut Cluster<'a>,
        load: &Load<'_>,
        while_stopped: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        let Self { node, program, .. } = *self;
        let is_raft = cluster.entry_point.kind == Kind::Raft;
        let committed = if is_raft { cluster.commit_index()? } else { 0 };

        wait_for_writes(cluster, load)?;
        cluster.kill(node);
        while_stopped()?;
        cluster.start(node, program)?;

        wait_for_writes(cluster, load)?;
        if is_raft {
            cluster.wait_for(node, "has caught up", |status| {
                let has_snapshot = status.snapshot_index > 0;
                status.leader.is_some() && has_snapshot && status.commit_index > committed
            })?;
        }
        load.pause_during(|| self.exchange_writes(cluster, load))
    }

    /// Checks that the node has all acknowledged writes, and that its peers get a write of its own.
    fn exchange_writes(&self, cluster: &Cluster<'_>, load: &Load<'_>) -> Result<(), String> {
        let node = self.node;
        contents::expect_at(cluster, node, &load.acknowledged(), Match::AtLeast)?;

        let key = format!("restart-{}", load.acknowledged().len());
        let put = ["put", &key, "restarted"];
        if cluster.entry_point == REPLICA {
            // Only the primary accepts writes.
            cluster.insist(&put)?;
        } else {
            cluster.retry(|| load.client.request(&cluster.endpoint(node), &put))?;
        }
        let written = Contents::from([(key.clone(), "restarted".to_owned())]);
        contents::expect(cluster, &written, Match::AtLeast)?;
        load.note(written);
        Ok(())
    }

    fn name(&self) -> String {
        let directory = if self.is_emptied { "an empty directory" } else { "its directory" };
        format!("n{} with {} on {directory}", self.node, self.program)
    }
}

/// Waits until the cluster has acknowledged some more writes.
fn wait_for_writes(cluster: &Cluster<'_>, load: &Load<'_>) -> Result<(), String> {
    let expected = load.acknowledged().len() + 4;
    cluster.retry(|| {
        if load.acknowledged().len() < expected {
            return Err("the cluster acknowledges no writes".to_owned());
        }
        Ok(())
    })
}
