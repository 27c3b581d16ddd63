//! Locks under leases that their callers renew.

use quorate::coordination::{Candidate, Command, LeaseId, Refused};

use crate::coordination::cluster::{Cluster, SECOND};

const LEASE: LeaseId = LeaseId(7);

fn cluster_with_lease() -> Cluster {
    let mut cluster = Cluster::new();
    let grant = Command::Grant { id: Some(LEASE), ttl: 100 * SECOND, entry: None };
    cluster.call(0, async |core| core.node().write(grant).await.unwrap().unwrap());
    cluster
}

fn enqueue(cluster: &mut Cluster, process: usize) -> Candidate {
    cluster.call(process, async |core| core.enqueue("L", "", LEASE).await.unwrap())
}

/// Withdraws `candidate`, and returns whether its key stays.
fn stays(cluster: &mut Cluster, candidate: &Candidate) -> bool {
    cluster.within(SECOND, candidate.withdraw()).unwrap().unwrap();
    cluster.call(0, async |core| core.get(candidate.key()).await.unwrap().is_some())
}

#[test]
fn a_candidate_waits_for_the_holder_even_if_its_key_was_there_before() {
    let mut cluster = cluster_with_lease();
    cluster.call(0, async |core| core.put("L/7", "").await.unwrap());
    let held = cluster.call(1, async |core| core.lock("L").await.unwrap());
    let candidate = enqueue(&mut cluster, 2);
    assert!(candidate.token() > held.token());
    assert_eq!(cluster.within(SECOND, candidate.turn()), None);
    drop(held);
    assert_eq!(cluster.within(SECOND, candidate.turn()), Some(Ok(())));
}

#[test]
fn an_abandoned_call_does_not_take_the_lock_from_its_repeat() {
    let mut cluster = cluster_with_lease();
    let held = cluster.call(0, async |core| core.lock("L").await.unwrap());
    let [first, second, third] = [0, 1, 2].map(|process| enqueue(&mut cluster, process));
    assert_eq!(first.token(), third.token());
    assert!(stays(&mut cluster, &first) && stays(&mut cluster, &second));
    assert!(!stays(&mut cluster, &third));
    assert_eq!(cluster.within(SECOND, first.turn()), Some(Err(Refused::NoLease(LEASE).into())));

    // The abandoned call may also arrive after the one that holds the lock.
    cluster.within(SECOND, held.unlock());
    let [_holder, late] = [1, 2].map(|process| enqueue(&mut cluster, process));
    assert!(stays(&mut cluster, &late));
}

#[test]
fn the_time_left_falls_until_a_renewal() {
    let mut cluster = cluster_with_lease();
    let left =
        |cluster: &mut Cluster| cluster.call(1, async |core| core.time_left(LEASE).await.unwrap());
    for seconds in [65, 30] {
        cluster.wait(35 * SECOND);
        let found = left(&mut cluster).unwrap().as_secs();
        assert!((seconds..=seconds + 4).contains(&found), "{found}");
    }
    cluster.call(0, async |core| {
        core.node().write(Command::Renew(vec![LEASE])).await.unwrap().unwrap()
    });
    assert_eq!(left(&mut cluster), Some(100 * SECOND));
    cluster.wait(105 * SECOND);
    assert_eq!(left(&mut cluster), None);
}
