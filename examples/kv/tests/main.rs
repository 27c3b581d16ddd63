//! Runs the processes of `kv`, kills them, damages their data, and sends them invalid input.

use std::error::Error;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use quorate::internal::{AdminClient, Security};
use quorate_harness::Mount;
use serde_json::Value;

use cluster::{Cluster, content, kv};

mod cluster;
mod migration;
mod operator;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

#[test]
fn the_demo_loses_no_acknowledged_write() -> Result {
    let output = kv().args(["--json", "--writes", "3000", "--clients", "16"]).output()?;
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout)?;
    let report: Value = serde_json::from_str(text.lines().last().ok_or("nothing was printed")?)?;
    let number = |name: &str| report[name].as_u64();
    assert_eq!((number("lost"), number("wrong")), (Some(0), Some(0)), "{report}");
    assert!(Some(1) <= number("failovers"), "{report}");
    let ended = ["acknowledged", "refused", "unknown"].map(number);
    assert_eq!(ended.iter().flatten().sum::<u64>(), 3000, "{report}");
    assert!(Some(2900) <= number("acknowledged"), "{report}");
    Ok(())
}

#[test]
fn each_command_has_the_expected_output_and_exit_code() -> Result {
    let cluster = Cluster::start(3)?;
    cluster.put("color", "red")?;
    assert_eq!(cluster.get("color")?, "red");
    assert_eq!(cluster.client(&["cas", "color", "red", "blue"])?.status.code(), Some(0));
    let differs = cluster.client(&["cas", "color", "red", "green"])?;
    assert_eq!(differs.status.code(), Some(1));
    assert_eq!(String::from_utf8(differs.stderr)?, "the key has another value: blue\n");
    assert_eq!(cluster.get("color")?, "blue");
    assert_eq!(cluster.client(&["delete", "color"])?.status.code(), Some(0));
    let gone = cluster.client(&["get", "color"])?;
    assert_eq!((gone.status.code(), gone.stdout.is_empty()), (Some(1), true));
    assert_eq!(cluster.statuses()?.len(), 3);
    let large = "x".repeat(100_000);
    cluster.put("large", &large)?;
    assert_eq!(cluster.get("large")?, large);
    // A value that is too large is rejected at once, so that its outcome is not "unknown".
    let words = ["load", "--clients", "1", "--writes", "1", "--value-bytes", "1100000"];
    let counts: Value = serde_json::from_slice(&cluster.client(&words)?.stdout)?;
    assert_eq!((&counts["fail"], &counts["unknown"]), (&1.into(), &0.into()), "{counts}");
    Ok(())
}

#[test]
fn any_bytes_can_be_stored_and_read() -> Result {
    let cluster = Cluster::start(1)?;
    let value: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let mut command = cluster.client_command(&["put", "binary", "--stdin"]);
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    child.stdin.take().ok_or("no input")?.write_all(&value)?;
    assert!(child.wait()?.success());
    assert_eq!(cluster.client(&["get", "binary", "--raw"])?.stdout, value);
    Ok(())
}

#[test]
fn a_cluster_without_an_answer_has_its_own_exit_code() -> Result {
    let cluster = Cluster::new(1)?;
    let read = cluster.client(&["get", "key", "--patience", "1"])?;
    assert_eq!(read.status.code(), Some(3), "{read:?}");
    let write = cluster.client(&["put", "key", "value", "--patience", "1"])?;
    assert_eq!(write.status.code(), Some(3), "{write:?}");
    Ok(())
}

