//! Opens the directories of a released cluster with today's program.

use std::path::Path;

use super::cluster::{Cluster, retry};
use super::program::{Kind, Program};

/// Lets `released` write keys before and after a snapshot, and replace a member. Then kills all
/// nodes, starts `today` on their directories, and compares keys, members and fencing tokens.
pub(super) fn check(
    clusters: &Path,
    released: &Program<'_>,
    today: &Program<'_>,
) -> Result<(), String> {
    let seen = reopen(clusters, released, today);
    let seen = seen.map_err(|why| format!("directories of {released}: {why}"))?;
    println!("compat: directories of {released} open: {seen}");
    Ok(())
}

fn reopen(clusters: &Path, released: &Program<'_>, today: &Program<'_>) -> Result<String, String> {
    let mut cluster = Cluster::found(clusters, "directories of", released, 4)?;
    let keys: Vec<String> = (0..20).map(|number| format!("written-{number}")).collect();
    let (in_snapshot, in_log) = keys.split_at(keys.len() / 2);

    // The snapshot has one change of the members, and the log after it has the other one.
    put_all(&cluster, in_snapshot)?;
    retry(|| cluster.write(&["add", "4"]))?;
    cluster.fill_until_snapshots()?;
    retry(|| cluster.write(&["remove", "2"]))?;
    cluster.wait_for(1, "has removed n2", |status| numbers(&status.members) == MEMBERS)?;
    cluster.kill(2);
    put_all(&cluster, in_log)?;
    let token_before = fencing_token(&cluster, released)?;
    let committed = cluster.commit_index()?;
    for node in MEMBERS {
        cluster.wait_for(node, "has caught up", |status| status.commit_index >= committed)?;
    }

    for node in MEMBERS {
        cluster.kill(node);
    }
    for node in MEMBERS {
        cluster.start(node, today)?;
    }
    let mut snapshots = Vec::new();
    for node in MEMBERS {
        let status = cluster.wait_for(node, "has its log and its members", |status| {
            status.commit_index >= committed && numbers(&status.members) == MEMBERS
        })?;
        snapshots.push(status.snapshot_index);
    }
    cluster.expect_keys(&keys)?;
    let new_keys = ["written-today".to_owned()];
    put_all(&cluster, &new_keys)?;
    cluster.expect_keys(&new_keys)?;

    let mut seen = format!(
        "{} keys, {committed} entries, snapshots at {snapshots:?}, members {MEMBERS:?}",
        keys.len()
    );
    if let (Some(before), Some(after)) = (token_before, fencing_token(&cluster, today)?) {
        if after <= before {
            return Err(format!("the fencing token went from {before} to {after}"));
        }
        seen.push_str(&format!(", fencing token {before} and then {after}"));
    }
    Ok(seen)
}

fn put_all(cluster: &Cluster<'_>, keys: &[String]) -> Result<(), String> {
    for key in keys {
        retry(|| cluster.write(&["put", key, key]))?;
    }
    Ok(())
}

/// Takes and releases a lock, if the program has locks.
fn fencing_token(cluster: &Cluster<'_>, program: &Program<'_>) -> Result<Option<u64>, String> {
    if program.kind == Kind::Kv {
        return Ok(None);
    }
    let token = retry(|| cluster.write(&["lock-and-unlock", "lock"]))?;
    token.parse().map(Some).map_err(|error| format!("token {token}: {error}"))
}

/// Returns the numbers in a text such as `voters n1 n3 n4`.
fn numbers(text: &str) -> Vec<u64> {
    text.split(|char: char| !char.is_ascii_digit()).filter_map(|word| word.parse().ok()).collect()
}

/// The members after n4 has replaced n2.
const MEMBERS: [u64; 3] = [1, 3, 4];
