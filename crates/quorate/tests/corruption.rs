//! Logs whose last records are corrupt.

use std::fs;
use std::time::Duration;

use quorate::quorate_consensus::raft::Record;
use quorate::quorate_consensus::{Entry, Payload};
use quorate::quorate_core::{BytesMut, Disk as _, Storage as _, Wire as _};
use quorate::{Node, NodeId, StartError, recover_alone};
use quorate_raft_store::RaftStore;
use quorate_sim::Disk;
use quorate_wal::{Directory, Wal};

use crate::scripts::Cluster;
use crate::site::{Site, Words, files, until, words, write};

type Corruption = fn(&mut Vec<u8>, usize);

const FLIP: Corruption = |log, at| log[at] ^= 1;
const CUT: Corruption = |log, at| log.truncate(at);

/// Only the first two nodes have the last write, and the second one loses it.
#[tokio::test]
async fn a_write_survives_corruption_after_a_clean_stop() {
    for corrupt in [FLIP, CUT] {
        let site = Site::new();
        let [first, second, third] = site.start_three::<Words>().await;
        third.stop().await;
        write(&second, "precious").await;
        second.stop().await;
        first.stop().await;
        corrupt_word(&site, 2, corrupt);

        let before = files(&site.path(2));
        let refused = Node::<Words>::start(site.config(2)).await;
        assert!(matches!(refused, Err(StartError::Open { .. })), "{refused:?}");
        assert!(files(&site.path(2)) == before, "a refused start changes nothing");
        site.empty(2);
        let [second, third] = [site.start::<Words>(2).await, site.start(3).await];
        until(&second, |status| status.waits_for == [NodeId(1)]).await;
        let _first = site.start::<Words>(1).await;
        assert_eq!(words(&third).await, "precious");
    }
}

#[tokio::test]
async fn recover_alone_accepts_the_loss_of_the_last_record_only() {
    for (corrupt, is_last) in [(CUT, true), (FLIP, true), (FLIP, false)] {
        let site = Site::new();
        let mut config = site.config_among(1, &[1]);
        let node = Node::<Words>::start(config.clone()).await.expect("the port is free");
        write(&node, "kept").await;
        until_checked(&node).await;
        write(&node, "precious").await;
        if !is_last {
            write(&node, "later").await;
        }
        node.stop().await;
        corrupt_word(&site, 1, corrupt);
        let refused = Node::<Words>::start(config.clone()).await.expect_err("a record is lost");
        assert!(refused.to_string().contains("it has lost records"), "{refused}");
        assert_eq!(recover_alone(&config).is_ok(), is_last);

        if !is_last {
            assert!(refused.to_string().contains("quorate-wal repair"), "{refused}");
            let damaged = Directory::new(config.data.join("main")).expect("it exists");
            config.data = site.path("repaired");
            let (copy, _) = Wal::open(&config.data, Default::default()).expect("there is room");
            assert_eq!(quorate_wal::copy(&damaged, &copy).expect("it is read").lost().count(), 1);
            copy.close().expect("there is room");
            recover_alone(&config).expect("the copy is intact");
        }
        let node = Node::<Words>::start(config).await.expect("the mark is reset");
        assert_eq!(words(&node).await, "kept");
    }
}

/// A lost snapshot has freed the entry after the one that is left.
#[tokio::test]
async fn recover_alone_continues_from_a_snapshot_whose_next_entry_is_lost() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    let node = Node::<Words>::start(config.clone()).await.expect("the port is free");
    write(&node, "kept").await;
    let last = node.backup().await.unwrap().save(site.path("backup")).await.unwrap().last;
    node.stop().await;
    site.empty(1);
    quorate::restore(&config, fs::File::open(site.path("backup")).unwrap()).unwrap();

    let open = |path| RaftStore::open_marked(path, Default::default()).expect("there is room").0;
    let mut records: Vec<_> = open(config.data.join("main")).replay().map(Result::unwrap).collect();
    // The label has left with the front of the log.
    records.remove(0);
    let later = Entry { index: last.index.next().next(), term: last.term, payload: Payload::Blank };
    *records.last_mut().unwrap() = Record::Entries(vec![later]);

    config.data = site.path("damaged");
    let (log, _) = Wal::open(&config.data, Default::default()).expect("there is room");
    for record in records {
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        log.append(bytes.freeze()).unwrap().wait().unwrap();
    }
    log.close().unwrap();

    let refused = Node::<Words>::start(config.clone()).await.expect_err("an entry is lost");
    assert!(refused.to_string().starts_with("expected entry"), "{refused}");
    recover_alone(&config).expect("the snapshot is whole");
    assert_eq!(words(&Node::<Words>::start(config).await.unwrap()).await, "kept");
}

