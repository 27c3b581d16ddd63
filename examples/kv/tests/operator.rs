//! The commands of operators, and what a node tells them.

use std::process::{Command, Output};
use std::time::Duration;

use serde_json::Value;

use crate::Result;
use crate::cluster::{Cluster, kv};

/// Returns `kv` with `words`, for the folder of `id`. The arguments are typed loosely.
fn on_folder(cluster: &Cluster, id: u64, words: &[&str]) -> Command {
    let peers: String = cluster.peers.iter().map(|(id, at)| format!("n{id} = {at}, ")).collect();
    let mut command = kv();
    command.args(words).args(["--id", &format!("n{id}"), "--peers", &peers, "--data"]);
    command.arg(cluster.data(id));
    command
}

/// Waits until the status of `id` satisfies `is_ready`, and returns it.
#[expect(clippy::disallowed_methods, reason = "processes run in real time")]
fn status_once(cluster: &Cluster, id: u64, is_ready: impl Fn(&Value) -> bool) -> Result<Value> {
    let mut last = Value::Null;
    for _ in 0..300 {
        last = cluster.status(id).unwrap_or_default();
        if is_ready(&last) {
            return Ok(last);
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Err(format!("n{id} is not ready: {last}").into())
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
}

#[test]
fn a_node_beyond_loopback_needs_consent() -> Result {
    let cluster = Cluster::new(1)?;
    let peers = format!("1={}", cluster.peers[&1]);
    let words = ["node", "--id", "1", "--peers", &peers, "--client", "0.0.0.0:0", "--data"];
    assert_fails(&kv().args(words).arg(cluster.data(1)).output()?, 1, "trusts_network");
    Ok(())
}

#[test]
fn an_operator_adds_nodes_and_forces_a_removal() -> Result {
    let mut cluster = Cluster::new(3)?;
    let others = cluster.peers.split_off(&2);
    cluster.start_node(1)?;
    cluster.peers.extend(others);
    for id in 2..=3 {
        let client = cluster.clients[&id].to_string();
        cluster.spawn(id, on_folder(&cluster, id, &["node", "--client", &client]))?;
    }
    let first = format!(" {}, ", cluster.clients[&1]);
    let at_first = |words: &[&str]| kv().args(words).args(["--endpoints", &first]).output();
    for (node, id) in [("n2", 2), ("3", 3)] {
        let output = at_first(&["add", node, &cluster.peers[&id].to_string(), "--patience", "60"])?;
        assert!(output.status.success(), "{output:?}");
    }
    cluster.put("color", "red")?;
    let identity = cluster.status(1)?["identity"].clone();
    assert!(identity.as_str().is_some_and(|it| it.starts_with("0x")), "{identity}");
    for id in 1..=3 {
        status_once(&cluster, id, |status| {
            status["identity"] == identity && status.get("peer_problems").is_none()
        })?;
    }

    cluster.kill(3)?;
    let output = at_first(&["remove", "n2", "--patience", "60"])?;
    assert_fails(&output, 3, "force the removal with --force");
    // The forced removal begins, and cannot end before n3 is back.
    let output = at_first(&["remove", "n2", "--force", "--patience", "3"])?;
    assert!(!String::from_utf8_lossy(&output.stderr).contains("--force"), "{output:?}");
    cluster.start_node(3)?;
    status_once(&cluster, 1, |status| {
        status["members"].as_str().is_some_and(|members| !members.contains("n2"))
    })?;
    Ok(())
}

#[test]
fn an_operator_skips_a_command() -> Result {
    let mut cluster = Cluster::start(1)?;
    cluster.put("color", "red")?;
    // The log also gets a blank entry and a check of the state. The next command must be its last.
    status_once(&cluster, 1, |status| status["commit_index"] == 3)?;
    cluster.put("color", "blue")?;
    let index = cluster.status(1)?["commit_index"].to_string();
    cluster.kill(1)?;
    let output = on_folder(&cluster, 1, &["skip", "--index", "999"]).output()?;
    assert_fails(&output, 1, "no command at index 999");
    assert!(on_folder(&cluster, 1, &["skip", "--index", &index]).status()?.success());
    cluster.start_node(1)?;
    assert_eq!(cluster.get("color")?, "red");
    Ok(())
}
