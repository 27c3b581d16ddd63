//! Ordered reads of many keys.

use std::collections::BTreeSet;

use proptest::prelude::*;
use quorate_core::Bytes;
use quorate_replication::Copies::{self, All, One, Quorum};
use quorate_replication::leaderless::{Failed, Page, Refused, Scan};

use super::cluster::{Cluster, bytes, placement, ranges};

proptest! {
    #[test]
    fn the_pages_of_replicas_that_differ_add_up_to_the_range(
        writes in prop::collection::vec(("[a-d]{0,2}", any::<bool>(), 1..=3_u64), 0..20),
        start in "[a-b]{0,2}",
        end in "[b-e]{0,2}",
        limit in 0..4_usize,
        is_reversed: bool,
    ) {
        let mut cluster = Cluster::with(3, |config| config.max_hints = 0);
        cluster.move_to(1, placement(":123 b:123 ca:123"));
        let mut keys = BTreeSet::new();
        for (key, is_deletion, down) in writes {
            cluster.crash(down);
            if is_deletion {
                cluster.delete(down % 3 + 1, &key, Quorum).unwrap();
                keys.remove(&key);
            } else {
                cluster.put(down % 3 + 1, &key, "red", Quorum).unwrap();
                keys.insert(key);
            }
            cluster.start(down);
        }

        let mut scan = Scan::new(bytes(&start)..=bytes(&end)).limit(limit);
        keys.retain(|key| *key >= start && *key <= end);
        let mut expected = Vec::from_iter(keys);
        if is_reversed {
            scan = scan.reversed();
            expected.reverse();
        }
        let pages = cluster.pages(1, scan, Quorum);
        prop_assert!(pages.iter().all(|page| page.len() <= limit.max(1)));
        prop_assert_eq!(pages.concat(), expected);
    }
}

#[test]
fn a_page_ends_where_the_answer_of_a_peer_does() {
    // n2 fills its page with a key that n1 has deleted. Only n2 has the next key.
    let mut cluster = Cluster::new(3);
    for key in ["a", "c"] {
        cluster.put(1, key, "red", All).unwrap();
    }
    cluster.without(1, |cluster| _ = cluster.put(2, "b", "red", Quorum).unwrap());
    cluster.without(2, |cluster| _ = cluster.delete(1, "a", Quorum).unwrap());
    cluster.crash(3);

    assert_eq!(cluster.pages(1, Scan::new(..).limit(1), Quorum).concat(), ["b", "c"]);
}

#[test]
fn a_scan_waits_until_enough_replicas_hold_its_page() {
    let mut cluster = Cluster::new(3);
    cluster.without(2, |cluster| cluster.fill(1, 3, "red"));
    cluster.crash(3);

    cluster.node(2).is_stalled = true;
    for _ in 0..2 {
        let outcome = cluster.scan(1, Scan::new(..), Quorum);
        assert_eq!(outcome, Err(Failed::TooFew { answered: 1, needed: 2 }));
    }
    assert!(cluster.scan(2, Scan::new(..), One).is_err());

    cluster.node(2).is_stalled = false;
    assert_eq!(cluster.pages(1, Scan::new(..), Quorum), [["0", "1", "2"]]);
}

#[test]
fn pages_are_bounded_and_equal_replicas_send_no_values() {
    for (count, value_bytes, lengths) in [(1500, 100, [1024, 476]), (6, 300_000, [4, 2])] {
        let mut cluster = Cluster::new(2);
        cluster.fill(1, count, &"v".repeat(value_bytes));
        cluster.run(30);
        cluster.sent.clear();

        let pages = cluster.pages(2, Scan::new(..).limit(usize::MAX), All);
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), lengths);
        assert!(cluster.sent_bytes() < 500 + 8 * count);
    }
}

#[test]
fn a_scan_never_passes_over_the_keys_of_other_replicas() {
    let mut cluster = Cluster::new(3);
    cluster.commit(1, |layout| {
        layout.drop_space(b"");
        layout.create_space(bytes("t/"), ranges(":12 m:23")).unwrap();
    });
    for key in ["t/a", "t/m"] {
        cluster.put(2, key, "red", All).unwrap();
    }

    let forward = Scan::prefix("t/");
    for (id, scan, keys) in
        [(1, forward.clone(), ["t/a", "t/m"]), (3, forward.reversed(), ["t/m", "t/a"])]
    {
        let rest = cluster.scan(id, scan.clone(), All).unwrap().next.unwrap();
        assert_eq!(cluster.scan(id, rest, All), Err(Refused::NotReplica.into()));
        assert_eq!(cluster.pages(2, scan, All), keys.map(|key| [key]));
    }
}

#[test]
fn a_prefix_ends_before_the_next_one() {
    assert_eq!(Scan::prefix(b"a\xff\xff").end, Some(bytes("b")));
    assert_eq!(Scan::prefix(b"\xff").end, None);
    assert_eq!(Scan::prefix(""), Scan::new(..));
}

impl Cluster {
    pub(super) fn scan(&mut self, id: u64, scan: Scan, copies: Copies) -> Result<Page, Failed> {
        Ok(*self.request(id, |store, now| store.scan(now, scan, copies))?.page.unwrap())
    }

    /// Returns the keys of each page.
    fn pages(&mut self, id: u64, scan: Scan, copies: Copies) -> Vec<Vec<Bytes>> {
        let mut pages = Vec::new();
        let mut next = Some(scan);
        while let Some(scan) = next {
            assert!(pages.len() < 100, "the scan makes no progress");
            let page = self.scan(id, scan, copies).unwrap();
            pages.push(page.entries.into_iter().map(|(key, _)| key).collect());
            next = page.next;
        }
        pages
    }
}
