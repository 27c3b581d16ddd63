//! A keeps a copy of the settings. B changes one of them while the watch of A is interrupted.

use std::collections::BTreeMap;

use quorate::Bytes;
use quorate::coordination::{ConsistentCore, Keys, Revision, Watch};
use quorate_book::{Picture, assert_stated, contrast};

use super::cluster::Cluster;

#[test]
fn a_resumed_watch_misses_no_change() {
    contrast("state-watch", ["A subscribes to new changes", "A resumes after its revision"], scene);
}

type Settings = BTreeMap<Bytes, Bytes>;

fn scene(resumes: bool) -> Picture {
    let (mut cluster, [a, b, _leader]) =
        Cluster::start(&["A", "store", "B"], ConsistentCore::of_node);
    let mut copy = Settings::new();
    put(&mut cluster, &b, "limit", "100");
    let seen = receive(&mut cluster, &mut a.watch(Keys::prefix("")), &mut copy);

    cluster.sequence.fault("the watch of A is interrupted");
    let present = put(&mut cluster, &b, "limit", "5");
    cluster.wait(100);
    let last = if resumes { seen } else { present };
    let mut watch = a.watch_from(Keys::prefix(""), Revision(last.0 + 1));
    cluster.sequence.arrow("A", "store", format!("watch after #{last}"));
    let newest = put(&mut cluster, &b, "color", "red");
    let mut seen = last;
    while seen < newest {
        seen = receive(&mut cluster, &mut watch, &mut copy);
    }

    let stored = cluster.run(b.get("limit")).unwrap().unwrap().value;
    let copied = &copy[b"limit".as_slice()];
    let holds = *copied == stored;
    let copied = copied.escape_ascii();
    cluster.sequence.note("A", format!("uses limit={copied}"));
    cluster.sequence.mark(holds);
    cluster
        .sequence
        .finish(holds, format!("the limit is {}, and A uses {copied}", stored.escape_ascii()))
}

fn put(cluster: &mut Cluster, b: &ConsistentCore, key: &str, value: &str) -> Revision {
    let revision = cluster.run(b.put(key, value)).unwrap();
    cluster.sequence.arrow("B", "store", format!("{key}={value}"));
    revision
}

fn receive(cluster: &mut Cluster, watch: &mut Watch, copy: &mut Settings) -> Revision {
    let batch = cluster.run(watch.next()).unwrap();
    for change in batch.changes {
        cluster.sequence.arrow("store", "A", format!("#{change}"));
        copy.insert(change.key, change.now.unwrap().value);
    }
    batch.revision
}

#[test]
fn the_page_states_the_cost() {
    let (mut cluster, [a, _b, leader]) = Cluster::start(&[], ConsistentCore::of_node);
    let write = |it: &mut Cluster| {
        it.run(leader.put("limit", "5")).unwrap();
    };
    write(&mut cluster);
    let unwatched = cluster.cost(write);
    let mut watch = a.watch("limit");
    cluster.run(watch.next()).unwrap();
    let watched = cluster.cost(|it| {
        write(it);
        it.run(watch.next()).unwrap();
    });
    assert_eq!(watched, unwatched);
    assert_stated("state-watch", &format!("{watched}, with or without"));
}
