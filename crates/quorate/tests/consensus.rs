//! Registers. The stories about directories and connections run in real time.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate::NodeId;
use quorate::consensus::{CompareError, Register, Version, Versioned};
use quorate::host::{Config, RequestError};
use quorate_core::Certainty as _;
use quorate_harness::Site;
use quorate_harness::wait_async::until;

use crate::hosts::simulate;

async fn start(site: &Site, id: u64) -> Register<u64> {
    let config = node_config(site, id, &[1, 2, 3]);
    let started = Register::start_with(config, |it| it.timeout = Duration::from_secs(80));
    started.await.expect("the settings are valid")
}

#[tokio::test]
async fn one_owner_stays_after_a_restart_and_a_lost_disk() {
    let site = Site::new();
    let nodes = join_all([1, 2, 3].map(|id| start(&site, id))).await;
    assert_eq!(nodes[0].read().await, Ok(Versioned { version: Version(0), value: None }));
    let claims = nodes.iter().zip(1..).map(|(node, id)| node.set_if_empty(id));
    let owners = try_join_all(claims).await.unwrap();
    assert_eq!(owners, [owners[0]; 3]);
    join_all(nodes.iter().map(Register::stop)).await;

    // With another name of the protocol, existing directories would be refused.
    let owner =
        std::fs::read_to_string(node_config(&site, 1, &[1]).data.join("main/NODE")).unwrap();
    assert_eq!(owner, "n1 register-1-2-3 default\n");

    site.empty(owners[0]);
    for node in &join_all([1, 2, 3].map(|id| start(&site, id))).await {
        assert_eq!(node.set_if_empty(9).await, Ok(owners[0]));
    }
}

#[tokio::test]
async fn a_former_directory_gives_no_majority() {
    let site = Site::new();
    let mut nodes = join_all([1, 2, 3].map(|id| start(&site, id))).await;
    nodes[1].write(1).await.unwrap();
    nodes[1].stop().await;
    let mut mistyped = node_config(&site, 2, &[1, 2, 3]);
    mistyped.data.set_extension("mistyped");
    let patient = |it: &mut quorate_consensus::paxos::Config| it.timeout = Duration::from_secs(80);
    nodes[1] = Register::start_with(mistyped, patient).await.unwrap();
    nodes[1].write(2).await.unwrap();
    nodes.pop().unwrap().stop().await;
    nodes[1].write(3).await.unwrap();
    drop(nodes);

    // Together, these two would read the value 2.
    let [_former, third] = [start(&site, 2).await, start(&site, 3).await];
    until(async || third.status().to_string().contains("n2: it has a former directory")).await;
    let _first = start(&site, 1).await;
    assert_eq!(third.read().await.unwrap().value, Some(3));
}

#[test]
fn concurrent_increments_are_all_counted() {
    simulate(async |_, hosts: [_; 3]| {
        let nodes =
            try_join_all(hosts.iter().map(|host| Register::on(host, "count"))).await.unwrap();
        let increment = async |node: &Register<u64>| loop {
            let Versioned { version, value } = node.read().await.unwrap();
            match node.compare_and_set(version, value.unwrap_or(0) + 1).await {
                Ok(new) => return assert_eq!(new.0, version.0 + 1),
                Err(CompareError::Differs { found }) => assert!(found > version),
                Err(error) => panic!("{error}"),
            }
        };
        join_all(nodes.iter().cycle().take(9).map(increment)).await;
        assert_eq!(nodes[0].read().await.unwrap().value, Some(9));
    });
}

#[tokio::test]
async fn nodes_with_other_voters_found_no_cluster_and_say_so() {
    let site = Site::new();
    let first = Register::<u64>::start(node_config(&site, 1, &[1, 2])).await.unwrap();
    let _second = Register::<u64>::start(node_config(&site, 2, &[1, 2, 4])).await.unwrap();
    until(async || first.status().to_string().contains("n2 has n1, n2, n4")).await;
    assert!(first.status().connected.is_empty());
}

#[test]
fn a_value_that_is_too_large_or_of_another_type_is_a_permanent_error() {
    simulate(async |world, [host]| {
        let texts = Register::on(&host, "value").await.unwrap();
        assert!(texts.write("x".repeat(1 << 20)).await.unwrap_err().is_permanent());
        assert_eq!(texts.write("secret".to_owned()).await, Ok(Version(1)));

        let host = world.restart(host).await;
        let numbers = Register::<u64>::on(&host, "value").await.unwrap();
        let error = numbers.read().await.unwrap_err();
        assert!(
            matches!(&error, RequestError::Unreadable { reason } if !reason.contains("secret"))
        );
    });
}

#[tokio::test]
async fn long_ids_have_a_short_name() {
    let site = Site::new();
    let mut config = node_config(&site, 1, &[1]);
    config.peers.extend((2..5).map(|n| (NodeId(u64::MAX - n), site.address(n))));
    Register::<u64>::start(config.clone()).await.unwrap();
    let owner = std::fs::read_to_string(config.data.join("main/NODE")).unwrap();
    assert_eq!(owner, "n1 register-of-voters-89876c65f6e27f8e default\n");
}

/// Returns the settings of the node `id`, whose peers are `among`.
fn node_config(site: &Site, id: u64, among: &[u64]) -> Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    Config::new(NodeId(id), site.directory(id), peers)
}