#[test]
fn a_closed_output_pipe_is_not_an_error() -> Result {
    let cluster = Cluster::start(1)?;
    cluster.put("color", "red")?;
    for words in [&["status"][..], &["get", "color"]] {
        let mut command = cluster.client_command(words);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        drop(child.stdout.take());
        let output = child.wait_with_output()?;
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
    Ok(())
}

#[test]
fn no_acknowledged_write_is_lost_when_one_or_all_nodes_are_killed() -> Result {
    let mut cluster = Cluster::start(3)?;
    for round in 0..3 {
        let victim = if round == 0 { cluster.leader()? } else { round };
        cluster.put(&format!("before-{round}"), "1")?;
        cluster.kill(victim)?;
        cluster.put(&format!("without-{round}"), "2")?;
        cluster.start_node(victim)?;
        cluster.put(&format!("after-{round}"), "3")?;
    }
    for id in 1..=3 {
        cluster.kill(id)?;
    }
    for id in 1..=3 {
        cluster.start_node(id)?;
    }
    for round in 0..3 {
        for (when, value) in [("before", "1"), ("without", "2"), ("after", "3")] {
            assert_eq!(cluster.get(&format!("{when}-{round}"))?, value);
        }
    }
    Ok(())
}

#[test]
#[expect(clippy::disallowed_methods, reason = "snapshots are written in real time")]
#[ignore = "campaign"]
fn nodes_restart_from_their_snapshot_and_the_rest_of_the_log() -> Result {
    let mut cluster = Cluster::start(3)?;
    cluster.put("first", "1")?;
    let mut first = Vec::new();
    for _ in 0..20 {
        let loaded = cluster.client(&[
            "load",
            "--clients",
            "64",
            "--writes",
            "2000",
            "--value-bytes",
            "2000",
        ])?;
        assert!(loaded.status.success(), "{loaded:?}");
        std::thread::sleep(Duration::from_millis(300));
        let statuses = cluster.statuses()?;
        first = statuses.iter().filter_map(|it| it["first_index"].as_u64()).collect();
        if first.len() == 3 && first.iter().all(|index| 1 < *index) {
            break;
        }
    }
    assert!(
        first.len() == 3 && first.iter().all(|index| 1 < *index),
        "no entries were removed: {first:?}"
    );
    cluster.put("last", "2")?;
    let before = cluster.status(1)?["delivered"].as_u64();
    for id in 1..=3 {
        cluster.kill(id)?;
    }
    for id in 1..=3 {
        cluster.start_node(id)?;
    }
    assert_eq!((cluster.get("first")?, cluster.get("last")?), ("1".into(), "2".into()));
    let delivered = cluster.status(1)?["delivered"].as_u64();
    assert!(delivered < before, "entries in the snapshot are not delivered again");
    Ok(())
}

#[test]
fn invalid_arguments_are_explained_with_exit_code_2() -> Result {
    let wrong: [&[&str]; 10] = [
        &["get", "key", "--endpoints", "nonsense"],
        &["get", "key", "--endpoints", "127.0.0.1:0"],
        &["put", "key", "value", "--stdin"],
        &["node", "--id", "1", "--peers", "1=nonsense", "--client", "127.0.0.1:2", "--data", "d"],
        &["--no-such-flag"],
        &["put", "only-a-key"],
        &["node", "--id", "1"],
        &[
            "node",
            "--id",
            "x",
            "--peers",
            "1=127.0.0.1:1",
            "--client",
            "127.0.0.1:2",
            "--data",
            "d",
        ],
        &["node", "--id", "1", "--peers", "127.0.0.1:1", "--client", "127.0.0.1:2", "--data", "d"],
        &["--writes", "0"],
    ];
    for words in wrong {
        let output = kv().args(words).output()?;
        assert_eq!(output.status.code(), Some(2), "{words:?}: {output:?}");
        assert!(!output.stderr.is_empty());
    }
    Ok(())
}

#[test]
fn a_node_that_cannot_start_prints_the_reason_and_changes_nothing() -> Result {
    let mut cluster = Cluster::start(3)?;
    cluster.put("color", "red")?;
    let data = cluster.data(1);

    // The port for peers is in use. The node does not even create its folder.
    let elsewhere = cluster.folder.path().join("elsewhere");
    let mut other = Cluster::new(3)?;
    other.peers.insert(1, cluster.peers[&1]);
    let message = other.start_error(1, &elsewhere)?;
    let address = cluster.peers[&1].to_string();
    assert!(message.contains("cannot listen at") && message.contains(&address), "{message}");
    assert!(!elsewhere.exists());

    // The port for clients is in use.
    let mut other = Cluster::new(3)?;
    other.clients.insert(1, cluster.clients[&1]);
    let message = other.start_error(1, &elsewhere)?;
    let address = cluster.clients[&1].to_string();
    assert!(message.contains("cannot listen at") && message.contains(&address), "{message}");
    assert!(!elsewhere.exists());

    // A running node uses the data.
    let mut other = Cluster::new(3)?;
    other.peers.insert(2, cluster.peers[&2]);
    let message = other.start_error(1, &data)?;
    assert!(
        message.contains(&data.display().to_string()) && message.contains("is in use"),
        "{message}"
    );

    // The data belongs to another node.
    for id in 1..=3 {
        cluster.kill(id)?;
    }
    let part = data.join("main");
    let before = content(&part)?;
    let message = other.start_error(2, &data)?;
    assert!(message.contains("has the data of n1, but this node is n2"), "{message}");
    assert_eq!(content(&part)?, before);

    // The log is missing. The others fill the node, before it votes.
    for name in before.keys().filter(|name| name.ends_with(".wal")) {
        fs::remove_file(part.join(name))?;
    }
    (1..=3).try_for_each(|id| cluster.start_node(id))?;
    let mut tries = 0;
    while !cluster.statuses()?.iter().any(|it| it["id"] == 1 && it["keys"] == 1) {
        tries += 1;
        assert!(tries < 1000, "the node is not filled");
    }
    cluster.kill(2)?;
    assert_eq!(cluster.get("color")?, "red");

    // An argument is given twice.
    let mut command = other.command(1, &elsewhere);
    command.args(["--id", "9"]);
    assert_eq!(command.output()?.status.code(), Some(2));
    Ok(())
}

#[test]
fn a_node_with_a_damaged_log_does_not_start() -> Result {
    let mut cluster = Cluster::start(1)?;
    for number in 0..20 {
        cluster.put(&format!("key-{number}"), "value")?;
    }
    cluster.kill(1)?;
    let data = cluster.data(1);
    let part = data.join("main");
    let whole = content(&part)?;
    let name = "00000000000000000001.wal";
    let bytes = &whole[name];
    let used = bytes.iter().rposition(|byte| *byte != 0).ok_or("the log is empty")?;
    // Damage in the last group is not tested: it looks like a torn tail, which is cut off.
    for at in (0..used - 400).step_by(61) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x10;
        fs::write(part.join(name), &damaged)?;
        let message = cluster.start_error(1, &data)?;
        assert!(message.contains(&format!("corrupt: {name} at offset ")), "byte {at}: {message}");
        // The first 64 bytes are the header of the file, and belong to no record.
        assert!(at < 64 || message.contains(", record "), "byte {at}: {message}");
        assert_eq!(fs::read(part.join(name))?, damaged, "the file was changed");
    }
    fs::write(part.join(name), bytes)?;

    // A torn tail is cut off, and the node starts.
    let mut torn = bytes[..(used + 1).next_multiple_of(8)].to_vec();
    torn.extend([0xab; 20]);
    fs::write(part.join(name), torn)?;
    cluster.start_node(1)?;
    assert_eq!(cluster.get("key-19")?, "value");
    let message = cluster.children.log(1);
    assert!(message.contains("cut a torn tail of"), "{message}");
    Ok(())
}

