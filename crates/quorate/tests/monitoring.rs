//! Metrics and probes, over HTTP.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use quorate::{Node, NodeId, StartError};
use quorate_harness::wait_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::site::{
    Count, Site, Words, ends, stop_all, transfer, until, until_problem, until_voter, with_majority,
    words, write,
};

/// Starts a node with a port for HTTP, and returns the address of that port.
async fn start(site: &Site, id: u64, peers: &[u64]) -> (Node<Words>, SocketAddr) {
    let mut config = site.config_among(id, peers);
    config.http_address = Some("127.0.0.1:0".to_owned());
    config.max_command_bytes = 1000;
    let node = site.serve(config).await;
    let address = until(&node, |_| true).await.http_address;
    (node, address.expect("the port is open"))
}

/// Sends `request`, and returns the whole response.
async fn send(address: SocketAddr, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).await.expect("the port is open");
    let mut response = Vec::new();
    // The server may reset the connection of a bad request.
    _ = stream.write_all(request).await;
    _ = ends(stream.read_to_end(&mut response)).await;
    String::from_utf8(response).expect("a response is a text")
}

async fn get(address: SocketAddr, path: &str) -> String {
    send(address, format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n").as_bytes()).await
}

/// Returns the value of each series, without the prefix of its name.
async fn samples(node: &Node<Words>) -> BTreeMap<String, f64> {
    let text = node.metrics().await.expect("the node runs");
    let sample = |line: &str| {
        let (series, value) = line.strip_prefix("quorate_")?.rsplit_once(' ')?;
        Some((series.to_owned(), value.parse().ok()?))
    };
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| sample(line).expect("the line is a sample")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_counted_by_kind_and_outcome() {
    let site = Site::new();
    let (node, _) = start(&site, 1, &[1]).await;
    let client = site.client::<Words>(&[1]);
    write(&node, "secret").await;
    node.write("x".repeat(2000)).await.expect_err("the command is too large");
    let writes = (0..10).map(|_| client.write("secret".to_owned()));
    futures::future::try_join_all(writes).await.expect("there is a leader");
    words(&node).await;
    client.read(Count(0)).await.expect("there is a leader");
    node.transfer(Some(NodeId(1))).await.expect("this node leads");
    // The check has a time limit, which a stall may exceed.
    wait_async::until(async || node.health().await.is_ready).await;

    let samples = samples(&node).await;
    let requests = samples.iter().filter(|it| it.0.starts_with("requests_total") && *it.1 > 0.0);
    assert_eq!(
        requests.map(|(series, count)| format!("{series} {count}")).collect::<Vec<_>>(),
        [
            r#"requests_total{kind="change",outcome="ok"} 1"#,
            r#"requests_total{kind="read",outcome="ok"} 2"#,
            r#"requests_total{kind="write",outcome="failed"} 1"#,
            r#"requests_total{kind="write",outcome="ok"} 11"#,
        ]
    );
    for name in ["write", "sync", "apply"] {
        assert!(samples[&format!("{name}_duration_seconds_count")] >= 2.0, "{name}");
    }
    assert!(samples["disk_used_bytes"] > 0.0);
    assert!(!node.metrics().await.expect("the node runs").contains("secret"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_shows_the_lag_of_each_member_until_it_is_removed() {
    let site = Site::new();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(&site, id, &[1, 2, 3]).await.0);
    }
    for node in &nodes {
        until_voter(node).await;
    }
    transfer(&nodes[0], 1).await;
    nodes[2].stop().await;
    for _ in 0..5 {
        write(&nodes[0], "tea").await;
    }
    until_problem(&nodes[0], 3, |_| true).await;
    let of_leader = samples(&nodes[0]).await;
    assert!(of_leader[r#"peer_lag_entries{peer="n3"}"#] >= 5.0, "{of_leader:?}");
    assert!(of_leader[r#"peer_has_problem{peer="n3"}"#] > 0.0 && of_leader["is_leader"] > 0.0);
    let of_follower = samples(&nodes[1]).await;
    assert!(of_follower["is_leader"] < 1.0 && of_follower["has_leader"] > 0.0);

    with_majority(|| nodes[0].remove(NodeId(3))).await;
    assert!(samples(&nodes[0]).await.keys().all(|series| !series.contains("n3")));
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_manual_lists_each_metric_and_the_alerts_use_no_other() {
    let read = |path: &str| {
        let path = format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).expect("the file is there")
    };
    let names_in = |text: &str| -> Vec<String> {
        let words = text.split(|it: char| !it.is_ascii_lowercase() && it != '_');
        let names = words.filter(|word| word.starts_with("quorate_") && *word != "quorate_");
        names.map(|name| name.trim_end_matches("_bucket").to_owned()).collect()
    };
    let site = Site::new();
    let (first, address) = start(&site, 1, &[1, 2]).await;
    let (second, _) = start(&site, 2, &[1, 2]).await;
    until_voter(&first).await;
    until_voter(&second).await;
    transfer(&first, 1).await;
    let response = get(address, "/metrics").await;
    let types: String = response.lines().filter(|line| line.starts_with("# TYPE")).collect();
    let mut exported = names_in(&types);
    exported
        .retain(|name| !name.starts_with("quorate_host_") && !name.starts_with("quorate_part_"));
    exported.push("quorate_certificate_expiry_timestamp_seconds".to_owned());
    exported.sort();

    let manual = read("docs/monitoring.md");
    let (manual, _) = manual.split_once("\n## Hosts").expect("hosts have a section, and a test");
    let rows = manual.lines().filter(|line| line.starts_with("| `quorate_"));
    let mut listed = names_in(&rows.filter_map(|row| row.split('|').nth(1)).collect::<String>());
    listed.sort();
    assert_eq!(listed, exported);
    let rules = read("examples/deploy/alerts.yml");
    let (rules, _) = rules.split_once("name: quorate-hosts").expect("other tests have the rest");
    for name in names_in(rules) {
        assert!(exported.contains(&name), "{name}");
    }
    stop_all(&[first, second]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_is_live_and_not_ready() {
    let site = Site::new();
    let (first, address) = start(&site, 1, &[1, 2]).await;
    assert!(get(address, "/livez").await.starts_with("HTTP/1.1 200"));
    let response = get(address, "/readyz").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.ends_with("start n2\n"), "{response}");

    let (second, _) = start(&site, 2, &[1, 2]).await;
    write(&first, "tea").await;
    while !get(address, "/readyz?verbose").await.starts_with("HTTP/1.1 200") {}
    stop_all(&[first, second]).await;
    assert!(TcpStream::connect(address).await.is_err(), "the port is closed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_caller_chooses_the_format() {
    let site = Site::new();
    let (node, address) = start(&site, 1, &[1]).await;
    let plain = get(address, "/metrics").await;
    assert!(plain.contains("version=0.0.4") && !plain.contains("# EOF"), "{plain}");
    let accept = "Accept: application/openmetrics-text;version=1.0.0,text/plain;q=0.5";
    let open = send(address, format!("GET /metrics HTTP/1.1\r\n{accept}\r\n\r\n").as_bytes()).await;
    assert!(
        open.contains("openmetrics-text; version=1.0.0") && open.ends_with("# EOF\n"),
        "{open}"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_and_idle_callers_do_not_keep_a_probe_out() {
    let site = Site::new();
    let (node, address) = start(&site, 1, &[1]).await;
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(TcpStream::connect(address).await.expect("the port is open"));
    }
    assert!(get(address, "/other").await.starts_with("HTTP/1.1 404"));
    assert!(send(address, b"POST /livez HTTP/1.1\r\n\r\n").await.starts_with("HTTP/1.1 405"));
    assert!(send(address, b"\x16\x03\x01 hello\r\n").await.starts_with("HTTP/1.1 400"));
    assert!(!get(address, &format!("/livez?{}", "x".repeat(1 << 20))).await.contains("200"));
    assert!(get(address, "/livez").await.starts_with("HTTP/1.1 200"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_is_in_use_changes_nothing_and_a_failed_start_frees_its_port() {
    let site = Site::new();
    let (node, address) = start(&site, 1, &[1]).await;
    let mut config = site.config_among(2, &[2]);
    config.http_address = Some(address.to_string());
    let refused = Node::<Words>::start(config.clone()).await;
    assert!(matches!(refused, Err(StartError::Listen { .. })), "{refused:?}");
    assert!(!config.data.exists());

    config.http_address = Some(site.address(6));
    config.data = site.path(1);
    let refused = Node::<Words>::start(config.clone()).await;
    assert!(matches!(refused, Err(StartError::OtherNode { .. })), "{refused:?}");
    config.data = site.path(2);
    stop_all(&[node, crate::site::start(config).await]).await;
}

#[tokio::test]
async fn a_caller_at_the_wrong_port_is_told_so() {
    let site = Site::new();
    let (node, http) = start(&site, 1, &[1, 2]).await;
    let client = quorate::Client::<()>::new(quorate::ClientConfig::new([http]));
    let error = client.expect("the address is valid").status().await.expect_err("it is wrong");
    assert!(error.to_string().contains("for HTTP"), "{error}");

    let mut peer = TcpStream::connect(site.client_address(1)).await.expect("the port is open");
    let preamble = [&b"QRTH\x02\x01\x04main"[..], &[0; 24]].concat();
    peer.write_all(&preamble).await.expect("it is connected");
    let mut answer = [0; 5];
    peer.read_exact(&mut answer).await.expect("the host answers");
    assert_eq!(&answer, b"QRTH\x05");
    node.stop().await;
}
