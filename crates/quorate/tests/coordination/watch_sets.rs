//! Sets of watches, and their progress.

use quorate::ReadError;
use quorate::coordination::{Command, Keys, Notice, Revision, Txn, WatchId, Watches};

use crate::coordination::cluster::{Cluster, SECOND};

/// Returns the next notices, at most `count`.
fn take(cluster: &mut Cluster, watches: &mut Watches, count: usize) -> Vec<String> {
    let describe = |notice: Result<Notice, _>| match notice.unwrap() {
        Notice::Changed { id, changes } => {
            format!("{id}: {:?}", Vec::from_iter(changes.changes.iter().map(|it| it.revision.0)))
        }
        Notice::Ended { id, .. } => format!("{id} ends"),
        Notice::Progress(revision) => format!("progress {revision}"),
    };
    std::iter::from_fn(|| cluster.within(SECOND, watches.next()))
        .take(count)
        .map(describe)
        .collect()
}

#[test]
fn backlogs_take_turns_in_whole_revisions_and_progress_comes_last() {
    let mut cluster = Cluster::throttled(1 << 30);
    for _ in 0..3 {
        let txn = Txn::new().put("a", vec![0; 400_000]).put("b", "");
        cluster.call(0, async |core| core.txn(txn).await.unwrap());
    }
    let mut watches = cluster.call(0, async |core| core.watches());
    watches.insert(WatchId(1), Keys::all(), Revision(1));
    watches.insert(WatchId(2), "b", Revision(3));
    watches.request_progress();
    assert_eq!(
        take(&mut cluster, &mut watches, 9),
        ["1: [2, 2, 3, 3]", "2: [3, 4]", "1: [4, 4]", "progress 4"]
    );
}

#[test]
fn unread_notices_follow_the_changes_of_the_set() {
    let mut cluster = Cluster::new();
    cluster.call(0, async |core| core.put("k", "").await.unwrap());
    let mut watches = cluster.call(0, async |core| core.watches());
    watches.insert(WatchId(1), "k", Revision(2));
    watches.insert(WatchId(2), "k", Revision(2));
    watches.request_progress();
    assert_eq!(take(&mut cluster, &mut watches, 1), ["1: [2]"]);
    watches.remove(WatchId(2));
    watches.insert(WatchId(3), "k", Revision(2));
    assert_eq!(take(&mut cluster, &mut watches, 9), ["3: [2]", "progress 2"]);

    // The wakeup of the former watch 3 must not move the new one.
    for _ in 0..2 {
        cluster.call(0, async |core| core.put("k", "").await.unwrap());
    }
    watches.remove(WatchId(1));
    watches.insert(WatchId(3), "k", Revision(2));
    assert_eq!(take(&mut cluster, &mut watches, 9), ["3: [2, 3, 4]"]);
}

#[test]
fn a_compaction_ends_only_the_watches_that_lack_changes() {
    let mut cluster = Cluster::new();
    let mut watches = cluster.call(0, async |core| core.watches());
    watches.insert(WatchId(1), "busy", Revision(2));
    watches.insert(WatchId(2), "quiet", Revision(2));
    watches.insert(WatchId(3), "quiet", Revision(9));
    assert!(take(&mut cluster, &mut watches, 9).is_empty());
    cluster.call(0, async |core| {
        core.put("busy", "").await.unwrap();
        core.put("busy", "").await.unwrap();
        let first = core.put("quiet", "").await.unwrap();
        core.node().write(Command::Compact { first }).await.unwrap().unwrap();
    });
    assert_eq!(take(&mut cluster, &mut watches, 9), ["1: [2]", "2: [4]", "1 ends"]);
    cluster.call(0, async |core| core.stop().await);
    assert_eq!(cluster.within(SECOND, watches.next()), Some(Err(ReadError::Stopped)));
}
