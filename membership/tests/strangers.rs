//! Members of other clusters, and members that anyone could reach.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_membership::cluster::{JoinError, NotJoined};
use quorate_membership::{Cluster, Config, ConfigError, Keyring, NodeId};

use crate::cluster::eventually;

fn config(node: u64) -> Config {
    let mut config = Config::new(NodeId(node), SocketAddr::from(([127, 0, 0, 1], 0)));
    config.probe_interval = Duration::from_millis(100);
    config
}

fn keyring(text: &str) -> Keyring {
    text.replace('A', &"5a".repeat(32)).parse().unwrap()
}

#[test]
fn a_member_of_another_cluster_is_ignored_and_counted() {
    for ring in [None, Some(keyring("A"))] {
        let start = |cluster, node, seeds: &str| {
            let mut config = config(node);
            config.keyring.clone_from(&ring);
            Cluster::start(cluster, config, seeds).unwrap()
        };
        let production = start("production", 1, "");
        production.set("password", "secret".into()).unwrap();
        let seed = production.address().to_string();

        let staging = start("staging", 2, &seed);
        let wrong_key = Err(NotJoined::WrongKey { seed: production.address() });
        eventually(|| staging.joined_blocking(Duration::ZERO) == wrong_key);
        assert!(production.stats().wrong_tags > 0);
        assert_eq!(staging.get(NodeId(1), "password"), None);

        let second = start("production\r\n", 3, &seed);
        second.joined_blocking(Duration::from_secs(30)).unwrap();
        assert_eq!([second.members().len(), staging.members().len()], [2, 1]);
    }
}

#[test]
fn a_member_with_the_id_of_its_seed_is_told_so() {
    let seed = Cluster::start("test", config(1), "").unwrap();
    let twin = Cluster::start("test", config(1), &seed.address().to_string()).unwrap();
    eventually(|| twin.joined_blocking(Duration::ZERO) == Err(NotJoined::SameId));
}

#[test]
fn an_empty_or_long_name_of_a_cluster_is_refused() {
    for name in ["", " \n", &"x".repeat(256)] {
        let refused = Cluster::start(name, config(1), "");
        assert!(matches!(refused, Err(JoinError::Config(ConfigError::ClusterName))), "{name:?}");
    }
}

/// The member names a public address, but binds only loopback and has no seeds.
fn behind_nat(adjust: fn(&mut Config)) -> Result<Cluster, JoinError> {
    let mut config = config(1);
    config.address = SocketAddr::from(([192, 0, 2, 1], 7946));
    adjust(&mut config);
    Cluster::join("test", config, UdpSocket::bind("127.0.0.1:0").unwrap(), &[], |_| {})
}

#[test]
fn a_member_beyond_loopback_needs_a_secret_or_trust() {
    let unprotected: [fn(&mut Config); 2] = [|_| {}, |it| it.keyring = Some(keyring("A,plain"))];
    for adjust in unprotected {
        assert!(matches!(behind_nat(adjust), Err(JoinError::Config(ConfigError::Unprotected(_)))));
    }

    behind_nat(|it| it.trusts_network = true).unwrap();
    behind_nat(|it| it.key = [7; 16]).unwrap();
    let encrypted = behind_nat(|it| it.keyring = Some(keyring("A"))).unwrap();
    assert!(matches!(encrypted.set_keyring(keyring("plain")), Err(ConfigError::Unprotected(_))));
}
