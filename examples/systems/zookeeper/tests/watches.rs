//! Which changes each kind of watch reports.

use mini_zookeeper::client::{children, create, delete, exists, get, set};
use mini_zookeeper::wire::{Read, Request, SetWatches};

use crate::kit::{Calls as _, connect, metric, open, start};

#[tokio::test]
async fn each_kind_of_watch_reports_its_changes() {
    let (cluster, mut writer) = start(1, &[]).await;
    let persistent = ["ChildrenChanged /a", "DataChanged /a", "ChildrenChanged /a", "Deleted /a"];
    let recursive = ["Created /a/b", "DataChanged /a", "Deleted /a/b", "Deleted /a"];
    let rows: [(Request<'_>, &[&str]); 7] = [
        (exists("/a", true), &["DataChanged /a"]),
        (get("/a", true), &["DataChanged /a"]),
        (children("/a", true), &["ChildrenChanged /a"]),
        (exists("/a/b", true), &["Created /a/b"]),
        (get("/a/b", true), &[]),
        (Request::AddWatch { path: b"/a", mode: 0 }, &persistent),
        (Request::AddWatch { path: b"/a", mode: 1 }, &recursive),
    ];
    for (request, events) in rows {
        writer.ok(create("/a", "", 0)).await;
        let mut watcher = open(&cluster, 1).await;
        watcher.call(request.clone()).await.unwrap();
        for write in [create("/a/b", "", 0), set("/a", ""), delete("/a/b"), delete("/a")] {
            writer.ok(write).await;
        }
        assert_eq!(watcher.take_events().await, events, "{request:?}");
    }
}

#[tokio::test]
async fn a_change_has_one_event_for_all_watches_and_leaves_the_persistent_ones() {
    let (cluster, mut client) = start(1, &[]).await;
    client.ok(create("/a", "", 0)).await;
    for request in
        [get("/a", true), children("/a", true), Request::AddWatch { path: b"/a", mode: 0 }]
    {
        client.ok(request).await;
    }
    client.ok(delete("/a")).await;
    client.ok(create("/a", "", 0)).await;
    assert_eq!(client.take_events().await, ["Deleted /a", "Created /a"]);

    let removal = Request::CheckWatches { path: b"/a", kind: 3, removes: true };
    client.ok(removal.clone()).await;
    assert_eq!(client.error(removal).await, -121);
    client.ok(set("/a", "")).await;
    assert_eq!(client.take_events().await, [""; 0]);
    assert_eq!(metric(&cluster, 1, "watch_count").await, 0);
}

#[tokio::test]
async fn watches_that_move_report_what_they_have_missed() {
    let (cluster, mut writer) = start(3, &[]).await;
    for path in ["/same", "/changed", "/deleted"] {
        writer.ok(create(path, "", 0)).await;
    }
    let mut former = open(&cluster, 2).await;
    let last_zxid = former.ok(get("/same", true)).await.zxid;
    for write in [set("/changed", ""), create("/changed/c", "", 0), delete("/deleted")] {
        writer.ok(write).await;
    }

    let mut client = connect(&cluster, 3, former.resumption()).await;
    let paths = vec![&b"/same"[..], b"/changed", b"/deleted"];
    let watches = SetWatches {
        last_zxid,
        data: paths.clone(),
        exists: vec![b"/changed/c", b"/later"],
        children: paths,
        persistent: vec![b"/changed"],
        recursive: Vec::new(),
    };
    client.ok(Request::Read(Read::SetWatches(watches))).await;
    let missed = [
        "DataChanged /changed",
        "Deleted /deleted",
        "Created /changed/c",
        "ChildrenChanged /changed",
        "Deleted /deleted",
    ];
    assert_eq!(client.take_events().await, missed);
    for write in
        [set("/same", ""), create("/same/c", "", 0), create("/later", "", 0), set("/changed", "")]
    {
        writer.ok(write).await;
    }
    let later =
        ["DataChanged /same", "ChildrenChanged /same", "Created /later", "DataChanged /changed"];
    assert_eq!(client.take_events().await, later);
}
