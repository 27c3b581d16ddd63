//! Elections with a ttl of 10 s, unless a test names another one.

use std::time::Duration;

use quorate_core::Wall;
use quorate_object_store::internal::{Campaign, Candidate, Observation, Progress};
use quorate_object_store::{Error, Generation};

use super::{Actor, Serve, at};
use crate::model::Model;

#[test]
fn a_leader_counts_nine_tenths_from_before_its_write() {
    let mut store = Model::default();
    let mut leader = candidate(1, 10);
    leader.answer(|get| store.apply(get));
    leader.now = at(2_000);
    assert_eq!(next(&mut leader, &mut store), leads(1, 9_000));
    assert_eq!(next(&mut leader, &mut store), leads(1, 11_500));
    assert_eq!(leader.sent, ["get", "create", "swap"]);

    // The next renewal succeeds, but its answer reaches a process that was suspended.
    leader.wake_at(at(5_000));
    leader.now = at(11_500);
    assert_eq!(next(&mut leader, &mut store), Progress::Lost);
    assert_eq!(next(&mut leader, &mut store), Progress::Ended(Ok(())));
}

#[test]
fn a_standby_waits_for_the_ttl_of_the_leader_from_after_its_read() {
    let mut store = Model::default();
    next(&mut candidate(1, 10), &mut store);

    let mut standby = candidate(2, 1);
    standby.now = at(700);
    next(&mut standby, &mut store);
    assert_eq!(standby.now, at(10_700));
}

#[test]
fn a_refusal_of_the_own_repeat_is_a_success() {
    let mut model = Model::default();
    let mut twice = |request: super::Request| {
        model.apply(request.clone());
        model.apply(request)
    };
    let mut leader = candidate(1, 10);
    assert_eq!(next(&mut leader, &mut twice), leads(1, 9_000));
    assert_eq!(next(&mut leader, &mut twice), leads(1, 11_500));
}

#[test]
fn a_standby_that_sees_the_lease_vanish_waits_for_its_holder() {
    let mut store = Model::default();
    next(&mut candidate(1, 10), &mut store);
    let mut standby = candidate(2, 10);
    standby.answer(|get| store.apply(get));

    store.objects.clear();
    next(&mut standby, &mut store);
    assert_eq!(standby.now, at(11_000));
}

#[test]
fn a_leader_outlasts_a_failover_that_loses_its_last_renewal() {
    let mut store = Model::default();
    let mut leader = candidate(1, 10);
    next(&mut leader, &mut store);
    let mut lagging_replica = store.clone();
    next(&mut leader, &mut store);

    assert_eq!(next(&mut leader, &mut lagging_replica), leads(1, 14_020));
}

#[test]
fn a_candidate_on_a_slow_link_gives_up() {
    let mut store = Model::default();
    let mut slow = candidate(1, 1);
    for round in 1..=6 {
        slow.now = at(600 * round);
        slow.answer(|request| store.apply(request));
    }
    assert!(matches!(next(&mut slow, &mut store), Progress::Ended(Err(Error::Unavailable { .. }))));
}

#[test]
fn a_restored_release_does_not_shorten_the_wait_for_a_lost_lease() {
    let mut store = Model::default();
    let mut first = candidate(1, 10);
    next(&mut first, &mut store);
    first.command(Candidate::resign);
    next(&mut first, &mut store);
    let mut backup = store.clone();

    next(&mut candidate(2, 10), &mut store);
    let mut standby = candidate(3, 10);
    standby.answer(|get| store.apply(get));
    standby.answer(|get| Model::default().apply(get));
    next(&mut standby, &mut backup);
    assert_eq!(standby.now, at(11_000));
}

fn candidate(id: u64, ttl_seconds: u64) -> Actor<Candidate> {
    let campaign = Campaign {
        key: "lease".to_owned(),
        id,
        ttl: Duration::from_secs(ttl_seconds),
        value: "".into(),
        started_at: at(0),
        wall: Wall(0),
    };
    Actor::new(Candidate::new(campaign, Observation::default()))
}

fn next(candidate: &mut Actor<Candidate>, store: &mut impl Serve) -> Progress {
    let mut deliveries = std::iter::repeat_with(|| candidate.next(store));
    deliveries.find(|it| !matches!(it, Progress::Observed(_))).unwrap()
}

fn leads(token: u64, until_millis: u64) -> Progress {
    Progress::Leads { token: Generation(token), until: at(until_millis) }
}
