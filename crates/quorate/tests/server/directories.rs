//! Starts on right, wrong and damaged directories.

use std::fs;
use std::path::Path;

use quorate::host::{Config, StartError};
use quorate::{NodeId, Running};
use quorate_harness::Site;
use quorate_harness::wait_async::until;

use crate::server::notes::{add, all, build, start};
use crate::server::site::{accept_loss, node_config, part_of};
use crate::site::files;

#[tokio::test]
async fn a_node_starts_again_at_once_with_its_records_and_another_seed() {
    let site = Site::new();
    let (sender, seeds) = std::sync::mpsc::channel();
    for count in 1..=4 {
        let sender = sender.clone();
        let node = Running::start(node_config(&site, 1, &[1]), "notes", move |boot| {
            sender.send(boot.seed).unwrap();
            build(boot)
        });
        let node = node.await.unwrap();
        assert_eq!(add(&node, "tea").await, Ok(count));
        if count % 2 == 0 {
            node.stop().await;
            assert_eq!(all(&start(node_config(&site, 1, &[1])).await.unwrap()).await.len(), count);
        }
    }
    assert_ne!(seeds.recv(), seeds.recv());
}

#[tokio::test]
async fn the_directory_of_another_owner_is_refused_and_unchanged() {
    let site = Site::new();
    let own = node_config(&site, 1, &[1]);
    let node = start(own.clone()).await.unwrap();
    add(&node, "tea").await.unwrap();
    node.stop().await;
    let before = files(&own.data);
    assert_eq!(before[&part_of(&own).join("NODE")], b"n1 notes default\n");

    for (id, protocol, cluster) in [(2, "notes", "default"), (1, "x", "default"), (1, "notes", "x")]
    {
        let mut config = node_config(&site, id, &[id]);
        config.data = own.data.clone();
        config.cluster = cluster.to_owned();
        let refused = Running::start(config, protocol, build).await;
        assert!(
            matches!(refused, Err(StartError::OtherOwner { .. } | StartError::Part { .. })),
            "{refused:?}"
        );
        assert_eq!(files(&own.data), before);
    }
}

#[tokio::test]
async fn an_operator_names_the_owner_of_a_bare_log() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    add(&start(config.clone()).await.unwrap(), "tea").await.unwrap();
    fs::remove_file(part_of(&config).join("NODE")).unwrap();
    assert!(matches!(start(config.clone()).await, Err(StartError::NoOwner { .. })));

    let text = "\u{feff}n1\u{a0}notes  default\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(part_of(&config).join("NODE"), utf16).unwrap();
    let error = format!("{:?}", start(config.clone()).await.unwrap_err());
    assert!(error.contains("save it as UTF-8"), "{error}");

    fs::write(part_of(&config).join("NODE"), text).unwrap();
    assert_eq!(all(&start(config.clone()).await.unwrap()).await, ["tea"]);
}

#[tokio::test]
async fn a_log_inside_the_directory_of_this_node_is_not_offered_for_adoption() {
    let site = Site::new();
    let outer = node_config(&site, 1, &[1]);
    let mut inner = outer.clone();
    inner.data = part_of(&outer).join("roles");
    add(&start(outer.clone()).await.unwrap(), "tea").await.unwrap();
    let segment = "00000000000000000001.wal";
    fs::create_dir(&inner.data).unwrap();
    fs::copy(part_of(&outer).join(segment), inner.data.join(segment)).unwrap();
    let refused = start(inner).await.unwrap_err();
    assert!(refused.to_string().contains("use its parent"), "{refused}");
}

#[tokio::test]
async fn a_running_node_reports_that_its_directory_is_gone() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    let node = start(config.clone()).await.unwrap();
    add(&node, "tea").await.unwrap();
    let away = config.data.with_extension("away");
    let is_reported = || node.status().warnings.concat().contains("directory was deleted");

    // An interrupted `rm -r` may take the file that names the owner, and leave the log.
    for lost in [config.data.clone(), part_of(&config).join("NODE")] {
        fs::rename(&lost, &away).unwrap();
        until(async || is_reported()).await;
        fs::rename(&away, &lost).unwrap();
        until(async || !is_reported()).await;
    }
}

