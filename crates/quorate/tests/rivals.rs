//! Two clusters that claim the same members.

use std::fs::{self, File};

use quorate::{Node, ReadError, Reason, StartError, StopError, WriteError, restore};

use crate::site::{Site, Words, ends, start, stop_all, until, until_problem, words, write};

/// Returns the first two nodes of a cluster whose third one has lost its part, and a backup that
/// lacks the last word.
async fn survivors_and_backup(site: &Site) -> ([Node<Words>; 2], File) {
    let [first, second, third] = site.start_three::<Words>().await;
    write(&first, "tea").await;
    let backup = first.backup().await.expect("there is a leader");
    backup.save(site.path("backup")).await.expect("there is room");
    third.stop().await;
    fs::remove_dir_all(site.part(3)).expect("the part is there");
    write(&first, "late").await;
    ([first, second], File::open(site.path("backup")).expect("it was saved"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_serves_nothing_beside_a_working_majority() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    site.empty(3);
    restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    until(&restored, |status| status.to_string().contains("most hosts belong to another")).await;
    assert_eq!(restored.write("stray".to_owned()).await, Err(WriteError::NoLeader));
    assert_eq!(restored.read(|_| ()).await, Err(ReadError::NoLeader));
    restored.stop().await;

    site.empty(3);
    let rebuilt = site.start::<Words>(3).await;
    assert_eq!(words(&rebuilt).await, "tea late");
    stop_all(&survivors).await;
}

/// The host keeps its identity, so only that of the part shows the second cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_part_that_is_restored_at_a_member_yields_to_the_working_majority() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    assert!(matches!(ends(restored.stopped()).await, Err(StopError::Yielded { .. })));
    let again = Node::<Words>::start(site.config(3)).await;
    assert!(matches!(again, Err(StartError::OtherState { .. })), "{again:?}");
    assert_eq!(words(&survivors[0]).await, "tea late");
}

/// The restored node knows no peers, so only the majority notices it.
#[tokio::test(flavor = "multi_thread")]
async fn a_working_majority_continues_after_it_has_dialed_a_restored_node() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    site.empty(3);
    let alone = site.config_among(3, &[3]);
    restore(&alone, backup).unwrap();

    let _restored = start::<Words>(alone).await;
    until_problem(&survivors[0], 3, |it| matches!(it, Reason::OtherCluster { .. })).await;
    write(&survivors[0], "later").await;
    assert_eq!(words(&survivors[1]).await, "tea late later");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_member_without_a_majority_does_not_disturb_a_restored_node() {
    let site = Site::new();
    let (survivors, backup) = survivors_and_backup(&site).await;
    site.empty(3);
    stop_all(&survivors).await;
    restore(&site.config(3), backup).unwrap();

    let restored = site.start::<Words>(3).await;
    let former = site.start::<Words>(1).await;
    until_problem(&former, 3, |it| matches!(it, Reason::OtherCluster { .. })).await;
    assert_eq!(words(&restored).await, "tea");
}
