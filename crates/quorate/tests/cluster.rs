//! Three nodes in one process, with real sockets, disks and threads.

use std::time::Duration;

use quorate::{NodeId, StartError, host, recover_alone};

use crate::site::{Site, Words, start, stop_all, words};

#[tokio::test]
async fn writes_are_on_disk_after_a_restart() {
    let site = Site::new();
    for (count, expected) in [(1, "tea"), (2, "tea tea")] {
        let nodes = site.start_three::<Words>().await;
        assert_eq!(nodes[0].write("tea".to_owned()).await, Ok(count));
        assert_eq!(words(&nodes[2]).await, expected);
        stop_all(&nodes).await;
    }
}

#[tokio::test]
async fn one_of_three_folders_becomes_a_new_cluster() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    assert_eq!(nodes[0].write("tea".to_owned()).await, Ok(1));
    assert_eq!(words(&nodes[1]).await, "tea");

    let running = recover_alone(&site.config(2)).expect_err("the node is running");
    assert!(matches!(running, StartError::Host(host::StartError::InUse { .. })), "{running}");
    stop_all(&nodes).await;
    recover_alone(&site.config(2)).expect("the node has stopped");
    let alone = site.start::<Words>(2).await;
    assert_eq!(alone.write("milk".to_owned()).await, Ok(2));

    // A new machine takes the place of node 3.
    let mut config = site.config(3);
    config.data = site.path("new");
    let empty = recover_alone(&config).expect_err("there is nothing to recover");
    assert!(matches!(empty, StartError::NoData { .. }), "{empty}");

    // It may be restarted before it is added.
    let other = start::<Words>(config.clone()).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    other.stop().await;
    let other = start::<Words>(config).await;
    alone.add(NodeId(3), site.address(3)).await.expect("the node runs");
    assert_eq!(words(&other).await, "tea milk");
    let voters = other.status().await.expect("the node runs").membership.voters;
    assert_eq!(voters.into_iter().collect::<Vec<_>>(), [NodeId(2), NodeId(3)]);
}

/// A node that waits for others has no data that could be recovered.
#[tokio::test]
async fn a_folder_that_was_never_filled_is_not_recovered() {
    let site = Site::new();
    site.start::<Words>(1).await.stop().await;
    let empty = recover_alone(&site.config(1)).expect_err("the others were never started");
    assert!(matches!(empty, StartError::NoData { .. }), "{empty}");
}

/// Callers repeat `add` for a node that does not start.
#[tokio::test]
async fn abandoned_changes_of_members_leave_room_for_other_requests() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.max_requests = 1;
    let node = start::<Words>(config).await;
    assert_eq!(node.write("tea".to_owned()).await, Ok(1));
    for _ in 0..3 {
        let added = node.add(NodeId(2), site.address(2));
        let ended = tokio::time::timeout(Duration::from_millis(500), added).await;
        assert!(ended.is_err(), "node 2 is not running: {ended:?}");
    }
    assert_eq!(node.write("tea".to_owned()).await, Ok(2));
}
