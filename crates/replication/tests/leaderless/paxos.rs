//! Paxos on the key `k`.

use quorate_replication::Copies;
use quorate_replication::leaderless::{Failed, Found, Refused};

use super::cluster::{Cluster, Outcome, bytes, placement, text};

#[test]
fn a_proposal_is_not_chosen_after_a_higher_ballot_that_its_node_has_missed() {
    let mut cluster = Cluster::new(3);
    let first = cluster.prepare(1).unwrap();
    cluster.separate(1, 2);
    let second = cluster.prepare(2).unwrap();
    cluster.accept(2, &second, "blue").unwrap();

    assert_eq!(cluster.accept(1, &first, "red"), Err(Failed::Contended));
    assert_eq!(text(&cluster.prepare(1).unwrap()), "blue");
}

#[test]
fn a_ballot_is_valid_once_and_only_in_the_run_that_has_prepared_it() {
    let preempted = Err(Refused::Preempted.into());
    let mut cluster = Cluster::new(3);
    let prepared = cluster.prepare(1).unwrap();
    assert_eq!(cluster.accept(2, &prepared, "red"), preempted);

    let chosen = cluster.accept(1, &prepared, "red").unwrap();
    assert_eq!(cluster.accept(1, &prepared, "blue"), preempted);
    let chosen = cluster.accept(1, &chosen, "green").unwrap();

    cluster.start(1);
    assert_eq!(cluster.accept(1, &chosen, "blue"), preempted);
    assert_eq!(text(&cluster.prepare(3).unwrap()), "green");
}

#[test]
fn a_deletion_revives_no_ballot() {
    let mut cluster = Cluster::new(3);
    let prepared = cluster.prepare(1).unwrap();
    cluster.delete(1, "k", Copies::All).unwrap();
    cluster.prepare(1).unwrap();
    assert_eq!(cluster.accept(1, &prepared, "red"), Err(Refused::Preempted.into()));
}

#[test]
fn a_chosen_value_moves_with_its_key() {
    let mut cluster = Cluster::new(3);
    let prepared = cluster.prepare(1).unwrap();
    cluster.accept(1, &prepared, "red").unwrap();

    cluster.add_node();
    cluster.move_to(1, placement(":4"));
    assert_eq!(text(&cluster.prepare(4).unwrap()), "red");
}

#[test]
fn an_ordinary_value_is_not_taken_for_a_register() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", Copies::All).unwrap();
    assert_eq!(cluster.prepare(1), Err(Refused::NoRegister.into()));
    assert_eq!(cluster.copies("k"), ["red"; 3]);
}

impl Cluster {
    pub(super) fn prepare(&mut self, id: u64) -> Outcome {
        self.request(id, |store, now| store.prepare(now, bytes("k")))
    }

    fn accept(&mut self, id: u64, former: &Found, value: &str) -> Outcome {
        let ballot = former.ballot.unwrap();
        self.request(id, |store, now| store.accept(now, bytes("k"), ballot, bytes(value)))
    }
}
