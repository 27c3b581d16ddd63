//! Elements and keys whose `Ord` ignores a field, such as records that are sorted by their id.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use quorate_crdt::quorate_core::{DecodeError, SplitMix64, Wire};
use quorate_crdt::{Crdt, Delta, Event, OrMap, OrSet, ReplicaId, RwSet};

use crate::cluster::Cluster;

#[derive(Clone, Copy, Debug)]
struct Article {
    id: u64,
    revision: u64,
}

impl Ord for Article {
    fn cmp(&self, other: &Self) -> Ordering {
        self.id.cmp(&other.id)
    }
}

impl PartialOrd for Article {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Article {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for Article {}

impl Wire for Article {
    fn encode(&self, out: &mut BytesMut) {
        self.id.encode(out);
        self.revision.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { id: u64::decode(input)?, revision: u64::decode(input)? })
    }
}

#[test]
fn a_later_add_replaces_the_ignored_fields_in_all_copies() {
    let mut sets = [1, 2].map(|id| OrSet::new(ReplicaId(id)));
    for revision in [1, 2] {
        let ((), delta) = sets[0].mutate(|set| set.add(Article { id: 7, revision }));
        assert!(sets[1].apply(delta));
        for set in &sets {
            assert!(set.iter().map(|article| article.revision).eq([revision]));
        }
    }
}

#[test]
fn concurrent_changes_of_equal_elements_converge_without_a_divergence() {
    converge(|set: &mut OrSet<Article>, article, kind| match kind {
        0 => _ = set.remove(&article),
        _ => set.add(article),
    });
    converge(|set: &mut RwSet<Article>, article, kind| match kind {
        0 => _ = set.remove(&article),
        _ => set.add(article),
    });
    converge(|map: &mut OrMap<Article, u64>, article, kind| match kind {
        0 => _ = map.delete([article]),
        _ => map.count([article], 1),
    });
}

/// Lets three nodes make random changes of three articles. `change` also gets a number below 4.
fn converge<T: Crdt + std::fmt::Debug>(change: impl Fn(&mut T, Article, u64))
where
    Delta<T>: Wire,
{
    let mut random = SplitMix64::new(1);
    let mut cluster = Cluster::<T>::new(3, |_| {});
    for round in 0..20 {
        let mut merged = T::new(ReplicaId(0));
        for at in [0, 1, 2, 2, 1, 0] {
            let article = Article { id: random.below(3), revision: random.next_u64() };
            let kind = random.below(4);
            cluster.write(at, |value| change(value, article, kind));
            merged.merge(cluster.value(at));
        }
        cluster.run_for(2);
        merged.merge(cluster.value(0));
        for at in 0..3 {
            assert_eq!(entries(cluster.value(at)), entries(&merged), "round {round}");
            assert_eq!(cluster.value(at).fingerprint(), merged.fingerprint(), "round {round}");
        }
    }
    let mut events = cluster.nodes.iter().flat_map(|node| &node.events);
    assert!(!events.any(|event| matches!(event, Event::Diverged { .. })));
}

/// Returns the `Debug` text of `value` after its id. It has the revisions, which `==` ignores.
fn entries(value: &impl std::fmt::Debug) -> String {
    let text = format!("{value:?}");
    text.split_once("entries").expect("a value shows its entries").1.to_owned()
}
