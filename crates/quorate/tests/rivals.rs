//! Two clusters that claim the same members.

use std::fs::File;

use quorate::{Node, NodeId, StartError, StopError, force_restore, recover_alone, restore};

use crate::site::{Site, Words, ends, start, stop_all, until_voter, words, write};

/// Returns the first two nodes of a cluster whose third one has lost its disk, and a backup that
/// lacks the last word.
async fn survivors_and_backup(site: &Site) -> ([Node<Words>; 2], File) {
    let [first, second, third] = site.start_three::<Words>().await;
    write(&first, "tea").await;
    let backup = first.backup().await.expect("there is a leader");
    backup.save(site.path("backup")).await.expect("there is room");
    third.stop().await;
    site.empty(3);
    write(&first, "late").await;
    ([first, second], File::open(site.path("backup")).expect("it was saved"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_yields_to_a_working_majority() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    assert!(matches!(ends(restored.stopped()).await, Err(StopError::Yielded { .. })));
    let again = Node::<Words>::start(site.config(3)).await;
    assert!(matches!(again, Err(StartError::OtherState { .. })), "{again:?}");

    site.empty(3);
    let rebuilt = site.start::<Words>(3).await;
    assert_eq!(words(&rebuilt).await, "tea late");
    stop_all(&survivors).await;
}

/// The restored node knows no peers, so it cannot yield before the majority has dialed it.
#[tokio::test(flavor = "multi_thread")]
async fn a_working_majority_continues_after_it_has_dialed_a_restored_node() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    let alone = site.config_among(3, &[3]);
    restore(&alone, backup).unwrap();

    let restored = start::<Words>(alone).await;
    assert!(matches!(ends(restored.stopped()).await, Err(StopError::Yielded { .. })));
    write(&survivors[0], "later").await;

    stop_all(&survivors).await;
    for survivor in survivors {
        survivor.stopped().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_replaces_a_former_member_without_a_majority() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    stop_all(&survivors).await;
    restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    let former = site.start::<Words>(1).await;
    assert!(matches!(ends(former.stopped()).await, Err(StopError::Replaced)));
    assert_eq!(words(&restored).await, "tea");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_restore_replaces_a_working_majority() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    force_restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    for former in survivors {
        assert!(matches!(ends(former.stopped()).await, Err(StopError::Replaced)));
    }
    assert_eq!(words(&restored).await, "tea");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_has_forgotten_its_cluster_yields_and_keeps_its_writes() {
    let site = Site::new();
    let alone = site.config_among(1, &[1]);
    let founder = start::<Words>(alone.clone()).await;
    let mut members = vec![founder.clone()];
    for id in [2, 3] {
        members.push(start(site.joiner(id, &[1, 2, 3])).await);
        ends(founder.add(NodeId(id), site.address(id))).await.unwrap();
    }
    write(&founder, "tea").await;
    for member in &members {
        until_voter(member).await;
        assert_eq!(words(member).await, "tea");
    }
    stop_all(&members).await;

    site.empty(1);
    let forgetful = start::<Words>(alone.clone()).await;
    write(&forgetful, "milk").await;
    let others =
        [start::<Words>(site.joiner(2, &[1, 2, 3])).await, start(site.joiner(3, &[1, 2, 3])).await];
    assert!(matches!(ends(forgetful.stopped()).await, Err(StopError::Yielded { .. })));
    assert_eq!(words(&others[0]).await, "tea");

    stop_all(&others).await;
    recover_alone(&alone).unwrap();
    assert_eq!(words(&start(alone).await).await, "milk");
}
