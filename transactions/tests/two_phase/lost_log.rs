//! Nodes that return with an empty log.

use std::time::Duration;

use quorate_core::{NodeId, Protocol as _};
use quorate_transactions::two_phase::Config;
use quorate_transactions::{Decision, ThreePhaseCommit, TransactionId};

use super::{Cluster, PREPARED, count, played};

/// n1 has committed the transaction, and n2 is in doubt.
fn half_committed(restarts: usize) -> Cluster {
    let mut cluster = played(&"crash n0 lost; restart n0;".repeat(restarts));
    cluster.play(PREPARED).play("deliver n1 n0; deliver n2 n0; persist n0; drop n0 n2; settle");
    cluster
}

fn begin(cluster: &mut Cluster, nodes: &[u64]) -> TransactionId {
    let now = cluster.now;
    let work = nodes.iter().map(|node| (NodeId(*node), "new work".into()));
    let id = cluster.play("begin").core(0).unwrap().commit(now, work).unwrap();
    cluster.drain(0);
    id
}

/// Runs for ten seconds in which n2 is cut off.
fn cut_off_n2(cluster: &mut Cluster) {
    for _ in 0..10 {
        for _ in 0..10 {
            cluster.messages.retain(|(from, to, _)| *from != 2 && *to != 2);
            cluster.play("persist n0; deliver n0 n1; persist n1; deliver n1 n0");
        }
        cluster.advance(cluster.now + Duration::from_secs(1));
    }
    cluster.messages.clear();
}

fn assert_orphaned(cluster: &mut Cluster, id: TransactionId, case: &str) {
    assert_eq!(Vec::from_iter(cluster.core(2).unwrap().in_doubt()), [id], "{case}");
    assert_eq!(cluster.sites[2].decisions.get(&id), None, "{case}");
    let event = format!("event Orphaned transaction={id} participant=n2");
    assert_ne!(count(cluster, &format!("n0: {event}")), 0, "{case}");
    assert_ne!(count(cluster, &format!("n2: {event}")), 0, "{case}");
}

#[test]
fn a_coordinator_with_an_empty_log_leaves_its_former_participants_in_doubt() {
    // The new log has the same range of ids, or another one by its time or by its seed.
    for range in ["same", "time", "seed"] {
        for nodes in [&[][..], &[1], &[2], &[1, 2]] {
            for fault in ["none", "request lost", "cut off", "n2 restarts"] {
                for former_restarts in [0, 2] {
                    let case = format!("{range}, {nodes:?}, {fault}, {former_restarts}");
                    let mut cluster = half_committed(former_restarts);
                    let id = cluster.id;
                    match range {
                        "time" => cluster.now = cluster.now + Duration::from_nanos(1),
                        "seed" => cluster.adjust = |config| config.seed = 7,
                        _ => {}
                    }
                    cluster.play("wipe n0; restart n0");
                    let new = (!nodes.is_empty()).then(|| begin(&mut cluster, nodes));
                    assert_eq!(
                        new == Some(id),
                        range == "same" && former_restarts == 0 && new.is_some()
                    );
                    match fault {
                        "request lost" => _ = cluster.play("drop n0 n2; at 1s; drop n0 n2"),
                        "cut off" => cut_off_n2(&mut cluster),
                        "n2 restarts" => _ = cluster.play("crash n2 lost; restart n2; begin"),
                        _ => {}
                    }
                    cluster.heal();
                    assert_orphaned(&mut cluster, id, &case);

                    // New transactions commit, and no later start takes the old one for its own.
                    for _ in 0..4 {
                        cluster.play("crash n0 lost; restart n0; begin; commit; settle").heal();
                        assert_eq!(cluster.status(), "n0=committed n1=committed n2=committed");
                    }
                    assert_orphaned(&mut cluster, id, &case);
                }
            }
        }
    }
}

#[test]
fn a_new_log_with_its_own_range_needs_no_contact_before_its_restarts() {
    let mut cluster = half_committed(0);
    let id = cluster.id;
    cluster.play("at 1ms; wipe n0; restart n0; crash n0 lost; restart n0").heal();
    assert_orphaned(&mut cluster, id, "restarted");
    assert_eq!(cluster.core(2).unwrap().stats().lost_logs, 1);
}

#[test]
fn an_orphan_ends_by_its_former_log_or_by_an_operator() {
    for has_log in [false, true] {
        let mut cluster = half_committed(0);
        let (id, log) = (cluster.id, cluster.sites[0].durable.clone());
        cluster.play("wipe n0; restart n0").heal();
        if has_log {
            cluster.sites[0].durable = log;
            cluster.play("restart n0");
        } else {
            let now = cluster.now;
            cluster.play("resolve n2 commit; settle").core(2).unwrap().forget(now, id).unwrap();
        }
        cluster.heal();
        assert_eq!(cluster.sites[2].decisions[&id], Decision::Commit);
        assert!(cluster.sites.iter().flat_map(|it| &it.core).all(|it| it.poll_timeout().is_none()));
    }
}

#[test]
fn a_participant_with_an_empty_log_acknowledges_no_commit_that_it_has_lost() {
    for pause in ["", "at 1ms"] {
        for later_commits in ["", "begin; commit; settle; commit; settle"] {
            for has_log in [false, true] {
                let mut cluster = half_committed(0);
                let (id, log) = (cluster.id, cluster.sites[2].durable.clone());
                cluster.play(pause).play("wipe n2; restart n2").play(later_commits).heal();
                cluster.id = id;
                assert_eq!(
                    count(&cluster, &format!("n2: event LostVote transaction={id} participant=n2")),
                    1
                );
                assert_ne!(
                    count(&cluster, &format!("n0: event LostVote transaction={id} participant=n2")),
                    0
                );
                assert_eq!(count(&cluster, &format!("n2: -> n0 Acknowledge transaction={id}")), 0);

                if has_log {
                    cluster.sites[2].durable = log;
                    cluster.play("restart n2");
                } else {
                    let now = cluster.now;
                    cluster.core(2).unwrap().forget(now, id).unwrap();
                    cluster.drain(2);
                }
                cluster.heal();
                assert_eq!(cluster.sites[2].decisions.contains_key(&id), has_log);
                assert_eq!(count(&cluster, "n0: event Mixed"), usize::from(!has_log));
                assert_eq!(cluster.core(0).unwrap().poll_timeout(), None);
            }
        }
    }
}

#[test]
fn a_restarted_node_of_three_phase_commit_has_new_ids() {
    let first_id = |seed, millis| {
        let mut config = Config::new(NodeId(0));
        config.seed = seed;
        let now = quorate_core::Instant::default() + Duration::from_millis(millis);
        ThreePhaseCommit::new(config).commit(now, [(NodeId(1), "".into())]).unwrap()
    };
    assert_ne!(first_id(0, 0), first_id(0, 1));
    assert_ne!(first_id(1, 0), first_id(2, 0));
}