#[test]
fn invalid_frames_of_clients_and_peers_are_counted_and_do_no_harm() -> Result {
    let cluster = Cluster::start(1)?;
    cluster.put("color", "red")?;
    let frame = |length: u32, crc: u32, version: u8| {
        let mut bytes = [&length.to_le_bytes()[..], &crc.to_le_bytes()].concat();
        bytes.extend([version, 3, 0, 0]);
        bytes.extend([0; 12]);
        bytes
    };
    let invalid = [
        frame(u32::MAX, 0, 1), // too long
        frame(16, 0x1234, 1),  // a wrong checksum
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
    ];
    let before = refused_connections(&cluster)?;
    for address in [cluster.clients[&1], cluster.peers[&1]] {
        for bytes in &invalid {
            let mut stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(Duration::from_secs(20)))?;
            stream.write_all(bytes)?;
            // The node closes the connection. A peer may send its `Hello` before.
            _ = stream.read_to_end(&mut Vec::new());
        }
    }
    assert_eq!(refused_connections(&cluster)?, before + 6);
    assert_eq!(cluster.get("color")?, "red");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn refused_connections(cluster: &Cluster) -> Result<u64> {
    let addresses = [cluster.peers[&1].to_string()];
    let timeout = Duration::from_secs(20);
    let admin = AdminClient::connect(&addresses, &Security::default(), None, timeout).await?;
    let status = admin.statuses().await?.into_values().next().ok_or("there is no host")??;
    Ok(status.refused)
}

#[test]
fn a_load_can_put_or_get_only() -> Result {
    let cluster = Cluster::start(1)?;
    let load = |only: &str| -> Result<Value> {
        let words = ["load", "--writes", "20", "--keys", "1", "--value-bytes", "3", "--only", only];
        Ok(serde_json::from_slice(&cluster.client(&words)?.stdout)?)
    };
    assert_eq!(load("get")?["ok"], 20);
    assert_eq!(cluster.status(1)?["delivered"], 0);
    assert_eq!(load("put")?["ok"], 20);
    assert_eq!(cluster.status(1)?["delivered"], 20);
    assert_eq!(cluster.get("key-0")?, "xxx");
    Ok(())
}

