//! The status, and changes of the members.

use std::fs;
use std::time::Duration;

use quorate::StopError;

use crate::site::{HANG, Ran, Site};

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_founded_changed_and_shown() {
    let site = Site::new();
    let first = site.start_alone().await;
    assert!(site.succeed("init").await.contains("nothing has changed"));
    let others = [site.start(2).await, site.start(3).await, site.start(4).await];
    let is_waiting = |ran: &Ran| ran.text().contains("add n2 to that cluster");
    let of_second = format!("status --addresses {}", site.client(2));
    assert_eq!(site.until(&of_second, is_waiting).await.code, Some(1));

    assert_eq!(site.succeed(&format!("add 2 {}", site.peer(2))).await, "main: n2 is a member\n");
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
    let json = site.run("status --json").await.json()["parts"]["main"].take();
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
    site.fail(&format!("add-reader 1 {}", site.peer(1)), "no majority would run").await;
    site.succeed("remove 3").await;
    site.fail("remove 9", "n9 is not a host").await;
    site.fail("add 4 127.0.0.1:9", "start n4 at").await;
    site.succeed(&format!("add-reader 4 {}", site.peer(4))).await;

    // The node that has the call is the one that ends.
    site.succeed("remove 2").await;
    assert!(matches!(others[0].stopped().await, Err(StopError::Removed)));
    futures::join!(first.stop(), others[2].stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_addition_waits_a_moment_for_its_host_and_names_one_that_is_absent() {
    let site = Site::new();
    let first = site.start_alone().await;
    let add = format!("add 2 {} --addresses {}", site.peer(2), site.client(1));
    site.fail(&add, "start n2 at").await;

    let (_, second) = futures::join!(site.succeed(&add), async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        site.start(2).await
    });
    futures::join!(first.stop(), second.stop());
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

    site.fail("recover --config n2.toml", "has no data").await;
    assert_eq!(site.run("recover --config n1.toml --json").await.json()["node"], 1);
    let node = site.start(1).await;
    assert_eq!(node.read(|words| words.0.join(" ")).await.unwrap(), "tea milk");
    assert_ne!(node.status().await.unwrap().identity, identity);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_picks_one_of_two_clusters_by_chance() {
    let site = Site::new();
    site.write_settings(2, [2]);
    let nodes = [site.start_alone().await, site.start(2).await];
    site.init(2).await;
    for command in ["status", "health", "backup saved", "add 3 127.0.0.1:9", "remove 1", "transfer"]
    {
        site.fail(command, "several clusters").await;
    }

    // With the identity, the tool calls no other cluster.
    let status = site.run(&format!("status --json --addresses {}", site.client(1))).await.json();
    let identity = &status["cluster"];
    site.append("client.toml", &format!("identity = {identity}\n"));
    let back_up = |id| format!("backup saved --json --addresses {}", site.client(id));
    assert_eq!(site.run(&back_up(1)).await.json()["cluster"], *identity);
    assert_eq!(site.run(&back_up(2)).await.code, Some(1));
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
    site.fail("status --addresses nonsense", "it has no port").await;
    site.fail("status --config n1.toml", "n1.toml:1").await;
    site.fail("recover --config client.toml", "client.toml:1").await;
    let down = site.run("transfer --timeout 200ms --json").await;
    assert!(down.json()["error"].as_str().unwrap().starts_with("no host answers"), "{down:?}");
    fs::remove_file(site.path("client.toml")).unwrap();
    site.fail("status", "pass --addresses").await;
    for key in ["IDENTITY", "TIMEOUT", "TLS_KEY"] {
        let command = format!("QUORATE_CLIENT_{key}=1 status --addresses {}", site.client(1));
        site.fail(&command, &format!("{key} overrides a file")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_from_one_part_that_could_never_end_does_not_begin() {
    let site = Site::new();
    let node = site.start_alone().await;
    site.fail("remove 1 --part main", "nothing has changed").await;
    let status = format!("status --addresses {}", site.client(1));
    site.until(&status, |ran| ran.code == Some(0)).await;
    node.stop().await;
}
