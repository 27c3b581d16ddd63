//! Parts on real threads, ports and directories.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use quorate::host::StartError;
use quorate::{Host, Node, Running};
use quorate_harness::Site;
use quorate_harness::wait_async::until;

use crate::server::notes::{self, add, all, open, send};
use crate::server::site::node_config;
use crate::site::Words;

#[tokio::test]
async fn a_stopped_host_lets_go_of_its_disks() {
    let site = Site::new();
    let token = Arc::new(());
    let held = Arc::clone(&token);
    let disks = move |_: &str| {
        let _held = &held;
        Ok(quorate_sim::Disk::new())
    };
    let host = Host::builder(node_config(&site, 1, &[1])).disks(disks).start().await.unwrap();
    let words = Node::<Words>::on(&host, "words").await.unwrap();
    words.write("tea".to_owned()).await.unwrap();

    host.stop().await;
    drop((host, words));
    until(async || Arc::strong_count(&token) == 1).await;
}

/// Returns all entries below `directory`, with the content of the files.
fn tree(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(tree(&path));
        }
        all.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    all
}

#[test]
fn local_hosts_need_no_tokio_and_start_again_right_after_their_drop() {
    let directory = tempfile::tempdir().unwrap();
    for run in 1..=2 {
        futures::executor::block_on(async {
            let hosts = Host::start_local(directory.path()).await.unwrap();
            let notes = open(&hosts[0], "notes").await.unwrap();
            assert_eq!(add(&notes, "one").await, Ok(2 * run - 1));

            // The handle keeps its host running.
            drop(hosts);
            assert_eq!(add(&notes, "two").await, Ok(2 * run));
        });
    }
}

#[tokio::test]
async fn a_wrong_name_or_directory_is_refused_and_nothing_changes() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.parts.entry("alias".into()).or_default().data = Some(config.data.join("notes"));
    let host = Host::start(config.clone()).await.unwrap();
    let first = open(&host, "notes").await.unwrap();
    assert!(open(&host, "notes").await.unwrap_err().to_string().contains("open already"));
    first.stop().await;

    let before = tree(&config.data);
    for name in ["", "..", "a/b", "../a", "Notes", "host.lock", "_host", &"a".repeat(33), "alias"] {
        assert!(matches!(open(&host, name).await, Err(StartError::Part { .. })), "{name}");
    }
    let error = Running::on(&host, "notes", "diary", notes::build).await.unwrap_err();
    assert!(error.to_string().contains("has the data of a `notes`"), "{error}");

    let mut second = node_config(&site, 2, &[2]);
    second.data = config.data.clone();
    assert!(matches!(Host::start(second.clone()).await, Err(StartError::OtherOwner { .. })));
    second.data.push("notes");
    assert!(matches!(Host::start(second).await, Err(StartError::Invalid { key: "data", .. })));
    host.stop().await;
    assert_eq!(tree(&config.data), before);

    let warnings = Host::start(config).await.unwrap().status().await.warnings.join("\n");
    assert!(
        warnings.contains("`notes` has data here") && warnings.contains("`alias`"),
        "{warnings}"
    );
}

#[tokio::test]
async fn a_port_beyond_loopback_needs_tls_or_trust() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.listen = Some("0.0.0.0:0".into());
    assert!(matches!(Host::start(config).await, Err(StartError::Invalid { key: "tls", .. })));
    assert!(!site.directory(1).exists());
}

#[tokio::test]
async fn a_part_that_panics_or_hangs_is_named_and_the_others_serve() {
    let directory = tempfile::tempdir().unwrap();
    let hosts = Host::start_local(directory.path()).await.unwrap();
    let healthy = open(&hosts[0], "healthy").await.unwrap();
    let panicking = open(&hosts[0], "panicking").await.unwrap();
    add(&panicking, "kept").await.unwrap();

    let (_hanging, hang) = mpsc::channel::<()>();
    open(&hosts[0], "hanging").await.unwrap().post(move |_, _, _| _ = hang.recv()).unwrap();
    panicking.post(|_, _, _| panic!("on purpose")).unwrap();
    panicking.stopped().await.unwrap_err();

    // One of two simultaneous connections gives way, and may lose its frames.
    let peer = open(&hosts[1], "healthy").await.unwrap();
    until(async || {
        send(&peer, 1, "hello");
        all(&healthy).await.first().is_some_and(|note| note == "hello")
    })
    .await;

    let (status, metrics) = futures::join!(hosts[0].status(), hosts[0].metrics());
    for line in ["hanging: it hangs", "healthy: ready", "panicking: it has failed"] {
        assert!(status.to_string().contains(line), "{status}");
    }
    let live = "# TYPE quorate_part_is_live gauge\nquorate_part_is_live{part=\"hanging\"} 0\n\
                quorate_part_is_live{part=\"healthy\"} 1\n\
                quorate_part_is_live{part=\"panicking\"} 0\n";
    assert!(metrics.contains(live), "{metrics}");

    assert_eq!(all(&open(&hosts[0], "panicking").await.unwrap()).await, ["kept"]);
}
