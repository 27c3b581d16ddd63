//! The tasks and the mistakes of an operator.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use futures::{TryStreamExt as _, stream};
use mini_etcd::client::Client;
use mini_etcd::proto::*;
use quorate_harness::{Process, Signal};
use quorate_systems::administration::Administrator;
use quorate_systems::{Cluster, Ports};
use tokio::time::timeout;
use tonic::Code;

use crate::kit::{PROGRAM, assert_error, compact, delete, fill, members, put, range, start, until};

#[tokio::test]
async fn a_failed_member_is_replaced_by_a_promoted_learner() {
    let (mut cluster, [client, ..]) = start::<3>(&[]).await;
    client.put("k", "v").await.unwrap();
    cluster.kill(3);
    until(async || client.get("k").await.is_ok()).await;
    client.call::<Empty>("MemberRemove", MemberId { id: 3 }).await.unwrap();
    assert_error(
        client.call::<Empty>("MemberRemove", MemberId { id: 3 }).await,
        Code::NotFound,
        "member not found",
    );

    let ports = Ports::reserve(2).unwrap();
    let request = MemberAddRequest {
        peer_ur_ls: vec![format!("http://{}", ports.addresses()[0])],
        is_learner: true,
    };
    let id =
        client.call::<MemberAddResponse>("MemberAdd", request).await.unwrap().member.unwrap().id;
    let promote = async || client.call::<Empty>("MemberPromote", MemberId { id }).await;
    let behind = "can only promote a learner member which is in sync with leader";
    assert_error(promote().await, Code::FailedPrecondition, behind);
    cluster.add(id, ports);
    cluster.start(id, &["--join", "--name", "spare"]).unwrap();
    until(async || promote().await.is_ok()).await;

    // The new member is now a part of the only majority.
    cluster.kill(1);
    let spare = Client::new(cluster.address(id));
    until(async || spare.get("k").await.is_ok_and(|found| found.is_some())).await;
    let names = members(&spare).await.unwrap().into_iter().map(|member| member.name);
    assert_eq!(Vec::from_iter(names), ["n1", "n2", "spare"]);
}

#[tokio::test]
async fn a_follower_and_a_leader_can_remove_themselves() {
    let (cluster, [client, ..]) = start::<3>(&[]).await;
    let leader = client.status().await.unwrap().leader;
    for (id, remaining) in [(leader % 3 + 1, 2), (leader, 1)] {
        let client = Client::new(cluster.address(id));
        let answer: MembersResponse = client.call("MemberRemove", MemberId { id }).await.unwrap();
        assert_eq!(answer.members.len(), remaining);

        let administrator = Administrator::connect(&cluster, (leader + 1) % 3 + 1, None);
        let administrator = administrator.await.unwrap();
        until(async || administrator.statuses().await.unwrap().len() == remaining).await;
    }
}

#[tokio::test]
async fn a_whole_snapshot_starts_a_new_cluster_with_higher_revisions() {
    let (cluster, [client]) = start(&[]).await;
    fill(&client, 3).await;
    let lease = client.grant(30 * 24 * 3600).await.unwrap();
    client.call::<Empty>("Put", PutRequest { lease, ..put("k00000", "") }).await.unwrap();
    let pieces = client.stream::<_, SnapshotResponse>("Snapshot", stream::iter([Empty {}])).await;
    let saved = pieces.unwrap().map_ok(|piece| piece.blob.to_vec()).try_concat().await.unwrap();
    assert_eq!(saved.len() % 512, 32);
    let lost = client.put("later", "").await.unwrap();

    let file = cluster.directory(1).with_extension("db");
    let arguments = ["--restore", file.to_str().unwrap()];
    let mut flipped = saved.clone();
    flipped[1000] ^= 1;
    for damaged in [&saved[..saved.len() - 512], &flipped, b""] {
        fs::write(&file, damaged).unwrap();
        let error = Cluster::found(PROGRAM, 1, &arguments).unwrap_err().to_string();
        assert!(error.starts_with("error: cannot restore"), "{error}");
    }

    fs::write(&file, saved).unwrap();
    let (mut restored, [_, second, _]) = start(&arguments).await;
    until(async || !restored.directory(1).join("ADDING_PEERS").exists()).await;
    let error = restored.start(1, &arguments).unwrap_err().to_string();
    assert!(error.contains("leave out --restore"), "{error}");
    until(async || second.get("k").await.is_ok()).await;
    let all = second.range(range("\0", "\0")).await.unwrap();
    assert!(all.count == 300 && all.header.unwrap().revision > lost);
    assert_eq!(all.kvs[0].lease, lease);

    // With the forgotten flag and a new disk, the first member must not serve a second cluster.
    fs::remove_dir_all(restored.directory(1)).unwrap();
    restored.start(1, &arguments).unwrap();
    let reason = "belong to another cluster than this data directory";
    until(async || restored.log(1).contains(reason)).await;
    let alone = Client::new(restored.address(1));
    let answer = timeout(Duration::from_secs(3), alone.status()).await;
    assert!(!matches!(answer, Ok(Ok(_))), "{answer:?}");

    restored.kill(1);
    fs::remove_dir_all(restored.directory(1)).unwrap();
    restored.start(1, &[]).unwrap();
    let rebuilt = Client::new(restored.address(1));
    until(async || rebuilt.range(range("\0", "\0")).await.is_ok_and(|all| all.count == 300)).await;
}

