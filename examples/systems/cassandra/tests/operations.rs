//! The command line, the demo and the probes.

use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Stdio};

use mini_cassandra::client::{Connection, Query};
use quorate_harness::{Ports, Process};

use crate::kit::{ALL, COUNT, Cassandra, ONE, PROGRAM, assert_like, eventually};

#[test]
fn the_history_of_the_demo_has_no_lost_or_stale_row() {
    let output = Command::new(PROGRAM).arg("--demo").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(output.stdout.ends_with(b"lost 0, stale 0\n"), "{output:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
async fn the_nodes_of_one_process_share_a_port() {
    let data = tempfile::tempdir().unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(["--child", "--listen", "127.0.0.1:0"]).env("TMPDIR", data.path());
    let mut child = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
    let first = child.read_line().unwrap();
    let mut third: SocketAddr = first.trim_start_matches("n1  ").parse().unwrap();
    third.set_ip([127, 0, 0, 3].into());
    let query = Query::new(ONE, "SELECT rpc_address FROM system.peers");
    let peers = async || Connection::open(third).await?.run(&query).await;
    eventually(async || peers().await.is_ok_and(|it| it.rows == ["0x7f000001", "0x7f000002"]))
        .await;
    drop(child.take_input());
    child.wait().unwrap();
}

#[test]
fn a_missing_second_address_is_reported_with_its_remedies() {
    let ports = Ports::reserve(1).unwrap();
    let first = ports.addresses()[0];
    // This fails on macOS, which lacks the address. On Linux, it makes the address unusable.
    let _second = TcpListener::bind(("127.0.0.2", first.port()));

    let errors = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(["--listen", &first.to_string()]).stderr(errors.reopen().unwrap());
    let mut child = Process::spawn(&mut command).unwrap();
    assert_eq!(child.wait_within(60).unwrap().code(), Some(1));

    let error = std::fs::read_to_string(errors).unwrap();
    assert!(error.contains("--nodes 1") && error.contains("lo0 alias 127.0.0.2"), "{error}");
}

#[tokio::test]
async fn a_wrong_start_ends_with_one_line() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    assert!(cassandra.cluster.stop(1));
    // With another text, existing directories would be refused.
    let pinned = std::fs::read_to_string(cassandra.cluster.directory(1).join("CLUSTER"));
    assert_eq!(pinned.unwrap(), "the nodes 1,2 of \"mini-cassandra\"\n");
    let used = cassandra.cluster.address(2);
    // Each start fails before it opens a port for its peers.
    let peer = |id: u32| format!("{id:x}=127.0.0.1:{id}");
    let node = |id, count| {
        let peers: Vec<_> = (1..=count).map(peer).collect();
        format!("--id {id} --peers {} --listen 127.0.0.1:0", peers.join(","))
    };
    let cases = [
        (format!("--nodes 1 --listen {used}"), "cannot listen"),
        (node(2, 2), "data of node 1"),
        (node(1, 1), "belongs to the nodes 1,2 .. the nodes 1 of"),
        (node(1, 3), "belongs to the nodes 1,2 .. the nodes 1,2,3 .. --seed"),
        (node(1, 2) + " --cluster-name other", "belongs to .. \"other\""),
        (node(1, 2) + " --join", "--join"),
        (node(1, 65), "at most 64"),
    ];
    for (arguments, words) in cases {
        let mut command = Command::new(PROGRAM);
        command.args(arguments.split(' ')).arg("--data").arg(cassandra.cluster.directory(1));
        let output = command.output().unwrap();
        let report = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), report.lines().count()), (Some(1), 1), "{report}");
        assert_like(report, words);
    }
    cassandra.restart(1);
    cassandra.wait_for_rows(1, ALL, COUNT, &["0"]).await;
}

#[tokio::test]
async fn a_node_with_another_cluster_name_stays_out() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    cassandra.wipe(2);
    cassandra.cluster.start(2, &["--cluster-name", "other"]).unwrap();
    cassandra.wait_for_report(2, "n1 is not connected").await;
    assert_like(cassandra.error(1, ALL, COUNT).await, "0x1000");
    assert_like(cassandra.get(1, "/livez").await, "200 OK");
    assert_like(cassandra.get(1, "/readyz").await, "200 OK .. n2 is down");
    assert_like(cassandra.get(1, "/metrics").await, "cassandra_unavailable_total 1 .. # EOF");
}

#[tokio::test]
async fn a_restarted_node_lists_peers_that_are_down() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    cassandra.run_only(&[1]).await;
    assert_eq!(cassandra.rows(1, ONE, "SELECT peer FROM system.peers").await, ["0x7f000001"]);
}
