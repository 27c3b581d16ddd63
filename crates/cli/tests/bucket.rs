//! Backups in a bucket of a real server.

use std::fs;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Duration;

use futures::future::join_all;
use quorate::Node;
use quorate_harness::s3::{ACCESS_KEY, BUCKET, Fault, Relay, SECRET_KEY, Server};
use quorate_harness::{Process, Signal};

use crate::site::{Site, Words};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_cluster_is_restored_from_its_newest_backup() {
    let Some(server) = Server::start() else { return };
    let site = Site::new();
    // The variables come from a file with the line ends of Windows.
    let directory = format!(
        "s3://{BUCKET}/poll/ AWS_ENDPOINT_URL={} AWS_ACCESS_KEY_ID={ACCESS_KEY}\r \
         AWS_SECRET_ACCESS_KEY={SECRET_KEY}\r AWS_SESSION_TOKEN=",
        server.endpoint()
    );

    let nodes = grow(&site, site.start_alone().await).await;
    let first = site.run(&format!("backup {directory} --json")).await.json();
    nodes[1].write("milk".to_owned()).await.unwrap();
    let second = site.run(&format!("backup {directory} --json")).await.json();
    nodes[2].write("too late".to_owned()).await.unwrap();
    assert_eq!(site.run(&format!("verify {directory} --json")).await.json(), second);
    delete(&site, &nodes).await;

    site.succeed(&format!("restore {directory} --config n1.toml")).await;
    let nodes = grow(&site, site.start(1).await).await;
    for node in &nodes {
        assert_eq!(node.read(|words| words.0.join(" ")).await.unwrap(), "tea milk");
    }
    delete(&site, &nodes).await;

    // A new cluster is founded by mistake, and the timer saves it.
    let node = site.start_alone().await;
    site.succeed(&format!("backup {directory}")).await;
    delete(&site, &[node]).await;
    site.fail(&format!("restore {directory} --config n1.toml"), second["url"].as_str().unwrap())
        .await;

    let named = directory.replace("s3://shop/poll/", first["url"].as_str().unwrap());
    site.fail(&format!("backup {named}"), "is an object").await;
    assert_eq!(site.run(&format!("restore {named} --config n1.toml --json")).await.json(), first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_backup_never_looks_complete() {
    let Some(server) = Server::start() else { return };
    let relay = Relay::start(&server);
    let url = relay.url("poll");
    let site = Site::new();
    let node = site.start_alone().await;
    let newest = async || site.run(&format!("verify {url} --json")).await.json();

    site.fail(&format!("verify {url}"), "there is no complete backup").await;
    site.fail(&format!("backup {}", url.replace(BUCKET, "other")), "does not exist").await;
    site.fail(&format!("backup {url}x"), "denies access (SignatureDoesNotMatch)").await;
    site.fail("backup memory://", "would end with this process").await;
    site.fail(&format!("backup {url} TMPDIR=missing"), "set TMPDIR").await;
    let good = site.run(&format!("backup {url} --json")).await.json();

    // From now on, a backup has two parts.
    for _ in 0..18 {
        node.write("x".repeat(500_000)).await.unwrap();
    }
    for signal in [Signal::Terminate, Signal::Kill] {
        let (report, at_second_part) = mpsc::channel();
        relay.plan(move |head| {
            if !head.contains("partNumber=2") {
                return Fault::None;
            }
            _ = report.send(());
            Fault::Refuse(503)
        });

        let mut command = site.command(&format!("backup {url}"));
        let mut backup = Process::spawn(command.stderr(Stdio::null())).unwrap();
        at_second_part.recv_timeout(Duration::from_secs(120)).unwrap();
        backup.signal(signal).unwrap();
        assert!(!backup.wait_within(60).unwrap().success());
        assert_eq!(newest().await, good);
    }

    // The answer that completes the upload is lost.
    let mut fault = Some(Fault::ReplaceAnswer(500));
    relay.plan(move |head| {
        let completes = head.starts_with("POST") && head.contains("uploadId=");
        fault.take_if(|_| completes).unwrap_or(Fault::None)
    });
    let large = site.run(&format!("backup {url} --json")).await.json();
    assert!(large["bytes"].as_u64() > Some(9_000_000), "{large}");
    assert_eq!(newest().await, large);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_backups_stay_apart_and_a_copied_old_one_is_not_restored_unasked() {
    let Some(server) = Server::start() else { return };
    let url = server.url("poll");
    let site = Site::new();
    let node = site.start_alone().await;

    let backup = format!("backup {url} --json");
    let (first, _) = tokio::join!(site.run(&backup), site.succeed(&backup));
    assert_eq!(server.curl("GET", "").unwrap().matches(".backup").count(), 2);
    delete(&site, &[node]).await;

    let cluster = first.json()["cluster"].as_str().unwrap().replace("0x", "");
    let copied = format!("/poll/00000900_20200101T000000Z_{cluster}_0.backup");
    server.curl("PUT", &copied).unwrap();
    site.fail(&format!("restore {url} --config n1.toml"), "dates are out of order").await;
    site.fail(&format!("verify {url}"), &copied).await;
    site.fail(&format!("verify {url} AWS_CA_BUNDLE=n1.toml"), "certificates in PEM").await;
}

#[tokio::test]
async fn no_message_has_the_secret_of_a_mistyped_or_misplaced_url() {
    let site = Site::new();
    let query = "?secret_access_key=opensesame";
    let mut cases = Vec::new();
    for command in ["verify", "backup", "restore --config n1.toml"] {
        for start in ["s3:/b", "S3:b", "s3//b", "b/p", "s3+https://b", "s3:/key:opensesame@b"] {
            cases.push((format!("{command} {start}{query}"), "the URL must be"));
        }
    }
    cases.extend([
        ("verify b/p&secret_access_key=opensesame".to_owned(), "the URL must be"),
        ("verify s3:/b".to_owned(), "the URL must be"),
        ("verify s3://b/p&secret_access_key=opensesame".to_owned(), "after `?`"),
        (format!("s3://b{query}"), "unrecognized subcommand 's3://b?***'"),
        (format!("verify a s3://b{query}"), "unexpected argument"),
        (format!("status --config s3://b{query}"), "s3://b?***"),
        (format!("status --json --config=s3://b{query}"), "s3://b?***"),
        ("status --config s3://key:opensesame@b".to_owned(), "s3://***@b"),
    ]);

    for (arguments, expected) in cases {
        let ran = site.run(&arguments).await;
        let text = ran.text() + &ran.errors;
        assert!(ran.code != Some(0) && text.contains(expected), "{arguments}: {text}");
        assert!(!text.contains("opensesame"), "{arguments}: {text}");
    }
}

async fn grow(site: &Site, first: Node<Words>) -> [Node<Words>; 3] {
    let nodes = [first, site.start(2).await, site.start(3).await];
    for id in [2, 3] {
        site.succeed(&format!("add {id} {}", site.peer(id))).await;
    }
    nodes
}

async fn delete(site: &Site, nodes: &[Node<Words>]) {
    join_all(nodes.iter().map(Node::stop)).await;
    for id in 1..=nodes.len() {
        fs::remove_dir_all(site.path(&format!("data{id}"))).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rights_of_the_guide_suffice_in_a_bucket_with_object_lock() {
    let Some(server) = Server::start_hardened() else { return };
    server.lock_objects();
    let policy = quorate_harness::guide::block_with("s3:AbortMultipartUpload");
    let url = server.url_with_policy("backups", |_| policy.to_owned());

    // Unlike MinIO, Amazon demands a checksum for each part of a locked object.
    let relay = Relay::start(&server);
    relay.plan(|head| {
        if head.starts_with("PUT") && !head.contains("x-amz-checksum-sha256:") {
            return Fault::Answer { status: 400, body: "<Code>InvalidRequest</Code>" };
        }
        Fault::DenyMissingKey
    });
    let url = url.replace(&server.endpoint(), &relay.endpoint());

    let site = Site::new();
    let node = site.start_alone().await;
    let stored = site.run(&format!("backup {url} --json")).await.json();
    for url in [url.clone(), url.replace("backups?", "backups/?")] {
        assert_eq!(site.run(&format!("verify {url} --json")).await.json(), stored);
    }
    site.fail(&format!("verify {}", url.replace("backups?", "other?")), "denies access").await;
    delete(&site, &[node]).await;
    site.succeed(&format!("restore {url} --config n1.toml")).await;
}
