//! The services of the host: TLS, and changes of the ring by the tool `quorate`.

use quorate_systems::administration::{self, Administrator, Certificates};

use crate::kit::{ALL, COUNT, Cassandra, QUORUM, assert_like, bounded, eventually};
use crate::releases::Ring;

#[test]
fn peers_and_administrators_with_wrong_certificates_are_refused_and_logged() {
    administration::refuse_wrong_certificates::<Ring>().unwrap();
}

#[tokio::test]
async fn an_administrator_removes_running_and_dead_nodes_without_losing_rows() {
    let certificates = Certificates::issue().unwrap();
    let mut cassandra = Cassandra::start(3, &certificates.arguments()).await;
    cassandra.fill(1, ALL, "ks.t", (0..50).collect()).await;
    let tls = certificates.client("admin");
    let first = Administrator::connect(&cassandra.cluster, 1, Some(&tls)).await.unwrap();
    assert_like(first.backup().await.unwrap_err(), "rows");
    assert_like(first.remove(3).await.unwrap_err(), "ks has 3 replicas .. ALTER KEYSPACE");
    assert_like(first.remove(9).await.unwrap_err(), "n9 is no member");

    cassandra.join(4, 2, &[]).unwrap();
    cassandra.wait_until_whole().await;
    assert_like(first.add(&cassandra.cluster, 4).await.unwrap_err(), "--seed");

    // The node ends, but must answer first.
    assert_like(bounded(first.remove(1)).await.unwrap(), "n1 is not a member");
    cassandra.wait_for_exit(1).await;
    assert_eq!(cassandra.rows(4, ALL, COUNT).await, ["50"]);

    cassandra.create_at(2, "single", 1).await;
    cassandra.cluster.kill(4);
    cassandra.wait_for_side(&[2, 3]).await;
    let second = Administrator::connect(&cassandra.cluster, 2, Some(&tls)).await.unwrap();
    assert_like(second.remove(4).await.unwrap_err(), "no copy left");
    cassandra.rows(2, QUORUM, "DROP KEYSPACE single").await;
    for _ in 0..2 {
        bounded(second.remove(4)).await.unwrap();
    }
    eventually(async || second.statuses().await.unwrap().keys().map(|id| id.0).eq([2, 3])).await;
    assert_eq!(cassandra.rows(3, QUORUM, COUNT).await, ["50"]);
}

#[tokio::test]
async fn with_tls_only_a_certificate_changes_the_ring() {
    let certificates = Certificates::issue().unwrap();
    let forged = Certificates::forge(&certificates).unwrap();
    let mut cassandra = Cassandra::start(1, &certificates.arguments()).await;
    cassandra.join(2, 1, &[]).unwrap();
    cassandra.wait_until_whole().await;
    let with = |command: &str, it: &Certificates| format!("{command} {}", it.arguments().join(" "));

    for command in ["decommission 2", "removenode 2", "cancel"] {
        assert_like(cassandra.tool(1, command).await.unwrap_err(), "certificate .. --tls-dir");
    }
    cassandra.wait_for_report(1, "refused to change the ring for 127.0.0.1").await;
    let refusal = cassandra.tool(1, &with("decommission 2", &forged)).await.unwrap_err();
    assert_like(refusal, "peer port .. --tls-dir");
    cassandra.wait_for_report(1, "connection refused").await;

    cassandra.plan(3, 1, &[]);
    let seed = format!("--seed={}", cassandra.cluster.address(1));
    for (flags, words) in [(&[][..], "needs the certificate"), (&forged.arguments(), "peer port")] {
        let start = cassandra.cluster.start_with_peers(3, &[3], &[flags, &[&seed]].concat());
        assert_like(start.unwrap_err(), words);
    }
    let status = cassandra.tool(1, "status").await.unwrap();
    assert_like(&status, "UN  1 .. UN  2");
    assert_eq!(status.lines().count(), 3, "{status}");

    let refusal = cassandra.tool(1, &with("cancel", &certificates)).await.unwrap_err();
    assert_like(refusal, "no node is joining");
    cassandra.tool(2, &with("decommission 2", &certificates)).await.unwrap();
    cassandra.wait_for_exit(2).await;
}
