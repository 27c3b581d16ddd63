//! The values of the pattern crates as fields of a `StateMachine`.

use quorate::{Config, Node, NodeId, StateMachine, assert_deterministic};
use quorate_crdt::{Crdt as _, Delta, GCounter, Merged, OrSet};
use quorate_harness::Site;
use quorate_partitioning::{HashRing, NamedRangeMap};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
struct Shop {
    visits: Merged<GCounter>,
    cart: Merged<OrSet<u32>>,
    caches: HashRing,
    ranges: NamedRangeMap,
}

#[derive(Deserialize, Serialize)]
enum Command {
    Visits(Box<GCounter>),
    Cart(Delta<OrSet<u32>>),
    AddServer(String),
    /// A mistake: it writes inside the state.
    CountHere,
}

impl StateMachine for Shop {
    type Command = Command;
    type Answer = bool;

    fn apply(&mut self, command: Command) -> bool {
        match command {
            Command::Visits(visits) => self.visits.merge(&visits),
            Command::Cart(delta) => return self.cart.apply(delta),
            Command::AddServer(name) => {
                return self.ranges.assign(&name, [&name]).is_ok() && self.caches.add(name);
            }
            Command::CountHere => {
                let mut visits = self.visits.fork();
                visits.add(1);
                self.visits.merge(&visits);
            }
        }
        true
    }
}

/// Returns the commands of a new writer.
fn commands(number: u32) -> [Command; 3] {
    let mut visits = GCounter::default();
    visits.add(1);
    let ((), delta) = OrSet::default().mutate(|cart| cart.add(number));
    [
        Command::Visits(visits.into()),
        Command::Cart(delta),
        Command::AddServer(format!("db-{number}")),
    ]
}

async fn start(site: &Site, count: u64) -> Vec<Node<Shop>> {
    let mut nodes = Vec::new();
    for id in 1..=count {
        let peers = (1..=count).map(|peer| (NodeId(peer), site.address(peer)));
        let config = Config::new(NodeId(id), site.directory(id), peers);
        nodes.push(Node::<Shop>::start(config).await.expect("the port is reserved"));
    }
    nodes
}

#[test]
fn a_state_with_crdts_rings_and_ranges_is_deterministic() {
    assert_deterministic::<Shop>((1..=3).flat_map(commands));
}

#[tokio::test]
async fn all_nodes_have_the_same_values_before_and_after_a_restart() {
    let site = Site::new();
    for run in 1..=2 {
        let nodes = start(&site, 3).await;
        for (node, command) in nodes.iter().zip(commands(run)) {
            assert!(node.write(command).await.unwrap());
        }

        let shop = nodes[0].read(Shop::clone).await.unwrap();
        assert_eq!(shop.visits.value(), u128::from(run));
        assert!(shop.cart.iter().copied().eq(1..=run));
        assert_eq!(shop.ranges.get("db-1/key"), Some("db-1"));
        for node in &nodes {
            assert_eq!(node.read(Shop::clone).await.unwrap(), shop);
        }

        for node in &nodes {
            node.stop().await;
        }
    }
}

#[tokio::test]
async fn a_write_under_a_random_id_stops_the_node_with_the_remedy() {
    let site = Site::new();
    let node = start(&site, 1).await.remove(0);
    assert!(node.write(Command::CountHere).await.is_err());

    let reason = format!("{:?}", node.stopped().await);
    assert!(reason.contains("merge it in `apply`"), "{reason}");
}
