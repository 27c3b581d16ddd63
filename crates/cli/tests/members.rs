//! The status, and changes of the members.

use std::fs::{self, File};
use std::process::Stdio;

use quorate::{NodeId, StopError};
use quorate_harness::Process;
use quorate_harness::wait_async::until;

use crate::site::{HANG, Ran, Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_founded_changed_and_shown() {
    let site = Site::new();
    let first = site.start_alone().await;
    site.fail("found --config n1.toml", "stop it first").await;
    let others = [site.start(2).await, site.start(3).await, site.start(4).await];
    // The node is empty until the first one has called it.
    let is_waiting = |ran: &Ran| ran.role_of("n2").is_some_and(|role| role == "no member");
    assert_eq!(site.until("status", is_waiting).await.code, Some(1));

    assert_eq!(site.succeed(&format!("add 2 {}", site.peer(2))).await, "n2 votes\n");
    site.succeed(&format!("add n3 {}", site.peer(3))).await;
    site.succeed(&format!("add-reader 4 {}", site.peer(4))).await;
    // A stall can make the target silent, or its election late.
    let stalls = ["the target does not answer", "in time", "may still happen"];
    let has_ended = |ran: &Ran| !stalls.iter().any(|stall| ran.errors.contains(stall));
    let moved = site.until("transfer 2", has_ended).await;
    assert!(moved.code == Some(0) && moved.text() == "n2 leads\n", "{moved:?}");
    let shown = site.until("status", |ran| ran.code == Some(0)).await;
    assert!(shown.text().contains("n2 leads, and 3 of 3 voters answer"), "{}", shown.text());
    let roles = ["n1", "n2", "n3", "n4"].map(|node| shown.role_of(node).unwrap());
    assert_eq!(roles, ["follower", "leader", "follower", "reader"]);
    let of_follower = format!("status --addresses {}", site.client(1));
    site.until(&of_follower, |ran| ran.text().contains("n2 leads, according to n1\n")).await;
    let json = site.run("status --json").await.json();
    assert_eq!(
        (&json["leader"], &json["nodes"][2]["status"]["raft"]["id"]),
        (&2.into(), &3.into())
    );
    site.until("health", |ran| ran.code == Some(0)).await;

    others[1].stop().await;
    // After a stall, the running voters may miss the short timeout too.
    let is_named = |ran: &Ran| {
        ran.role_of("n3").is_some_and(|role| role == "no answer")
            && ran.text().contains("2 of 3 voters answer")
    };
    let shown = site.until("status --timeout 2s", is_named).await;
    assert_eq!(shown.code, Some(1));
    assert_eq!(site.run("health --timeout 2s").await.code, Some(1));
    site.fail("transfer 3", "the target does not answer").await;
    site.fail("remove 1", "with --force").await;
    site.fail(&format!("add-reader 1 {}", site.peer(1)), "would lose its majority").await;
    site.succeed("remove 3").await;
    site.fail("remove 3", "n3 is not a member").await;
    site.fail("add 4 127.0.0.1:9", "move it with `add-reader`").await;
    assert!(site.succeed("add-reader 4 127.0.0.1:9").await.contains("and no longer"));

    // The node that has the call is the one that ends.
    site.succeed("remove 2").await;
    assert!(matches!(others[0].stopped().await, Err(StopError::Removed)));
    futures::join!(first.stop(), others[2].stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_change_says_what_it_waits_for() {
    let site = Site::new();
    let first = site.start_alone().await;
    let arguments = format!("add 2 {} --addresses {}", site.peer(2), site.client(1));
    let errors = || fs::read_to_string(site.path("errors")).unwrap();
    let mut command = site.command(&arguments);
    command.stdout(Stdio::null()).stderr(File::create(site.path("errors")).unwrap());
    let mut adding = Process::spawn(&mut command).unwrap();
    until(async || errors().contains("waiting: n2 ")).await;

    let second = site.start(2).await;
    until(async || adding.try_wait().unwrap().is_some()).await;
    assert!(adding.wait().unwrap().success(), "{}", errors());
    futures::join!(first.stop(), second.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_addition_fails_if_it_is_taken_back_or_loses_its_cluster() {
    let site = Site::new();
    let first = site.start_alone().await;
    let add = format!("add 2 {} --timeout 5s --addresses {}", site.peer(2), site.client(1));
    let until_begun = async || {
        let status = format!("status --addresses {}", site.client(1));
        site.until(&status, |ran| ran.role_of("n2").is_some()).await;
    };
    futures::join!(site.fail(&add, "has taken this change of n2 back"), async {
        until_begun().await;
        first.remove(NodeId(2)).await.unwrap();
    });
    futures::join!(site.fail(&add, "the change may still happen"), async {
        until_begun().await;
        first.stop().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_an_entry_that_hangs() {
    let site = Site::new();
    let node = site.start_alone().await;
    let status = format!("status --addresses {}", site.client(1));
    let hang = HANG.lock().await;
    let (written, ()) = futures::join!(node.write("hang".to_owned()), async {
        let shown = site.until(&status, |ran| ran.code == Some(1)).await;
        let entry = node.status().await.unwrap().applied.next();
        assert!(shown.text().contains(&format!("works on entry {entry};")), "{}", shown.text());
        drop(hang);
    });
    written.unwrap();
    site.until(&status, |ran| ran.code == Some(0)).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_node_skips_an_entry_and_is_recovered() {
    let site = Site::new();
    let node = site.start_alone().await;
    node.write("poison".to_owned()).await.unwrap_err();
    let Err(StopError::Panicked { index, .. }) = node.stopped().await else { panic!("it panics") };
    site.fail("skip 999 --config n1.toml", "no command at index 999").await;
    site.succeed(&format!("skip {index} --config n1.toml")).await;
    let node = site.start(1).await;
    node.write("milk".to_owned()).await.unwrap();
    let identity = node.status().await.unwrap().identity;
    node.stop().await;

    site.fail("recover --config n2.toml", "does not have all data").await;
    assert_eq!(site.run("recover --config n1.toml --json").await.json()["node"], 1);
    let node = site.start(1).await;
    assert_eq!(node.read(|words| words.0.join(" ")).await.unwrap(), "tea milk");
    assert_ne!(node.status().await.unwrap().identity, identity);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_picks_one_of_two_clusters_by_chance() {
    let site = Site::new();
    site.succeed("found --config n2.toml").await;
    let nodes = [site.start_alone().await, site.start(2).await];
    let is_shown = |ran: &Ran| ran.text().contains("n2: belongs to the cluster");
    assert_eq!(site.until("status", is_shown).await.code, Some(1));
    for command in ["backup saved", "add 3 127.0.0.1:9", "remove 1", "transfer"] {
        site.fail(command, "several clusters").await;
    }
    let both = format!("health --addresses {},{}", site.client(1), site.client(2));
    let is_named = |ran: &Ran| ran.text().contains("belongs to another cluster");
    assert_eq!(site.until(&both, is_named).await.code, Some(1));

    // With the identity, a client uses only that cluster.
    let identity = nodes[0].status().await.unwrap().identity.unwrap();
    site.append("client.toml", &format!("identity = \"{identity}\"\n"));
    for _ in 0..4 {
        assert_eq!(site.run("backup saved --json").await.json()["cluster"], identity.to_string());
    }
    futures::join!(nodes[0].stop(), nodes[1].stop());
}

#[tokio::test]
async fn mistakes_are_explained() {
    let site = Site::new();
    for wrong in
        ["add x a:1", "status --timeout 5", "recover", "certs --domain a_b --nodes 1 --out c"]
    {
        assert_eq!(site.run(wrong).await.code, Some(2), "{wrong}");
    }
    site.fail("status --addresses nonsense", "`nonsense` is wrong").await;
    site.fail("status --config n1.toml", "n1.toml:1").await;
    site.fail("found --config client.toml", "client.toml:1").await;
    let down = site.run("transfer --timeout 200ms --json").await;
    assert!(down.json()["error"].as_str().unwrap().starts_with("cannot reach"), "{down:?}");
    fs::remove_file(site.path("client.toml")).unwrap();
    site.fail("status", "pass --addresses").await;
    for key in ["IDENTITY", "TIMEOUT", "TLS_KEY"] {
        let command = format!("QUORATE_CLIENT_{key}=1 status --addresses {}", site.client(1));
        site.fail(&command, &format!("{key} overrides a file")).await;
    }
}
