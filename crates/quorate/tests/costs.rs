//! Bounds the work behind the rows of `kv` in the README: a remote client writes 256 bytes.
#![cfg(test)]

#[path = "costs/counted.rs"]
mod counted;

use std::collections::BTreeMap;

use bytes::Bytes;
use counted::{Cluster, Costs};
use quorate::{Client, StateMachine, simulated};
use quorate_transport::{Tokio, rpc};
use serde::{Deserialize, Serialize};

#[test]
fn a_single_write_costs_one_sync_on_each_node_and_one_round_of_messages() {
    let max = Costs { syncs: 3.0, messages: 4.0, written_bytes: 2500.0, allocations: 105.0 };
    costs_with(1).assert_at_most(&max);
}

#[test]
fn concurrent_writes_share_their_syncs_and_messages() {
    let max = Costs { syncs: 0.05, messages: 0.07, written_bytes: 2000.0, allocations: 25.0 };
    costs_with(64).assert_at_most(&max);
}

fn costs_with(callers: u32) -> Costs {
    let cluster = Cluster::<Pairs>::new();
    let leader = cluster.leader();
    let _context = cluster.runtime.enter();

    let service = move |request| {
        let leader = leader.clone();
        async move { simulated::answer(&leader, request).await }
    };
    let address = "127.0.0.1:0".parse().unwrap();
    let server = rpc::Server::with_config(Tokio, address, service, rpc::Config::default()).unwrap();
    let client = Client::<Pairs>::new(simulated::client_config(server.address())).unwrap();

    cluster.measure(callers, async |key, value| client.write(Put { key, value }).await.unwrap())
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Pairs(BTreeMap<Bytes, Bytes>);

#[derive(Deserialize, Serialize)]
struct Put {
    key: Bytes,
    value: Bytes,
}

impl StateMachine for Pairs {
    type Command = Put;
    type Answer = ();

    fn apply(&mut self, Put { key, value }: Put) {
        self.0.insert(key, value);
    }
}
