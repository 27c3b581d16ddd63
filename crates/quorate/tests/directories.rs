//! A node that returns to its former directory, or loses its directory while it runs.

use std::fs;

use quorate::{Config, Node, NodeId, StartError, StopError};

use crate::site::{
    Site, Words, ends, start, stop_all, until, until_voter, with_majority, words, write,
};

/// Returns the configuration of the third node with a mistake in its path.
fn mistyped(site: &Site) -> Config {
    let mut config = site.config(3);
    config.data = site.path("mistyped");
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_directory_stops_and_elects_no_leader() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    write(&third, "tea").await;
    third.stop().await;
    let third = start::<Words>(mistyped(&site)).await;
    until_voter(&third).await;
    second.stop().await;
    write(&first, "milk").await;
    stop_all(&[first, third]).await;

    // These two are a majority, and lack the second word.
    let second = site.start::<Words>(2).await;
    let former = site.start::<Words>(3).await;
    assert!(matches!(ends(former.stopped()).await, Err(StopError::Superseded)));

    let third = start::<Words>(mistyped(&site)).await;
    assert_eq!(words(&second).await, "tea milk");
    stop_all(&[second, third]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_directory_stays_valid_if_the_other_one_never_took_part() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    write(&third, "tea").await;
    stop_all(&[second, third]).await;
    let waiting = start::<Words>(mistyped(&site)).await;
    until(&waiting, |status| status.waits_for == [NodeId(2)]).await;
    waiting.stop().await;

    let third = site.start::<Words>(3).await;
    write(&third, "milk").await;
    stop_all(&[first, third]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_added_again_sets_its_directory_from_before_aside() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    third.stop().await;
    with_majority(|| first.remove(NodeId(3))).await;
    let third = start::<Words>(mistyped(&site)).await;
    ends(first.add(NodeId(3), site.address(3))).await.expect("there is a leader");
    until_voter(&third).await;
    // The members store the number at their next probe.
    while !site.part(1).join("DIRECTORIES").exists() {
        write(&third, "tea").await;
    }
    third.stop().await;

    let former = site.start::<Words>(3).await;
    assert!(site.part(3).join("set-aside-1").exists());
    until_voter(&former).await;
    write(&former, "milk").await;
    stop_all(&[first, second, former]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_file_of_numbers_is_refused() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    third.stop().await;
    let third = start::<Words>(mistyped(&site)).await;
    until_voter(&third).await;
    stop_all(&[first, second, third]).await;

    let path = site.part(1).join("DIRECTORIES");
    let whole = fs::read(&path).expect("each voter has stored the number");
    for at in 0..whole.len() {
        let mut corrupt = whole.clone();
        corrupt[at] ^= 1;
        fs::write(&path, corrupt).expect("there is room");
        let refused = Node::<Words>::start(site.config(1)).await;
        assert!(matches!(refused, Err(StartError::Folder { .. })), "byte {at}: {refused:?}");
    }
}

#[tokio::test]
async fn a_segment_that_cannot_be_written_is_named_at_the_start() {
    let site = Site::new();
    let config = site.config_among(1, &[1]);
    // Unlike a missing permission, a directory also stops the superuser.
    let segment = site.part(1).join("00000000000000000001.wal");
    fs::create_dir_all(&segment).expect("there is room");
    let refused = Node::<Words>::start(config).await;
    assert!(format!("{refused:?}").contains(&*segment.to_string_lossy()), "{refused:?}");
}

#[tokio::test]
async fn an_empty_owner_file_is_named_with_its_content() {
    let site = Site::new();
    fs::create_dir_all(site.part(1)).unwrap();
    fs::write(site.part(1).join("NODE"), "\n").unwrap();
    let refused = Node::<Words>::start(site.config(1)).await;
    assert!(format!("{refused:?}").contains("it is empty: write `n1` into it"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_reports_that_its_directory_is_gone() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[0], "tea").await;
    // Deleting the log too could end the node, if it has not opened the file of its mark yet.
    let owner = site.part(1).join("NODE");
    fs::rename(&owner, site.path("away")).unwrap();
    let status = until(&nodes[0], |status| !status.warnings.is_empty()).await;
    assert!(status.warnings[0].contains("directory was deleted"), "{status:?}");
    assert_eq!(nodes[0].health().await.reason.as_ref(), status.warnings.first());
    assert_eq!(nodes[1].status().await.unwrap().warnings, [""; 0]);

    fs::rename(site.path("away"), &owner).unwrap();
    until(&nodes[0], |status| status.warnings.is_empty()).await;
    stop_all(&nodes).await;
}
