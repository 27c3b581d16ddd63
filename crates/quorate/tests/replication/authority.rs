//! Replicas whose roles are stored by the user.

use std::sync::{Arc, Mutex};

use quorate::replication::Replica;
use quorate::{Node, StateMachine};
use quorate_replication::Copies;
use quorate_replication::primary::Roles;
use serde::{Deserialize, Serialize};

use super::{append, node_config, quick, read};
use crate::hosts::simulate;
use quorate_harness::Site;
use quorate_harness::wait_async::until;

#[derive(Clone, Default, Deserialize, Serialize)]
struct StoredRoles(Option<Roles>);

impl StateMachine for StoredRoles {
    type Command = Roles;
    type Answer = Roles;

    fn apply(&mut self, proposed: Roles) -> Roles {
        let roles = self.0.get_or_insert_with(|| proposed.clone());
        roles.compare_and_set(proposed);
        roles.clone()
    }
}

#[tokio::test]
async fn with_the_roles_in_a_node_one_of_two_replicas_takes_over() {
    let site = Site::new();
    let place = node_config(&site, 5, &[5]);
    let config = quorate::Config::new(place.node, place.data, place.peers);
    let node = Node::<StoredRoles>::start(config).await.unwrap();
    let mut replicas = Vec::new();
    for id in [1, 2] {
        let node = node.clone();
        let authority = move |proposed| {
            let node = node.clone();
            async move { node.write(proposed).await }
        };
        let started =
            Replica::start_with_authority(node_config(&site, id, &[1, 2]), quick, authority);
        replicas.push(started.await.unwrap());
    }
    let index = append(&replicas, "a".into()).await;
    replicas[0].stop().await;
    until(async || replicas[1].append("b".into(), Copies::One).await.is_ok()).await;
    assert_eq!(read(&replicas[1], index).await, "a");
}

#[test]
fn a_failing_authority_is_named_and_asked_again() {
    simulate(async |world, [host]| {
        let stored: Arc<Mutex<Option<StoredRoles>>> = Arc::default();
        let shared = Arc::clone(&stored);
        let authority = move |proposed| {
            let answer = shared.lock().unwrap().as_mut().map(|it| it.apply(proposed));
            std::future::ready(answer.ok_or("no route"))
        };
        let started = Replica::on_with_authority(&host, "log", quick, authority);
        let replica = started.await.unwrap();
        world.until(async || replica.status().to_string().contains("has failed: no route")).await;
        *stored.lock().unwrap() = Some(StoredRoles(None));
        replica.append("a".into(), Copies::One).await.unwrap();
        assert!(!replica.status().to_string().contains("no route"));
    });
}
