//! The procedures of an operator: replacing a member, restoring a snapshot, and freeing space.

use quorate_harness::wait;

use super::cluster::{self, Cluster, FOUNDERS, Server, Setup};
use crate::process::COMMAND_SECONDS;
use crate::report::{Report, ensure, ensure_contains, ensure_equal};

pub(super) fn check(setup: Setup<'_>, report: &mut Report) -> Result<(), String> {
    report.case("a failed member is replaced, and the new one votes", replace_member(setup));
    report.case("a new cluster starts from a snapshot", restore(setup));
    report.case("NOSPACE ends after deletions and a compaction", exhaust_space(setup));
    if setup.server == Server::Mini {
        report.difference("a restore raises the revision, to fence old holders");
        report.difference("NOSPACE ends without defrag and disarm: the quota counts live data");
    }
    Ok(())
}

fn replace_member(setup: Setup<'_>) -> Result<(), String> {
    let mut cluster = Cluster::found(setup, "replace")?;
    let data = fill(&cluster)?;
    let failed = cluster.leader()?;
    cluster.replace(failed, 4)?;
    ensure_equal(&cluster.run(&[4], READ_DATA)?, &data)?;

    let mut members = cluster::others(failed);
    members.push(4);
    wait::until(COMMAND_SECONDS, || {
        let list = cluster.run(&[4], "member list")?;
        ensure_contains(&list, &format!("{}, false", cluster.endpoints(&[4])))?;
        ensure(list.lines().count() == 3 && list.matches(", started").count() == 3, &list)
    })?;
    let revision = cluster.put(&members, "hashed", "x")?;
    wait::until(COMMAND_SECONDS, || {
        let answers = cluster.json(&members, &format!("endpoint hashkv --rev={revision}"))?;
        let hashes = [0, 1, 2].map(|index| answers[index]["HashKV"]["hash"].as_u64());
        ensure(hashes[0].is_some() && hashes == [hashes[0]; 3], &format!("hashes: {hashes:?}"))
    })?;

    // The remaining founder has a majority only together with the new member.
    cluster.processes.kill(&members[..1])?;
    cluster.put(&[4], "voting", "yes")?;
    cluster.crash(&members)?;
    ensure_equal(cluster.run(&[4], READ_DATA)?, data)
}

fn restore(setup: Setup<'_>) -> Result<(), String> {
    let mut old = Cluster::found(setup, "saved")?;
    let data = fill(&old)?;
    let lease = old.grant(600)?;
    old.run(&[1], &format!("put leased x --lease={lease}"))?;
    old.run(&[1], "snapshot save backup.db")?;
    let lost_revision = old.put(&FOUNDERS, "data/later", "x")?;
    old.processes.kill(&FOUNDERS)?;

    let mut new = Cluster::new(setup, "restored")?;
    new.backup = Some(old.directory.join("backup.db"));
    new.start(&FOUNDERS)?;
    for member in FOUNDERS {
        ensure_equal(&new.run(&[member], READ_DATA)?, &data)?;
        let url = new.endpoints(&[member]);
        wait::until(COMMAND_SECONDS, || ensure_contains(&new.run(&[1], "member list")?, &url))?;
    }
    let revision = new.put(&FOUNDERS, "restored", "yes")?;
    ensure_contains(&new.run(&FOUNDERS, "get leased")?, "leased")?;
    if setup.server == Server::Mini {
        ensure(revision > lost_revision, &format!("revision {revision} is given twice"))?;
    }
    new.crash(&FOUNDERS)?;
    ensure_contains(&new.run(&FOUNDERS, "get restored")?, "yes")?;
    ensure_equal(new.run(&FOUNDERS, READ_DATA)?, data)
}

fn exhaust_space(setup: Setup<'_>) -> Result<(), String> {
    let mut cluster = Cluster::new(setup, "full")?;
    cluster.flags = vec!["--quota-backend-bytes", "2000000"];
    cluster.start(&FOUNDERS)?;
    let data = fill(&cluster)?;
    let value = "x".repeat(100_000);
    let refusal =
        (0..100).find_map(|key| cluster.run(&[1], &format!("put big/{key} {value}")).err());
    ensure_contains(&refusal.ok_or("the store takes five times its quota")?, NO_SPACE)?;
    let alarms = || cluster.run(&[2], "alarm list");
    wait::until(COMMAND_SECONDS, || ensure_contains(&alarms()?, "alarm:NOSPACE"))?;
    let refusal = cluster.run(&[2], "put small x").err();
    ensure_contains(&refusal.ok_or("a put succeeds during the alarm")?, NO_SPACE)?;
    ensure_equal(cluster.run(&FOUNDERS, READ_DATA)?, data)?;

    let deleted = cluster.json(&[1], "del big/ --prefix")?;
    cluster.run(&[1], &format!("compaction --physical {}", deleted["header"]["revision"]))?;
    if setup.server == Server::Etcd {
        cluster.run(&FOUNDERS, "defrag")?;
        cluster.run(&[1], "alarm disarm")?;
    }
    cluster.run(&[1], &format!("put big/again {value}"))?;
    ensure_equal(alarms()?.as_str(), "")
}

/// Writes some keys, and returns the output that `READ_DATA` must have.
fn fill(cluster: &Cluster<'_>) -> Result<String, String> {
    let mut data = String::new();
    for number in 0..10 {
        cluster.put(&FOUNDERS, &format!("data/{number}"), &format!("value{number}"))?;
        data += &format!("data/{number}\nvalue{number}\n");
    }
    Ok(data)
}

const READ_DATA: &str = "get data/ --prefix";
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
