//! The rules of watches, one by one.

use futures::FutureExt as _;
use futures::future::join_all;
use quorate::ReadError;
use quorate::coordination::{Command, Failed, Keys, Refused, Revision, Txn, Watch};

use crate::coordination::cluster::{Cluster, SECOND};

fn put(cluster: &mut Cluster, key: &str) -> Revision {
    let revision = cluster.call(0, async |core| core.put(key, "v").await.unwrap());
    cluster.wait(SECOND / 10);
    revision
}

fn compact(cluster: &mut Cluster, first: Revision) {
    let compact = Command::Compact { first };
    cluster.call(0, async |core| core.node().write(compact).await.unwrap().unwrap());
    cluster.wait(SECOND / 10);
}

/// Returns the next answer as text, or `nothing` after a second without one.
fn next(cluster: &mut Cluster, watch: &mut Watch) -> String {
    match cluster.within(SECOND, watch.next()) {
        Some(answer) => answer.map_or_else(|error| format!("{error:?}"), |it| it.to_string()),
        None => "nothing".into(),
    }
}

#[test]
fn a_watch_begins_with_the_present_entries_and_then_has_whole_transactions() {
    let mut cluster = Cluster::new();
    let mut empty = cluster.call(1, async |core| core.watch("none"));
    assert_eq!(next(&mut cluster, &mut empty), "nothing up to revision 1");
    for key in ["a/2", "a/1", "b"] {
        put(&mut cluster, key);
    }
    let mut watch = cluster.call(1, async |core| core.watch(Keys::prefix("a/")));
    assert_eq!(next(&mut cluster, &mut watch), "2 put a/2=v\n3 put a/1=v");
    assert_eq!(next(&mut cluster, &mut watch), "nothing");
    let txn = Txn::new().delete("a/1").put("a0", "v").put("a/3", "w");
    cluster.call(2, async |core| core.txn(txn).await.unwrap());
    assert_eq!(next(&mut cluster, &mut watch), "5 delete a/1\n5 put a/3=w");
    assert_eq!(next(&mut cluster, &mut empty), "nothing");
}

#[test]
fn each_kind_of_range_is_woken_by_exactly_its_keys() {
    let mut cluster = Cluster::new();
    let rows = [
        (Keys::all(), "a ab abc b c"),
        (Keys::from("ab"), "ab"),
        (Keys::prefix("ab"), "ab abc"),
        (Keys::range("ab", "c"), "ab abc b"),
        (Keys::since("abc"), "abc b c"),
        (Keys::range("c", "a"), ""),
    ];
    let mut watches =
        rows.clone().map(|(keys, _)| cluster.call(1, async |it| it.watch_from(keys, Revision(2))));
    for key in ["a", "ab", "abc", "b", "c"] {
        watches.iter_mut().for_each(|watch| assert_eq!(next(&mut cluster, watch), "nothing"));
        put(&mut cluster, key);
        for (watch, (keys, expected)) in watches.iter_mut().zip(&rows) {
            let is_woken = next(&mut cluster, watch) != "nothing";
            assert_eq!(is_woken, expected.split(' ').any(|it| it == key), "{keys:?} and {key}");
        }
    }
}

#[test]
fn an_answer_has_at_most_1000_whole_revisions() {
    let mut cluster = Cluster::new();
    let txn = || Txn::new().put("a", "").put("b", "");
    cluster.call(1, async |core| join_all((0..2500).map(|_| core.txn(txn()))).await);
    let mut watch = cluster.call(1, async |core| core.watch_from(Keys::all(), Revision(2)));
    for (revision, count) in [(1001, 2000), (2001, 2000), (2501, 1000)] {
        let answer = cluster.within(SECOND, watch.next()).unwrap().unwrap();
        assert_eq!((answer.revision, answer.changes.len()), (Revision(revision), count));
    }
    let last = put(&mut cluster, "c");
    let mut watch = cluster.call(1, async |core| core.watch_from("c", Revision(0)));
    assert_eq!(next(&mut cluster, &mut watch), format!("{last} put c=v"));
}

#[test]
fn a_watch_of_quiet_keys_does_not_fall_behind_the_history() {
    let mut cluster = Cluster::new();
    let mut watch = cluster.call(1, async |core| core.watch_from("quiet", Revision(2)));
    for _ in 0..3 {
        assert_eq!(next(&mut cluster, &mut watch), "nothing");
        put(&mut cluster, "busy");
        let newest = put(&mut cluster, "busy");
        compact(&mut cluster, newest);
    }
    put(&mut cluster, "quiet");
    // A caller that never waits for the future gets its answer, too.
    let answer = (0..10).find_map(|_| {
        cluster.wait(SECOND / 10);
        watch.next().now_or_never()
    });
    assert_eq!(answer.unwrap().unwrap().to_string(), "8 put quiet=v");
}

