//! Repeats after losses.

use std::time::Duration;

use quorate_core::{NodeId, Protocol as _};
use quorate_transactions::Decision::{self, Abort, Commit};

use super::{Cluster, count, played};

const TRANSACTIONS: usize = 20;

fn begun(work_bytes: usize) -> Cluster {
    let mut cluster = played("begin; vote n1 yes");
    for _ in 0..TRANSACTIONS {
        let now = cluster.now;
        cluster.core(0).unwrap().commit(now, [(NodeId(1), vec![0; work_bytes].into())]).unwrap();
    }
    cluster.drain(0);
    cluster
}

fn run(cluster: &mut Cluster, millis: u64) {
    for _ in 0..millis / 10 {
        for node in 0..2 {
            cluster.persist(node);
        }
        for (from, to, message) in std::mem::take(&mut cluster.messages) {
            cluster.messages.push_front((from, to, message));
            cluster.play(&format!("deliver n{from} n{to}"));
        }
        cluster.advance(cluster.now + Duration::from_millis(10));
    }
}

fn decisions(cluster: &Cluster) -> Vec<Decision> {
    cluster.sites[1].decisions.values().copied().collect()
}

#[test]
fn each_lost_burst_of_messages_is_repeated_within_a_second() {
    let rounds = [("n0 n1", "persist n1"), ("n1 n0", "persist n0"), ("n0 n1", "persist n1")];
    for work_bytes in [1, 1000] {
        // Requests, votes, commits or acknowledgements are lost.
        for lost in 0..4 {
            let mut cluster = begun(work_bytes);
            for (link, persist) in &rounds[..lost] {
                cluster.play(&format!("deliver {link};").repeat(TRANSACTIONS)).play(persist);
            }
            assert_eq!(std::mem::take(&mut cluster.messages).len(), TRANSACTIONS);
            run(&mut cluster, 1000);
            assert_eq!(decisions(&cluster), [Commit; TRANSACTIONS], "{lost}");
            assert_eq!(cluster.core(0).unwrap().poll_timeout(), None, "{lost}");
        }
    }
}

#[test]
fn a_restarted_coordinator_aborts_what_it_has_forgotten() {
    for delivered in [1, TRANSACTIONS] {
        let mut cluster = begun(1);
        cluster.play(&"deliver n0 n1;".repeat(delivered)).play("persist n1").messages.clear();
        cluster.play("crash n0 lost; restart n0");
        run(&mut cluster, 1000);
        assert_eq!(decisions(&cluster), vec![Abort; delivered]);
    }
}

#[test]
fn votes_are_not_repeated_while_the_coordinator_waits_for_another_node() {
    let mut cluster = played("begin; vote n1 yes");
    for _ in 0..500 {
        cluster.play("commit; drop n0 n2");
    }
    cluster.play("crash n2 lost; settle").lines.clear();
    run(&mut cluster, 4000);
    assert!(count(&cluster, "n1: -> n0") <= 40, "at most one message in each pause of 100 ms");
}

#[test]
fn after_a_timeout_long_work_waits_until_its_participant_answers() {
    let mut cluster = begun(1000);
    cluster.advance(cluster.now + Duration::from_secs(6));
    cluster.messages.clear();
    let now = cluster.now;
    cluster.core(0).unwrap().commit(now, [(NodeId(1), vec![0; 1000].into())]).unwrap();
    cluster.drain(0);
    assert!(cluster.messages.iter().all(|(_, _, message)| message.len() < 100));
    run(&mut cluster, 80);
    assert_eq!(decisions(&cluster), [Commit]);
}
