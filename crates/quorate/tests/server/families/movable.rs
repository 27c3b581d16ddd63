//! A host with each kind of part whose members can change.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use quorate::crdt::Replicated;
use quorate::host::HostStatus;
use quorate::replication::{Index, Replica, Store};
use quorate::{Config, Host, Node, NodeId, StateMachine};
use quorate_crdt::OrSet;
use quorate_replication::Copies;
use serde::{Deserialize, Serialize};
use tower_service::Service as _;

use crate::server::world::{World, config};

pub(super) struct Movable {
    pub(super) host: Host,
    pub(super) list: Node<Numbers>,
    pub(super) carts: Replicated,
    pub(super) log: Replica,
    store: Store,
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Numbers(Vec<u8>);

impl StateMachine for Numbers {
    type Command = u8;
    type Answer = ();

    fn apply(&mut self, number: u8) {
        self.0.push(number);
    }
}

impl Movable {
    pub(super) fn start(world: &World, config: Config) -> Self {
        Self::on(world, world.start(config))
    }

    pub(super) fn on(world: &World, host: Host) -> Self {
        let opening = async {
            Self {
                list: Node::on(&host, "list").await.unwrap(),
                carts: Replicated::on(&host, "carts").await.unwrap(),
                log: Replica::on(&host, "log").await.unwrap(),
                store: Store::on(&host, "store").await.unwrap(),
                host: host.clone(),
            }
        };
        world.time.run(opening.boxed())
    }

    /// Founds a cluster of three, which has the number 1 in each part.
    pub(super) fn bootstrap(world: &World) -> [Self; 3] {
        let hosts = [1, 2, 3].map(|id| Self::start(world, config(id)));
        world.pass(5);
        hosts[0].write(world, 1);
        hosts
    }

    /// This host must be the primary of the log.
    pub(super) fn write(&self, world: &World, number: u8) {
        world.time.run(async {
            self.list.write(number).await.unwrap();
            self.write_cart(number).await.unwrap();
            self.log.append(vec![number].into(), Copies::All).await.unwrap();
            self.store.put([number], "", Copies::One).await.unwrap();
        });
    }

    pub(super) async fn write_cart(&self, number: u8) -> Result<(), quorate::host::RequestError> {
        self.carts.value::<OrSet<u8>>("cart").write(move |cart| cart.add(number)).await.map(drop)
    }

    /// Waits until this host is ready, and all its parts have the `members`. Each must have the
    /// numbers from 1 to `last`.
    #[track_caller]
    pub(super) fn assert_settled(&self, world: &World, members: &[u64], last: u8) {
        let members = BTreeSet::from_iter(members.iter().copied().map(NodeId));
        wait_until(world, &self.host, |status| {
            let has_members =
                status.parts.iter().all(|part| part.is_ready && part.members == members);
            has_members && status.changes.is_empty() && status.hosts.keys().eq(&members)
        });
        assert_eq!(probe(world, &self.host, "/readyz"), Ok(()));

        let counts = world.time.run(async {
            [
                self.list.read(|numbers| numbers.0.len()).await.unwrap(),
                self.carts.value::<OrSet<u8>>("cart").read(OrSet::len).await.unwrap(),
                self.log.read(Index(1)).await.unwrap().len(),
                self.store.scan(None, 99).await.unwrap().len(),
            ]
        });
        assert_eq!(counts, [usize::from(last); 4]);
    }
}

#[track_caller]
pub(super) fn wait_until(world: &World, host: &Host, holds: impl Fn(&HostStatus) -> bool) {
    for _ in 0..90 {
        world.pass(1);
        if holds(&world.time.run(host.status())) {
            return;
        }
    }
    panic!("{}", world.time.run(host.status()));
}

/// Returns the text of a probe that fails.
pub(super) fn probe(world: &World, host: &Host, path: &str) -> Result<(), String> {
    let request = axum::http::Request::get(path).body(()).unwrap();
    let Ok(response) = world.time.run(host.monitoring_service().call(request));
    if response.status().is_success() { Ok(()) } else { Err(response.into_body()) }
}

pub(super) const DISKS: [&str; 5] = ["_host", "list", "carts", "log", "store"];
