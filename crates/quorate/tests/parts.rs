//! A node on real hosts. The tests of `quorate-shards` have the cases that all kinds share.

use futures::future::join_all;
use quorate::{Client, ClientConfig, Config, ConfigError, Host, Node, NodeId};

use crate::site::{Site, Words, until_voter, with_majority};

pub(crate) fn host_config(site: &Site, id: u64, hosts: &[u64]) -> Config {
    let peers = hosts.iter().map(|id| (NodeId(*id), site.address(id + 3)));
    Config::new(NodeId(id), site.path(format!("host-{id}")), peers)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_gets_a_second_part_on_its_directories_and_loses_no_write() {
    let site = Site::new();
    let mut nodes = site.serve_three().await;
    let mut hosts = Vec::new();
    let mut others = Vec::new();
    let load = crate::load::Load::start(&site.client(&[1, 2, 3]));

    for (id, node) in (1..).zip(&mut nodes) {
        node.stop().await;
        let mut config = site.config(id);
        config.client_address = Some(site.client_address(id));
        let host = Host::start(config).await.unwrap();
        *node = Node::on(&host, "main").await.unwrap();
        node.serve::<crate::site::Count>();
        others.push(Node::<Words>::on(&host, "other").await.unwrap());
        hosts.push(host);

        until_voter(node).await;
        node.read(|_| ()).await.unwrap();
        load.progress().await;
    }

    let written = load.stop().await;
    for node in &nodes {
        let mut words = node.read(|words| words.0.clone()).await.unwrap();
        words.sort();
        assert_eq!(words, written);
    }
    assert_eq!(others[0].write("tea".to_owned()).await, Ok(1));
    join_all(hosts.iter().map(Host::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hosts_follow_the_members_of_their_only_part() {
    let site = Site::new();
    let open = async |id, peers| {
        let host = Host::start(site.config_among(id, peers)).await.unwrap();
        (Node::<Words>::on(&host, "words").await.unwrap(), host)
    };
    let until_hosts = async |host: &Host, ids: &[u64]| {
        let has_hosts = async || host.status().await.hosts.keys().map(|id| &id.0).eq(ids);
        quorate_harness::wait_async::until(has_hosts).await;
    };

    let (first, first_host) = open(1, &[1]).await;
    first.write("tea".to_owned()).await.unwrap();
    let (_, second_host) = open(2, &[1, 2]).await;
    let (_, third_host) = open(3, &[1, 3]).await;
    with_majority(|| first.add(NodeId(2), site.address(2))).await;
    until_hosts(&first_host, &[1, 2]).await;
    first_host.add(NodeId(3), site.address(3)).await.unwrap();
    until_hosts(&second_host, &[1, 2, 3]).await;

    with_majority(|| first.remove(NodeId(3))).await;
    until_hosts(&second_host, &[1, 2]).await;
    join_all([first_host.stop(), second_host.stop(), third_host.stop()]).await;
}

#[tokio::test]
async fn callers_that_name_no_part_or_a_wrong_one_learn_the_remedy() {
    let site = Site::new();
    let host = Host::start(host_config(&site, 1, &[1])).await.unwrap();
    let mut config = ClientConfig::new([site.address(4)]);
    for (part, remedy) in [(None, "runs no part `main`"), (Some("other"), "runs no part `other`")] {
        config.part = part.map(str::to_owned);
        let error = Client::<Words>::new(config.clone()).unwrap().status().await.unwrap_err();
        assert!(error.to_string().contains(remedy), "{error}");
    }
    config.part = Some("../words".to_owned());
    assert!(matches!(Client::<Words>::new(config), Err(ConfigError::Invalid { key: "part", .. })));
    host.stop().await;
}

#[cfg(all(feature = "toml", feature = "metrics"))]
#[tokio::test]
async fn a_part_reads_its_table_and_reports_to_its_host() {
    let site = Site::new();
    let settings = "node = 1\ndata = 'data'\n[peers]\n1 = '127.0.0.1:0'\n\
                    [parts.words]\nmax_command_bytes = 20\n[parts.typo]\nmax_request = 1\n";
    std::fs::write(site.path("host.toml"), settings).unwrap();
    let host = Host::start(Config::from_file(site.path("host.toml")).unwrap()).await.unwrap();
    host.init().await.unwrap();

    let error = Node::<Words>::on(&host, "typo").await.unwrap_err().to_string();
    assert!(error.ends_with("host.toml:8: `max_request`: the key is unknown"), "{error}");
    let error = Node::<Words>::on_with(&host, "large", |it| it.max_command_bytes = 5 << 20).await;
    assert!(error.unwrap_err().to_string().contains("at most 4 MiB"));
    let node =
        Node::<Words>::on_with(&host, "words", |it| it.max_command_bytes = 99).await.unwrap();
    let refused = node.write("x".repeat(30)).await;
    assert!(matches!(refused, Err(quorate::WriteError::TooLarge { max: 20, .. })));

    node.write("tea".to_owned()).await.unwrap();
    assert!(host.metrics().await.contains("quorate_is_leader{part=\"words\"} 1"));
    let status = host.status().await;
    assert!(status.parts[0].summary.starts_with("leader in term 1, applied "), "{status}");
    host.stop().await;
}
