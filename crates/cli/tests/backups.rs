//! Backups as files, and through pipes.

use std::fs;

use tokio::io::{AsyncReadExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

use crate::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn only_a_whole_backup_is_restored_and_only_into_an_empty_directory() {
    let site = Site::new();
    let node = site.start_alone().await;
    let saved = site.run("backup saved --json").await.json();
    assert_eq!(site.run("verify saved --json").await.json(), saved);
    // A node has two places for backups, which a failed one must not keep.
    for _ in 0..3 {
        site.fail("backup missing/saved", "missing/saved: entity not found").await;
    }
    site.succeed("backup saved").await;
    site.fail("backup n4.toml", "exists and is not a backup").await;
    node.write("milk".to_owned()).await.unwrap();
    let piped = site.run("backup -").await;
    assert!(piped.code == Some(0) && piped.errors.starts_with("wrote a backup"), "{piped:?}");
    node.stop().await;

    site.write_settings(2, [2]);
    let whole = piped.output;
    let mut flipped = whole.clone();
    flipped[whole.len() - 12] ^= 1;
    let cut = whole[..whole.len() - 1].to_vec();
    for (backup, reason) in
        [(flipped, "corrupt"), (cut, "truncated"), (b"list".to_vec(), "not a Quorate backup")]
    {
        for arguments in ["verify -", "restore - --config n2.toml"] {
            let refused = site.pipe(arguments, backup.clone()).await;
            assert!(refused.code == Some(1) && refused.errors.contains(reason), "{refused:?}");
        }
    }
    assert!(!fs::exists(site.path("data2")).unwrap());
    site.fail("restore saved --config n1.toml", "has data of `main`").await;

    // mini-etcd pads its snapshots for `etcdctl`.
    let mut padded = whole.clone();
    padded.resize((whole.len() + 8).next_multiple_of(512) - 8, 0);
    padded.extend((whole.len() as u64).to_be_bytes().into_iter().chain([0xaa; 32]));
    fs::write(site.path("padded"), &padded).unwrap();
    site.succeed("verify padded").await;
    site.fail("restore padded --config n2.toml", "`mini-etcd --restore`").await;
    padded[whole.len() - 12] ^= 1;
    fs::write(site.path("padded"), &padded).unwrap();
    site.fail("verify padded", "corrupt").await;
    site.fail("verify missing", "cannot open missing").await;

    assert_eq!(site.pipe("restore - --config n2.toml", whole).await.code, Some(0));
    let restored = site.start(2).await;
    assert_eq!(restored.read(|words| words.0.join(" ")).await.unwrap(), "tea milk");
    restored.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_host_takes_a_backup_only_while_it_is_empty() {
    let site = Site::new();
    let node = site.start_alone().await;
    site.succeed("backup saved").await;
    site.fail("restore saved", "has data already").await;
    node.stop().await;

    fs::remove_dir_all(site.path("data1")).unwrap();
    let empty = site.start(1).await;
    site.fail("restore", "no table `[backup]`").await;
    site.fail("restore n4.toml", "no backup of hosts").await;
    assert!(site.succeed("restore saved").await.contains("restart them"));
    empty.stop().await;

    let restored = site.start(1).await;
    assert_eq!(restored.read(|words| words.0.join(" ")).await.unwrap(), "tea");
    restored.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_a_recovery_beside_a_running_node_need_force() {
    let site = Site::new();
    let node = site.start_alone().await;
    site.succeed("backup saved").await;

    site.fail("restore saved --config n2.toml", "these hosts still answer: n1.").await;
    assert!(!fs::exists(site.path("data2")).unwrap());
    site.succeed("restore saved --config n2.toml --force").await;
    site.fail("recover --config n2.toml", "these hosts still answer: n1.").await;
    site.fail("recover --config n2.toml --force", "has no data").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_whose_node_restarts_leaves_the_former_file() {
    let site = Site::new();
    let node = site.start_alone().await;
    site.succeed("backup saved").await;
    let former = fs::read(site.path("saved")).unwrap();
    node.write("x".repeat(100_000)).await.unwrap();
    let listener = TcpListener::bind(site.client(2)).await.unwrap();
    // Passes one connection on, up to `max_bytes` of replies. Returns whether it was cut there.
    let pass = async |max_bytes| {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (from_node, mut to_node) =
            TcpStream::connect(site.client(1)).await.unwrap().into_split();
        let mut replies = from_node.take(max_bytes);
        tokio::select! {
            _ = copy(&mut from_client, &mut to_node) => {}
            _ = copy(&mut replies, &mut to_client) => {}
        }
        replies.limit() == 0
    };
    let proxy = async {
        while !pass(50_000).await {}
        node.stop().await;
        let _restarted = site.start(1).await;
        loop {
            pass(u64::MAX).await;
        }
    };
    let command = format!("backup saved --timeout 1m --addresses {}", site.client(2));
    tokio::select! {
        () = site.fail(&command, "take another one") => {}
        _ = proxy => {}
    }
    assert_eq!(fs::read(site.path("saved")).unwrap(), former);
}
