//! Upgrades a running cluster one node at a time, under load.

use std::path::Path;
use std::thread;

use super::cluster::{Cluster, retry};
use super::load::Load;
use super::program::{Kind, Program};

/// Replaces three nodes of `released` by `today`. In between, one node of each version loses its
/// directory while both other nodes have the other version.
pub(super) fn check(
    clusters: &Path,
    released: &Program<'_>,
    today: &Program<'_>,
) -> Result<(), String> {
    println!("compat: rolling upgrade of {released}");
    upgrade(clusters, released, today).map_err(|why| format!("upgrade of {released}: {why}"))
}

fn upgrade(clusters: &Path, released: &Program<'_>, today: &Program<'_>) -> Result<(), String> {
    let mut cluster = Cluster::found(clusters, "upgrade of", released, 3)?;
    // An emptied node then needs a snapshot, and this key is only in the snapshot.
    let first_key = "written-first".to_owned();
    retry(|| cluster.write(&["put", &first_key, &first_key]))?;
    cluster.fill_until_snapshots()?;

    let directory = cluster.directory.clone();
    let load = Load::new(released, cluster.endpoints());
    let mut keys = thread::scope(|scope| {
        let writer = scope.spawn(|| load.write_keys());
        let checker = scope.spawn(|| match released.kind {
            Kind::Kv => load.check_history(&directory, &today.sibling("linearizable")),
            Kind::Member => load.take_locks(),
        });
        let replaced = replace_nodes(&mut cluster, &load, released, today);
        load.stop();
        replaced?;
        println!("  {}", checker.join().map_err(|_| "a client has panicked")??);
        writer.join().map_err(|_| "a client has panicked".to_owned())
    })?;
    keys.push(first_key);
    cluster.expect_keys(&keys)?;
    println!("  each node has all {} acknowledged keys", keys.len());
    Ok(())
}

fn replace_nodes<'a>(
    cluster: &mut Cluster<'a>,
    load: &Load<'_>,
    released: &'a Program<'a>,
    today: &'a Program<'a>,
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
    let has_locks = released.kind == Kind::Member;
    let mut last_token = 0;
    wait_for_writes(load)?;
    for Phase { holder, restarts } in phases {
        if has_locks {
            let token = cluster.request(holder, &["lock", "held"])?;
            let token = token.parse().map_err(|error| format!("token {token}: {error}"))?;
            if token <= last_token {
                return Err(format!("the fencing token went from {last_token} to {token}"));
            }
            last_token = token;
        }
        for restart in restarts {
            restart.run(cluster)?;
            wait_for_writes(load)?;
        }
        if has_locks {
            retry(|| cluster.request(holder, &["write-under-lock"]))?;
            cluster.request(holder, &["unlock"])?;
            println!("  n{holder} has held a lock meanwhile, with the fencing token {last_token}");
        }
    }
    Ok(())
}

/// Restarts during which one node holds a lock.
struct Phase<'a> {
    holder: u64,
    restarts: Vec<Restart<'a>>,
}

struct Restart<'a> {
    node: u64,
    program: &'a Program<'a>,
    is_emptied: bool,
}

impl<'a> Restart<'a> {
    /// Kills the node, starts it again, and waits until it has caught up.
    fn run(self, cluster: &mut Cluster<'a>) -> Result<(), String> {
        let Self { node, program, is_emptied } = self;
        let committed = cluster.commit_index()?;
        cluster.kill(node);
        if is_emptied {
            cluster.empty(node)?;
        }
        cluster.start(node, program)?;
        let status = cluster.wait_for(node, "has caught up", |status| {
            status.leader.is_some() && status.snapshot_index > 0 && status.commit_index > committed
        })?;
        let directory = if is_emptied { "an empty directory" } else { "its directory" };
        println!(
            "  n{node} runs {program} on {directory}: snapshot {}, commit index {}, n{} leads",
            status.snapshot_index,
            status.commit_index,
            status.leader.unwrap_or_default(),
        );
        Ok(())
    }
}

/// Waits until the cluster has acknowledged some more writes.
fn wait_for_writes(load: &Load<'_>) -> Result<(), String> {
    let expected = load.acknowledged() + 12;
    retry(|| {
        if load.acknowledged() < expected {
            return Err("the cluster acknowledges no writes".to_owned());
        }
        Ok(())
    })
}
