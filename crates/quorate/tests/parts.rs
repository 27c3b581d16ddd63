//! A node on real hosts. The tests of `quorate-shards` have the cases that all kinds share.

use futures::future::join_all;
use quorate::{
    Client, ClientConfig, Config, ConfigError, Host, HostConfig, Node, NodeId, StartError,
};

use crate::site::{Site, Words, start, until, until_voter};

pub(crate) fn host_config(site: &Site, id: u64, hosts: &[u64]) -> HostConfig {
    let peers = hosts.iter().map(|id| (NodeId(*id), site.address(id + 3)));
    let mut config = HostConfig::new(NodeId(id), site.path(format!("host-{id}")), peers);
    config.bootstrap = true;
    config
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_moves_onto_hosts_and_loses_no_write() {
    let site = Site::new();
    let mut nodes = site.serve_three().await;
    let mut hosts = [None, None, None];
    let load = crate::load::Load::start(&site.client(&[1, 2, 3]));

    for has_former_peers in [true, false] {
        for (id, (node, host)) in (1..).zip(nodes.iter_mut().zip(&mut hosts)) {
            match host {
                Some(host) => Host::stop(host).await,
                None => node.stop().await,
            }
            *node =
                reopen(&site, host.insert(move_to_host(&site, id, has_former_peers).await)).await;
            until_voter(node).await;
            node.read(|_| ()).await.unwrap();
            load.progress().await;
        }
    }

    let written = load.stop().await;
    for node in &nodes {
        let mut words = node.read(|words| words.0.clone()).await.unwrap();
        words.sort();
        assert_eq!(words, written);
    }
    join_all(hosts.iter().flatten().map(Host::stop)).await;
}

async fn move_to_host(site: &Site, id: u64, has_former_peers: bool) -> Host {
    let mut config = host_config(site, id, &[1, 2, 3]);
    let part = config.parts.entry("words".to_owned()).or_default();
    part.data = Some(site.path(id));
    if has_former_peers {
        part.former_peers = site.config(id).peers;
    }
    Host::start(config).await.unwrap()
}

async fn reopen(site: &Site, host: &Host) -> Node<Words> {
    let former = site.config(host.node().0);
    let tune = |config: &mut Config| {
        config.client_address = Some(site.client_address(host.node().0));
        config.election_timeout = former.election_timeout;
        config.heartbeat_interval = former.heartbeat_interval;
        config.request_timeout = former.request_timeout;
    };
    let node = Node::on_with(host, "words", tune).await.unwrap();
    node.serve::<crate::site::Count>();
    node
}

#[tokio::test]
async fn callers_that_name_no_part_or_a_wrong_one_learn_the_remedy() {
    let site = Site::new();
    let host = Host::start(host_config(&site, 1, &[1])).await.unwrap();
    let mut config = ClientConfig::new([site.address(4)]);
    for (part, remedy) in [(None, "must set `part`"), (Some("other"), "runs no part `other`")] {
        config.part = part.map(str::to_owned);
        let error = Client::<Words>::new(config.clone()).unwrap().status().await.unwrap_err();
        assert!(error.to_string().contains(remedy), "{error}");
    }
    config.part = Some("../words".to_owned());
    assert!(matches!(Client::<Words>::new(config), Err(ConfigError::Invalid { key: "part", .. })));

    let peer = start::<Words>(site.config_among(1, &[1, 4])).await;
    until(&peer, |status| status.to_string().contains("belongs to a host")).await;
    peer.stop().await;
    host.stop().await;
}

#[tokio::test]
async fn tuning_cannot_change_what_the_host_decides() {
    let site = Site::new();
    let host = Host::start(host_config(&site, 1, &[1])).await.unwrap();
    let mistakes: [fn(&mut Config); 4] = [
        |config| config.node = NodeId(2),
        |config| config.data.push("other"),
        |config| config.founders.clear(),
        |config| config.trusts_network = true,
    ];
    for tune in mistakes {
        let error = Node::<Words>::on_with(&host, "words", tune).await.unwrap_err();
        assert!(matches!(error, StartError::Config(ConfigError::Invalid { .. })), "{error}");
    }
    host.stop().await;
}

#[cfg(all(feature = "toml", feature = "metrics"))]
#[tokio::test]
async fn a_part_reads_its_table_and_reports_to_its_host() {
    let site = Site::new();
    let settings = "node = 1\ndata = 'data'\nbootstrap = true\n[peers]\n1 = '127.0.0.1:0'\n\
                    [parts.words]\nmax_command_bytes = 20\n[parts.typo]\nmax_request = 1\n";
    std::fs::write(site.path("host.toml"), settings).unwrap();
    let host = Host::start(HostConfig::from_file(site.path("host.toml")).unwrap()).await.unwrap();

    let error = Node::<Words>::on(&host, "typo").await.unwrap_err().to_string();
    assert!(error.ends_with("host.toml:9: `max_request`: the key is unknown"), "{error}");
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