#[test]
fn a_load_writes_a_consistent_history() -> Result {
    let cluster = Cluster::start(3)?;
    let history = cluster.folder.path().join("history.jsonl");
    let words = ["load", "--clients", "4", "--writes", "200", "--keys", "3", "--history"];
    let output = cluster.client(&[&words[..], &[&history.display().to_string()]].concat())?;
    assert!(output.status.success(), "{output:?}");
    let lines = fs::read_to_string(&history)?;
    let lines: Vec<Value> =
        lines.lines().map(serde_json::from_str).collect::<std::result::Result<_, _>>()?;
    let writes = lines.iter().filter(|line| line["op"] != "get").count();
    assert_eq!(writes, 200);
    for line in &lines {
        assert!(line["start_ns"].as_u64() < line["end_ns"].as_u64(), "{line}");
        assert!(["ok", "fail", "unknown"].map(Value::from).contains(&line["outcome"]), "{line}");
        if line["op"] == "get" && line["value"].is_string() {
            // A write of this value must have begun before the read ended.
            let wrote = |other: &&Value| {
                other["key"] == line["key"]
                    && (other["value"] == line["value"] || other["value"][1] == line["value"])
                    && other["op"] != "get"
                    && other["start_ns"].as_u64() < line["end_ns"].as_u64()
            };
            assert!(lines.iter().any(|other| wrote(&other)), "the value was never written: {line}");
        }
    }
    Ok(())
}

/// The data is on a very small file system. Without the permission to mount one, the test is
/// skipped.
#[test]
fn writes_fail_while_the_disk_is_full_and_succeed_afterwards() -> Result {
    let mut cluster = Cluster::new(1)?;
    let data = cluster.data(1);
    fs::create_dir(&data)?;
    let Some(_mount) = Mount::new(&data, 16) else {
        println!("skipped: no permission to mount a file system");
        return Ok(());
    };
    cluster.start_node(1)?;
    cluster.put("first", "1")?;
    let filler = data.join("filler");
    fs::write(&filler, vec![7; 13 << 20])?;
    let value = "x".repeat(50_000);
    let mut acknowledged = Vec::new();
    let message = loop {
        let key = format!("key-{}", acknowledged.len());
        let output = cluster.client(&["put", &key, &value, "--patience", "1"])?;
        if !output.status.success() {
            break String::from_utf8(output.stderr)?;
        }
        acknowledged.push(key);
        assert!(acknowledged.len() < 200, "the disk is never full");
    };
    assert!(message.contains("not done") || message.contains("the result is unknown"), "{message}");
    // On a busy machine, the write may not have failed yet.
    let mut tries = 0;
    while cluster.status(1)?["disk_full"] != true {
        tries += 1;
        assert!(tries < 1000, "the node does not report that its disk is full");
    }
    let rejected = cluster.client(&["put", "rejected", "x", "--patience", "1"])?;
    let message = String::from_utf8(rejected.stderr)?;
    assert!(message.contains("not done: the disk is full"), "{message}");
    assert_eq!(cluster.get("first")?, "1");

    fs::remove_file(&filler)?;
    cluster.put("again", "2")?;
    assert_eq!(cluster.status(1)?["disk_full"], false);
    // After a crash, all acknowledged writes are still there.
    cluster.kill(1)?;
    cluster.start_node(1)?;
    for key in &acknowledged {
        assert_eq!(cluster.get(key)?, value);
    }
    assert_eq!(cluster.get("again")?, "2");
    cluster.kill(1)
}

/// The disks of the other nodes have space, so the next leader accepts writes.
#[test]
fn another_node_leads_while_the_disk_of_the_leader_is_full() -> Result {
    let mut cluster = Cluster::new(3)?;
    let mut mounts = Vec::new();
    for id in 1..=3 {
        fs::create_dir(cluster.data(id))?;
        let Some(mount) = Mount::new(&cluster.data(id), 8) else {
            println!("skipped: no permission to mount a file system");
            return Ok(());
        };
        mounts.push(mount);
        cluster.start_node(id)?;
    }
    cluster.put("first", "1")?;
    let leader = cluster.leader()?;
    let filler = cluster.data(leader).join("filler");
    let is_filled = fs::write(&filler, vec![7; 8 << 20]).is_err();
    assert!(is_filled, "the disk has more than 8 MiB");
    let value = "x".repeat(50_000);
    let is_noticed =
        |cluster: &Cluster| Ok::<_, Box<dyn Error>>(cluster.status(leader)?["disk_full"] == true);
    // The log has reserved space for the next writes, so the first ones succeed.
    let mut count = 0;
    while !is_noticed(&cluster)? {
        cluster.put(&format!("key-{count}"), &value)?;
        count += 1;
        assert!(count < 100, "the disk is never full");
    }
    cluster.put("next", "2")?;
    let next = cluster.statuses()?.into_iter().find(|it| it["role"] == "leader");
    assert_ne!(next.ok_or("there is no leader")?["id"], leader);

    fs::remove_file(&filler)?;
    cluster.put("last", "3")?;
    for id in 1..=3 {
        cluster.kill(id)?;
        cluster.start_node(id)?;
    }
    for number in 0..count {
        assert_eq!(cluster.get(&format!("key-{number}"))?, value);
    }
    assert_eq!((cluster.get("next")?, cluster.get("last")?), ("2".into(), "3".into()));
    (1..=3).try_for_each(|id| cluster.kill(id))
}