#[tokio::test]
async fn a_directory_and_a_port_have_one_node() {
    let site = Site::new();
    let _first = start(node_config(&site, 1, &[1])).await.unwrap();
    let mut same_directory = node_config(&site, 1, &[1]);
    same_directory.listen = Some("127.0.0.1:0".to_owned());
    assert!(matches!(start(same_directory).await, Err(StartError::InUse { .. })));

    let mut same_port = node_config(&site, 2, &[2]);
    same_port.listen = Some(site.address(1));
    assert!(matches!(start(same_port.clone()).await, Err(StartError::Listen { .. })));
    assert!(!same_port.data.exists());
}

#[tokio::test]
async fn a_lost_last_record_needs_the_consent_of_the_operator() {
    let site = Site::new();
    for has_mark in [true, false] {
        let config = node_config(&site, 1, &[1]);
        let node = start(config.clone()).await.unwrap();
        add(&node, "tea").await.unwrap();
        add(&node, "promise").await.unwrap();
        node.stop().await;
        let is_log = |path: &Path| path.extension().is_some_and(|it| it == "wal");
        let (path, mut log) = files(&config.data).into_iter().find(|it| is_log(&it.0)).unwrap();
        let at = log.windows(7).position(|bytes| bytes == b"promise").unwrap();
        if has_mark {
            log.truncate(at);
        } else {
            log[at] ^= 1;
            fs::remove_file(part_of(&config).join("MARK")).unwrap();
        }
        fs::write(path, log).unwrap();

        // A supervisor that restarts the process is no consent.
        for _ in 0..2 {
            let refused = start(config.clone()).await;
            match refused {
                Err(StartError::LostRecords { .. }) if has_mark => {}
                // The frame that has closed the log shows that the record was synced.
                Err(StartError::Damaged { .. }) if !has_mark => {}
                other => panic!("{other:?}"),
            }
        }
        accept_loss(&config);
        let node = start(config).await.unwrap();
        // The corrupt file is set aside, which has its own warning.
        assert_eq!(node.status().warnings.len(), usize::from(!has_mark));
        assert_eq!(add(&node, "milk").await, Ok(2));
        node.stop().await;
        let node = start(node_config(&site, 1, &[1])).await.unwrap();
        assert_eq!(all(&node).await, ["tea", "milk"]);
        node.stop().await;
        site.empty(1);
    }
}

#[tokio::test]
async fn a_directory_without_its_segments_is_not_taken_for_a_new_one() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    let node = start(config.clone()).await.unwrap();
    add(&node, "tea").await.unwrap();
    node.stop().await;
    for path in files(&config.data).into_keys() {
        if path.extension().is_some_and(|it| it == "wal") {
            fs::remove_file(path).unwrap();
        }
    }
    assert!(matches!(start(config).await, Err(StartError::LostRecords { .. })));
}

#[tokio::test]
async fn a_wrong_setting_is_named_before_anything_is_written() {
    type Edit = fn(&mut Config);
    let cases: [(&str, Edit); 9] = [
        ("peers", |it| it.node = NodeId(3)),
        ("peers", |it| _ = it.peers.insert(NodeId(2), "localhost".to_owned())),
        ("peers", |it| _ = it.peers.insert(NodeId(2), it.peers[&NodeId(1)].clone())),
        ("listen", |it| it.listen = Some("tcp://ada:secret@localhost:1".to_owned())),
        ("cluster", |it| it.cluster = "two words".to_owned()),
        ("max_requests", |it| it.max_requests = 0),
        ("max_requests", |it| it.max_requests = usize::MAX),
        ("max_command_bytes", |it| it.max_command_bytes = (4 << 20) + 1),
        ("data", |it| it.data.clear()),
    ];
    let site = Site::new();
    for (expected, edit) in cases {
        let mut config = node_config(&site, 1, &[1, 2]);
        edit(&mut config);
        let error = start(config.clone()).await.unwrap_err();
        assert!(matches!(error, StartError::Invalid { key, .. } if key == expected), "{error}");
        assert!(!config.data.exists() && !error.to_string().contains("secret"));
    }
}

#[tokio::test]
async fn the_parent_of_the_right_directory_is_refused() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    start(config.clone()).await.unwrap().stop().await;
    config.data.pop();
    let refused = start(config).await;
    assert!(matches!(refused, Err(StartError::Invalid { key: "data", .. })), "{refused:?}");
}