#[tokio::test]
async fn the_last_member_starts_a_new_cluster() {
    let (mut cluster, [first, _, last]) = start(&[]).await;
    last.put("k", "v").await.unwrap();
    for id in [1, 2] {
        cluster.kill(id);
        fs::remove_dir_all(cluster.directory(id)).unwrap();
    }
    let refused = last.call::<Empty>("Snapshot", Empty {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);

    assert_eq!(recover(&mut cluster, 3).await, 0);
    cluster.start(3, &[]).unwrap();
    for id in [1, 2] {
        cluster.start(id, &["--join"]).unwrap();
    }
    until(async || members(&last).await.is_ok()).await;
    cluster.kill(3);
    until(async || first.get("k").await.is_ok_and(|found| found.is_some())).await;
}

#[tokio::test]
async fn a_recovery_is_refused_while_a_majority_works() {
    let (mut cluster, [first, _, last]) = start(&[]).await;
    cluster.kill(3);
    until(async || first.put("missed", "by the third").await.is_ok()).await;

    assert_eq!(recover(&mut cluster, 3).await, 1);
    assert!(cluster.log(3).contains("the cluster has a majority"), "{}", cluster.log(3));

    cluster.start(3, &[]).unwrap();
    until(async || last.get("missed").await.is_ok_and(|found| found.is_some())).await;
}

#[tokio::test]
async fn a_full_store_has_an_alarm_until_deletions_and_a_compaction() {
    let (mut cluster, [client]) = start(&["--quota-backend-bytes", "1000"]).await;
    let alarms = async || client.call::<AlarmResponse>("Alarm", Empty {}).await.unwrap().alarms;
    let no_space = "mvcc: database space exceeded";
    client.put("a", vec![0; 600]).await.unwrap();
    assert_error(client.put("b", vec![0; 600]).await, Code::ResourceExhausted, no_space);

    // The alarm and the quota outlive a restart without the flag.
    cluster.start(1, &[]).unwrap();
    until(async || members(&client).await.is_ok()).await;
    compact(&client, 2).await.unwrap();
    assert_eq!(alarms().await[0].alarm(), alarm_member::Kind::Nospace);
    assert_error(client.put("c", "").await, Code::ResourceExhausted, no_space);
    compact(&client, delete(&client, "a", "").await).await.unwrap();
    assert_eq!(alarms().await, []);
    client.put("b", vec![0; 600]).await.unwrap();
    assert_error(client.put("a", vec![0; 600]).await, Code::ResourceExhausted, no_space);
}

#[test]
fn a_mistake_at_the_start_gives_one_line_that_names_it() {
    let cluster = Cluster::found(PROGRAM, 1, &[]).unwrap();
    let taken = cluster.address(1).to_string();
    let root = cluster.directory(1).with_file_name("");
    fs::create_dir_all(root.join("of-etcd/member")).unwrap();
    for (arguments, text) in [
        (&*format!("--listen {taken}"), &*taken),
        ("--listen 0.0.0.0:0", "--trust-network"),
        ("--listen 127.0.0.1:0 --data n1", "n1 has the data of node 1 of mini-etcd"),
        ("--listen 127.0.0.1:0 --data of-etcd", "of-etcd: it has data of another program"),
        ("--listen 127.0.0.1:0 --data n1 --id 2 --peers 2=127.0.0.1:0", "runs node 2"),
        ("--listen 127.0.0.1:0 --data n1 --id 1 --peers 1=127.0.0.1:0", "a node runs there"),
        ("--listen 127.0.0.1:0 --data n2 --id 2 --peers 1=127.0.0.1:0", "no address for 2"),
        ("--cert-file n1/NODE --key-file n1/NODE", "n1/NODE: there is no line `-----BEGIN`"),
    ] {
        let output =
            Command::new(PROGRAM).args(arguments.split(' ')).current_dir(&root).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), error.lines().count()), (Some(1), 1), "{error}");
        assert!(error.contains(text), "{error}");
    }
}

#[tokio::test]
async fn ctrl_c_removes_temporary_data_and_keeps_lasting_data() {
    let temporary = tempfile::tempdir().unwrap();
    for (data, revision, directories) in
        [(None, 2, 0), (Some("--data=d"), 2, 1), (Some("--data=d"), 3, 1)]
    {
        let mut command = Command::new(PROGRAM);
        command.args(["--child", "--listen", "127.0.0.1:0"]).args(data);
        command.env("TMPDIR", temporary.path()).current_dir(temporary.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = Process::spawn(&mut command).unwrap();
        let client = Client::new(child.wait_for("n3  http://").unwrap().parse().unwrap());
        until(async || members(&client).await.is_ok()).await;
        assert_eq!(client.put("k", "v").await.unwrap(), revision);
        child.signal(Signal::Interrupt).unwrap();
        assert!(child.wait().unwrap().success());
        assert_eq!(temporary.path().read_dir().unwrap().count(), directories);
    }
}

/// Runs the member `id` with `--recover`, and returns its exit code.
async fn recover(cluster: &mut Cluster, id: u64) -> i32 {
    cluster.start(id, &["--recover"]).unwrap();
    until(async || cluster.exit_code(id).is_some()).await;
    cluster.exit_code(id).unwrap()
}