#[test]
fn a_reader_that_is_too_slow_gets_an_error_instead_of_a_gap() {
    let mut cluster = Cluster::new();
    let mut watch = cluster.call(1, async |core| core.watch_from("k", Revision(2)));
    assert_eq!(next(&mut cluster, &mut watch), "nothing");
    put(&mut cluster, "k");
    let first = put(&mut cluster, "k");
    compact(&mut cluster, first);
    for _ in 0..2 {
        assert_eq!(
            cluster.within(SECOND, watch.next()),
            Some(Err(Refused::Compacted { first }.into()))
        );
    }
}

#[test]
fn a_watch_from_a_future_revision_waits_for_it() {
    let mut cluster = Cluster::new();
    let mut watch = cluster.call(1, async |core| core.watch_from("k", Revision(4)));
    let mut never = cluster.call(1, async |core| core.watch_from("k", Revision(u64::MAX)));
    for expected in ["nothing", "nothing", "4 put k=v"] {
        put(&mut cluster, "k");
        assert_eq!(next(&mut cluster, &mut watch), expected);
        assert_eq!(next(&mut cluster, &mut never), "nothing");
    }
}

#[test]
fn a_watch_reads_its_copy_without_a_majority_and_ends_with_its_member() {
    for is_dropped in [false, true] {
        let mut cluster = Cluster::new();
        put(&mut cluster, "k");
        cluster.set_cut(1, true);
        cluster.wait(30 * SECOND);
        let mut watch = cluster.call(1, async |core| core.watch("k"));
        assert_eq!([(); 2].map(|()| next(&mut cluster, &mut watch)), ["2 put k=v", "nothing"]);
        if is_dropped {
            drop(cluster.take_core(1));
        } else {
            cluster.call(1, async |core| core.stop().await);
        }
        assert_eq!(
            cluster.within(SECOND, watch.next()),
            Some(Err(Failed::Read(ReadError::Stopped)))
        );
    }
}

#[test]
fn a_watch_that_waits_for_the_first_majority_ends_with_its_member() {
    let mut cluster = Cluster::new();
    cluster.set_cut(1, true);
    cluster.start(1);
    let mut watch = cluster.call(1, async |core| core.watch("k"));
    assert_eq!(next(&mut cluster, &mut watch), "nothing");
    drop(cluster.take_core(1));
    assert_eq!(next(&mut cluster, &mut watch), "Read(Stopped)");
}

#[test]
#[ignore = "campaign"]
fn a_watch_that_requires_a_leader_fails_while_its_member_is_cut_off_and_then_continues() {
    // One of the processes leads.
    for process in 0..3 {
        let mut cluster = Cluster::new();
        let mut plain = cluster.call(process, async |core| core.watch_from("a", Revision(2)));
        let mut watch =
            cluster.call(process, async |core| core.watch_from("a", Revision(2)).require_leader());
        assert!(cluster.within(60 * SECOND, watch.next()).is_none(), "a quiet cluster is healthy");

        cluster.set_cut(process, true);
        let is_cut_off = |answer| matches!(answer, Some(Err(Failed::Read(_))));
        assert!(is_cut_off(cluster.within(7 * SECOND, watch.next())));
        cluster.call((process + 1) % 3, async |core| core.put("a", "v").await.unwrap());
        // The error is repeated, also for a caller that does not wait, but not in a busy loop.
        assert!(watch.next().now_or_never().is_none());
        cluster.wait(2 * SECOND);
        assert!(is_cut_off(watch.next().now_or_never()));
        assert_eq!(next(&mut cluster, &mut plain), "nothing");

        cluster.set_cut(process, false);
        cluster.wait(5 * SECOND);
        assert_eq!(next(&mut cluster, &mut watch), "2 put a=v");
        assert!(cluster.within(60 * SECOND, watch.next()).is_none());
    }
}

#[test]
fn the_first_answer_of_a_watch_also_requires_a_leader() {
    let mut cluster = Cluster::new();
    cluster.call(0, async |core| core.put("setting", "old").await.unwrap());
    cluster.set_cut(0, true);
    cluster.call(1, async |core| core.put("setting", "new").await.unwrap());
    cluster.wait(10 * SECOND);

    let mut watch = cluster.call(0, async |core| core.watch("setting").require_leader());
    for _ in 0..2 {
        let answer = cluster.within(2 * SECOND, watch.next());
        assert!(matches!(answer, Some(Err(Failed::Read(_)))), "{answer:?}");
    }

    cluster.set_cut(0, false);
    cluster.wait(5 * SECOND);
    assert_eq!(next(&mut cluster, &mut watch), "3 put setting=new");
}
