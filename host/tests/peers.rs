//! Right and wrong peers.

use quorate_host::NodeId;

use crate::notes::{Node, all, send, start};
use crate::site::{Site, until};

pub(crate) async fn until_reason(node: &Node, peer: u64, text: &str) {
    let reason = || node.status().unreachable.remove(&NodeId(peer)).unwrap_or_default();
    until(async || reason().contains(text)).await;
}

#[tokio::test]
async fn the_status_says_why_a_peer_gets_no_message() {
    let site = Site::new();
    let first = start(site.config(1, &[1, 2])).await.unwrap();
    until_reason(&first, 2, "cannot connect to").await;

    let mut foreign = site.config(2, &[1, 2]);
    foreign.cluster = "staging".to_owned();
    for (config, reason) in [(foreign, "`notes staging`"), (site.config(2, &[2]), "among its")] {
        let second = start(config).await.unwrap();
        send(&first, 2, "lost");
        until(async || second.status().refused_connections > 0 || !all(&second).await.is_empty())
            .await;
        assert!(all(&second).await.is_empty());
        until_reason(&first, 2, reason).await;
        second.stop().await;
        site.empty(2);
    }

    let second = start(site.config(2, &[1, 2])).await.unwrap();
    until(async || {
        send(&second, 1, "tea");
        !all(&first).await.is_empty() && first.status().to_string() == "n1 reaches 1 of 1 peers"
    })
    .await;
}
