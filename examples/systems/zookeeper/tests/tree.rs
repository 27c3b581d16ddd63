//! Nodes, their counters, and multi.

use mini_zookeeper::client::{children, create, delete, exists, get, set};
use mini_zookeeper::wire::{Read, Reader, Request, Write};

use crate::kit::{CONTAINER, Calls as _, EPHEMERAL, SEQUENTIAL, eventually, start};

#[tokio::test]
async fn counters_are_those_of_zookeeper() {
    let (_cluster, mut client) = start(1, &[]).await;
    let parent = client.ok(create("/p", "data", 0)).await;
    let first = client.ok(create("/p/n", "", SEQUENTIAL)).await;
    client.ok(delete(&first.text().unwrap())).await;
    // A failed write takes a zxid too.
    assert_eq!(client.error(create("/p", "", 0)).await, -110);
    let second = client.ok(create("/p/n", "", SEQUENTIAL)).await;
    assert_eq!(
        [first.text().unwrap(), second.text().unwrap()],
        ["/p/n0000000000", "/p/n0000000001"]
    );
    assert_eq!(second.zxid, first.zxid + 3);

    let changed = client.ok(set("/p", "longer")).await;
    let stat = client.ok(exists("/p", false)).await.stat().unwrap();
    assert_eq!((stat.czxid, stat.mzxid, stat.pzxid), (parent.zxid, changed.zxid, second.zxid));
    assert_eq!((stat.version, stat.cversion, stat.children, stat.data_length), (1, 3, 1, 6));
    assert!(stat.ctime > 1_700_000_000_000, "{stat:?}");
    assert_eq!(
        client.ok(children("/zookeeper", false)).await.names().unwrap(),
        ["config", "quota"]
    );
}

#[tokio::test]
async fn wrong_requests_get_their_errors_and_keep_the_connection() {
    let (_cluster, mut client) = start(1, &[]).await;
    for write in [create("/p", "", 0), create("/p/c", "", 0), create("/e", "", EPHEMERAL)] {
        client.ok(write).await;
    }
    let rows: [(Request<'_>, i32); 11] = [
        (create("/missing/c", "", 0).into(), -101),
        (create("/e/c", "", 0).into(), -108),
        (create("/", "", 0).into(), -110),
        (create("/ttl", "", 5).into(), -6),
        (create("/flags", "", 7).into(), -8),
        (delete("/p").into(), -111),
        (delete("/zookeeper/quota").into(), -8),
        (Write::Delete { path: b"/p/c", version: 1 }.into(), -103),
        (set("/zookeeper/config", "").into(), -102),
        (get("/missing", false), -101),
        (Request::Unknown, -6),
    ];
    for (request, error) in rows {
        assert_eq!(client.error(request.clone()).await, error, "{request:?}");
    }
    for path in ["", "p", "/p/", "//p", "/p//c", "/p/.", "/p/../p", "/p\0c", "/\u{1}", "/\u{1f600}"]
    {
        for request in [create(path, "", 0).into(), delete(path).into(), get(path, true)] {
            assert_eq!(client.error(request).await, -8, "{path:?}");
        }
    }
    client.ok(create("/p/\u{e4}\u{4e2d} .x", "", 0)).await;
}

#[tokio::test]
async fn data_of_any_length_returns_unchanged_and_null_is_not_empty() {
    let (_cluster, mut client) = start(1, &[]).await;
    client.ok(create("/a", "", 0)).await;
    let long = vec![7; 1_048_000];
    for data in [Some(&long[..]), Some(&long[..513]), Some(&long[..512]), None, Some(&[][..])] {
        client.ok(Write::SetData { path: b"/a", data, version: -1 }).await;
        client.ok(create("/a/", "", SEQUENTIAL)).await;
        let body = client.ok(get("/a", false)).await.body;
        assert!(Reader(&body).buffer().unwrap() == data);
    }
}

#[tokio::test]
async fn similar_names_are_neither_children_nor_descendants() {
    let (_cluster, mut client) = start(1, &[]).await;
    for path in ["/a", "/a-", "/a0", "/a-/x", "/a0/x", "/a/b", "/a/b/c", "/a/b-", "/a/b/c/d"] {
        client.ok(create(path, "", 0)).await;
    }
    assert_eq!(client.ok(children("/a", false)).await.names().unwrap(), ["b", "b-"]);
    for (path, count) in [(&b"/a"[..], 4_i32), (b"/a0/x", 0), (b"/", 12)] {
        let response = client.ok(Request::Read(Read::Descendants { path })).await;
        assert_eq!(response.body, count.to_be_bytes());
    }
}

#[tokio::test]
async fn a_failed_multi_raises_no_counter_and_fires_no_watch() {
    let (_cluster, mut client) = start(1, &[]).await;
    client.ok(create("/p", "", 0)).await;
    let before = client.ok(children("/p", true)).await.stat();
    client.ok(get("/p", true)).await;
    let parts = vec![
        create("/p/n", "", SEQUENTIAL | EPHEMERAL),
        set("/p", "new"),
        Write::Check { path: b"/p", version: 0 },
        delete("/p"),
    ];
    let response = client.ok(Write::Multi(parts.clone())).await;
    let errors: Vec<_> =
        response.body.as_chunks::<13>().0.iter().map(|it| Reader(&it[9..]).i32()).collect();
    assert_eq!(errors, [0, 0, -103, -2].map(Ok));
    assert_eq!(client.ok(exists("/p", false)).await.stat(), before);
    assert_eq!(client.take_events().await, [""; 0]);

    let applied = client.ok(Write::Multi(parts[..2].to_vec())).await;
    assert_eq!(client.take_events().await, ["ChildrenChanged /p", "DataChanged /p"]);
    let child = client.ok(exists("/p/n0000000000", false)).await.stat().unwrap();
    let parent = client.ok(exists("/p", false)).await.stat().unwrap();
    assert_eq!((child.czxid, parent.mzxid), (applied.zxid, applied.zxid));
}

#[tokio::test]
async fn a_container_is_deleted_after_its_last_child_and_never_before_its_first() {
    let (_cluster, mut client) = start(1, &["--container-check-ms", "20"]).await;
    for path in ["/unused", "/refilled", "/outer", "/outer/inner"] {
        client.ok(create(path, "", CONTAINER)).await;
    }
    let refill =
        [create("/refilled/a", "", 0), delete("/refilled/a"), create("/refilled/b", "", 0)];
    client.ok(Write::Multi(refill.into())).await;
    client.ok(create("/outer/inner/a", "", 0)).await;
    client.ok(delete("/outer/inner/a")).await;
    eventually(async || (client.error(exists("/outer", false)).await == -101).then_some(())).await;
    let names = client.ok(children("/", false)).await.names().unwrap();
    assert_eq!(names, ["refilled", "unused", "zookeeper"]);
}