/// Waits for the third entry of a sole node: its blank entry, a write, and its first check.
async fn until_checked(node: &Node<Words>) {
    until(node, |status| status.applied.0 >= 3).await;
}

#[test]
fn a_write_survives_corruption_after_a_crash() {
    let mut cluster = Cluster::new();
    let (leader, doubter, behind) = write_without_one_node(&mut cluster);
    cluster.kill(leader);
    cluster.kill(doubter);
    cluster.flip_last_bit(doubter);
    cluster.start(behind).expect("the disk is good");
    // A restart begins the doubt again.
    for _ in 0..2 {
        cluster.kill(doubter);
        cluster.start(doubter).expect("the last record may be a garbled write");
        cluster.wait(Duration::from_secs(20));
        let status = cluster.status(doubter);
        assert_eq!((status.raft.is_in_doubt, status.waits_for), (true, vec![leader]));
        assert_eq!(cluster.status(behind).raft.leader, None);
    }
    cluster.start(leader).expect("the disk is good");
    assert_eq!(cluster.words(behind), "first precious");

    // The end of the doubt is durable, so the node no longer needs all voters.
    cluster.wait(Duration::from_secs(5));
    cluster.kill(leader);
    cluster.kill(doubter);
    cluster.start(doubter).expect("the disk is good");
    assert_eq!(cluster.words(doubter), "first precious");
}

/// The node with the write has answered, and is then cut off before it can win.
#[test]
fn a_node_in_doubt_votes_for_no_log_below_its_floor() {
    let mut cluster = Cluster::new();
    let (leader, doubter, behind) = write_without_one_node(&mut cluster);
    cluster.kill(leader);
    cluster.kill(doubter);
    cluster.flip_last_bit(doubter);
    for node in [leader, behind, doubter] {
        cluster.start(node).expect("the disks are good enough");
    }
    cluster.wait(Duration::from_millis(500));
    assert_eq!(cluster.status(doubter).waits_for, []);
    cluster.cut(leader);
    cluster.wait(Duration::from_secs(20));
    assert_eq!(cluster.status(behind).raft.leader, None);
    cluster.heal();
    assert_eq!(cluster.words(behind), "first precious");
}

#[test]
fn garbled_writes_on_all_nodes_need_no_operator() {
    let mut cluster = Cluster::new();
    for word in ["first", "garbled"] {
        cluster.write("leader", word.to_owned(), None).expect("the nodes run");
        cluster.wait(Duration::from_millis(20));
    }
    let nodes = [1, 2, 3].map(NodeId);
    for node in nodes {
        cluster.kill(node);
        cluster.flip_last_bit(node);
    }
    for node in nodes {
        cluster.start(node).expect("the last record may be a garbled write");
        assert!(cluster.status(node).raft.is_in_doubt);
    }
    assert_eq!(cluster.words(NodeId(1)), "first");
}

/// Returns the leader and the follower that have the last write, and the node that lacks it.
fn write_without_one_node(cluster: &mut Cluster) -> (NodeId, NodeId, NodeId) {
    cluster.write("leader", "first".to_owned(), None).expect("the nodes run");
    cluster.wait(Duration::from_millis(2100));
    let leader = cluster.find("leader").expect("there is a leader");
    let behind = cluster.find("follower").expect("there is a leader");
    cluster.kill(behind);
    let follower = cluster.find("follower").expect("there is a leader");
    assert_eq!(cluster.write("leader", "precious".to_owned(), None).expect("two nodes run"), "2");
    (leader, follower, behind)
}

/// Changes the log of a node at the last byte of the word "precious".
fn corrupt_word(site: &Site, id: u64, corrupt: Corruption) {
    let logs = files(&site.path(id)).into_iter();
    let mut logs = logs.filter(|(path, _)| path.extension().is_some_and(|it| it == "wal"));
    let (path, mut log) = logs.next_back().expect("there is a log");
    let at = log.windows(8).rposition(|it| it == b"precious").expect("the node has the write");
    corrupt(&mut log, at + 7);
    fs::write(path, log).expect("the file can be written");
}

/// Flips a bit near the end of the log on `disk`.
pub(crate) fn flip_last_bit(disk: &Disk) {
    let names = disk.list().expect("the disk is good");
    let name = names.iter().filter(|name| name.ends_with(".wal")).max().expect("there is a log");
    let log = disk.content(name).expect("it is listed");
    let last = log.iter().rposition(|byte| *byte != 0).expect("the log has a record");
    // A byte that becomes 0 may look like an incomplete write.
    assert!(disk.flip(name, last as u64, u32::from(log[last] == 1)));
}
