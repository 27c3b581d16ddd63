//! Backups, and the clusters that are restored from them.

use std::fs::{self, File};
use std::time::SystemTime;

use quorate::{
    BackupError, ClientError, Host, Node, NodeId, StartError, StateMachine, restore, verify_backup,
};
use serde::{Deserialize, Serialize};

use crate::load::Load;
use crate::site::{Count, Site, Words, ends, files, start, stop_all, until_voter, words, write};

/// Returns a backup of a cluster of one, with these words.
async fn backup_of(site: &Site, all: &[&str]) -> Vec<u8> {
    let node = start::<Words>(site.config_among(6, &[6])).await;
    for word in all {
        write(&node, word).await;
    }
    let mut backup = node.backup().await.expect("there is a leader");
    let mut bytes = Vec::new();
    while let Some(piece) = backup.next_piece().await.expect("the backup is in memory") {
        bytes.extend_from_slice(&piece);
    }
    assert_eq!(backup.info().bytes, bytes.len() as u64);
    node.stop().await;
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_restores_every_acknowledged_write() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    let client = site.client::<Words>(&[1, 2, 3]);
    // The backup has several blocks.
    for _ in 0..3 {
        client.write("x".repeat(800_000)).await.expect("there is a leader");
    }
    let load = Load::start(&client);
    load.progress().await;
    let acknowledged = client.write("last".to_owned()).await.expect("there is a leader");
    let backup = site.client::<()>(&[2]).backup().await.expect("there is a leader");
    let info = backup.save(site.path("backup")).await.expect("there is room");
    load.stop().await;
    let all = nodes[0].read(|words| words.0.clone()).await.expect("there is a leader");
    stop_all(&nodes).await;
    for id in 1..=3 {
        site.empty(id);
    }

    let file = || File::open(site.path("backup")).expect("the backup is there");
    assert_eq!(verify_backup(file()).ok(), Some(info));
    restore(&site.config_among(2, &[1, 2, 3]), file()).expect("the directory is empty");
    let first = site.serve(site.config_among(2, &[1, 2, 3])).await;
    let second = site.serve(site.config_among(3, &[1, 2, 3])).await;
    ends(first.add(NodeId(3), site.address(3))).await.expect("both nodes run");
    let restored = second.read(|words| words.0.clone()).await.expect("there is a leader");
    assert!(restored.len() >= acknowledged && all.starts_with(&restored));

    let status = until_voter(&second).await;
    assert_ne!(status.identity, Some(info.identity));
    assert!(status.membership.nodes().eq([NodeId(2), NodeId(3)]));
    let stale = client.transfer(Some(NodeId(3))).await;
    assert!(matches!(stale, Err(ClientError::OtherCluster { .. })), "{stale:?}");
    assert_eq!(until_voter(&first).await.raft.leader, Some(NodeId(2)));
    let former = client.read(Count(0)).await;
    assert!(matches!(former, Err(ClientError::OtherCluster { .. })), "{former:?}");
    let new_client = site.client::<Words>(&[2, 3]);
    assert_eq!(new_client.write("tea".to_owned()).await, Ok(restored.len() + 1));
    stop_all(&[first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_cut_and_no_flipped_bit_is_restored() {
    let site = Site::new();
    let backup = backup_of(&site, &["tea", "milk"]).await;
    let config = site.config_among(1, &[1]);
    for length in 0..backup.len() {
        let error = restore(&config, &backup[..length]).expect_err("it is cut");
        assert!(matches!(error, BackupError::Cut { .. }), "{length}: {error}");
    }
    for bit in 0..8 * backup.len() {
        let mut flipped = backup.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        restore(&config, &flipped[..]).expect_err("a bit is flipped");
    }
    let longer = [&backup[..], &[0]].concat();
    assert!(matches!(restore(&config, &longer[..]), Err(BackupError::Corrupt { .. })));
    assert!(!config.data.exists());

    restore(&config, &backup[..]).expect("the backup is whole");
    for expected in ["tea milk", "tea milk sugar"] {
        let node = start::<Words>(config.clone()).await;
        assert_eq!(words(&node).await, expected);
        write(&node, "sugar").await;
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_hosts_restores_a_node_unless_other_parts_would_be_dropped() {
    let site = Site::new();
    let host = Host::start(site.config_among(6, &[6])).await.expect("the port is free");
    let main = Node::<Words>::on(&host, "main").await.expect("the directory is empty");
    write(&main, "tea").await;
    let mut alone = Vec::new();
    host.backup(&mut alone).await.expect("there is a leader");

    // This part follows `main` in the backup, so the whole state is read before the refusal.
    let _other = Node::<Words>::on(&host, "other").await.expect("the directory is empty");
    let mut both = Vec::new();
    host.backup(&mut both).await.expect("there is a leader");
    host.stop().await;

    let config = site.config_among(1, &[1]);
    for refused in [&both[..], &alone[..alone.len() - 1], &alone.repeat(2)[..]] {
        assert!(verify_backup(refused).is_err());
        assert!(matches!(restore(&config, refused), Err(BackupError::Io(_))));
        assert!(!config.data.exists());
    }

    assert_eq!(restore(&config, &alone[..]).ok(), verify_backup(&alone[..]).ok());
    let node = start::<Words>(config).await;
    assert_eq!(words(&node).await, "tea");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_needs_an_empty_directory_and_a_correct_clock() {
    let site = Site::new();
    let mut backup = backup_of(&site, &["tea"]).await;
    let used = site.config_among(6, &[6]);
    let before = files(&used.data);
    assert!(matches!(restore(&used, &backup[..]), Err(BackupError::NotEmpty { .. })));
    assert_eq!(files(&used.data), before);

    // The time is raised by about nine years, and both kinds of checksums are corrected.
    backup[39] += 1;
    let head_checksum = crc32fast::hash(&backup[..49]);
    backup[49..53].copy_from_slice(&head_checksum.to_le_bytes());
    let end = backup.len();
    for (number, block) in [(0_u64, 53..end - 12), (1, end - 8..end - 4)] {
        let mut hasher = crc32fast::Hasher::new_with_initial(head_checksum);
        hasher.update(&number.to_le_bytes());
        hasher.update(&backup[block.clone()]);
        backup[block.end..block.end + 4].copy_from_slice(&hasher.finalize().to_le_bytes());
    }
    let empty = site.config_among(1, &[1]);
    assert!(matches!(restore(&empty, &backup[..]), Err(BackupError::Clock { .. })));
    assert!(!empty.data.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_start_from_an_unfinished_restore() {
    let site = Site::new();
    let config = site.config_among(1, &[1]);
    // The restore cannot remove this note, because it is a directory.
    let note = config.data.join("main/SKIP");
    fs::create_dir_all(&note).expect("there is room");
    let failed = restore(&config, &backup_of(&site, &[]).await[..]);
    assert!(matches!(failed, Err(BackupError::Unfinished { .. })), "{failed:?}");
    fs::remove_dir(note).expect("the directory is empty");
    let refused = Node::<Words>::start(config).await;
    assert!(matches!(refused, Err(StartError::HalfRestored { .. })), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_given_up_frees_its_place() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    let client = site.client::<()>(&[1]);
    // A node has two places.
    for _ in 0..3 {
        client.backup().await.expect("a place is free").cancel().await;
        let saved = client.backup().await.expect("a place is free").save(site.path(1)).await;
        assert!(matches!(saved, Err(BackupError::File { .. })), "{saved:?}");
    }
    node.stop().await;
}

/// The times of all restores.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Restores(Vec<SystemTime>);

impl StateMachine for Restores {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {}

    fn after_restore(&mut self, time: SystemTime) {
        self.0.push(time);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restores_of_one_backup_have_other_times_and_identities() {
    let site = Site::new();
    let node = start::<Restores>(site.config_among(6, &[6])).await;
    let backup = node.backup().await.expect("there is a leader");
    let info = backup.save(site.path("backup")).await.expect("there is room");
    let onto_directory = node.backup().await.expect("there is a leader").save(site.path(6)).await;
    assert!(matches!(onto_directory, Err(BackupError::File { .. })));
    node.stop().await;

    let mut seen = vec![(info.time, Some(info.identity))];
    for id in [1, 2] {
        let config = site.config_among(id, &[id]);
        restore(&config, File::open(site.path("backup")).expect("it is there"))
            .expect("it is whole");
        let node = start::<Restores>(config).await;
        let times = node.read(|restores| restores.0.clone()).await.expect("there is a leader");
        let identity = until_voter(&node).await.identity;
        assert!(times.len() == 1 && seen.iter().all(|it| it.0 < times[0] && it.1 != identity));
        seen.push((times[0], identity));
        node.stop().await;
    }
}
