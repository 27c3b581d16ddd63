//! The ring of named servers, with which users begin. Both sides have 160 points for each server.

use std::hash::BuildHasher;

use hashring::DefaultHashBuilder;
use quorate_partitioning::HashRing;

use super::{FAMILY, SameHash, each, keys};
use crate::report::{Row, peer, time};

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let keys = keys(100_000);
    let hashring = || peer("hashring", "0.3.6", 1.2);

    let mut rows = Vec::new();
    for count in [3, 100] {
        let names: Vec<String> = (0..count).map(|number| format!("cache-{number}:6379")).collect();
        let name = |work: &str| format!("HashRing of {count} names, {work}");
        let our_ring = || HashRing::from_iter(names.iter().map(String::as_str));

        let ring = our_ring();
        let own_hash = their_ring(&names, DefaultHashBuilder);
        let same_hash = their_ring(&names, SameHash);
        let ours = || each(&keys, |key| ring.get(key).copied());

        rows.push(FAMILY.row(name("get, own hash"), hashring(), rounds, ours, || {
            each(&keys, |key| own_hash.get(&key).map(|point| point.0))
        }));
        rows.push(FAMILY.row(name("get, same hash"), hashring(), rounds, ours, || {
            each(&keys, |key| same_hash.get(&key).map(|point| point.0))
        }));
        rows.push(FAMILY.row(
            name("build, own hash"),
            hashring(),
            rounds,
            || time(10, || drop(our_ring())),
            || time(10, || drop(their_ring(&names, DefaultHashBuilder))),
        ));
    }
    rows
}

/// Builds the ring of the peer, whose users make the virtual nodes themselves.
fn their_ring<S: BuildHasher>(names: &[String], hash: S) -> hashring::HashRing<(&str, u32), S> {
    let points = names.iter().flat_map(|name| (0..160).map(|point| (name.as_str(), point)));
    let mut ring = hashring::HashRing::with_hasher(hash);
    ring.batch_add(points.collect());
    ring
}
