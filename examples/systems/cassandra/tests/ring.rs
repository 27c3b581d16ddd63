//! Nodes that join, leave and die.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures::future::join_all;
use mini_cassandra::client::{Connection, Query};
use quorate_harness::{Ports, Process};
use tokio::time::sleep;

use crate::kit::{
    ALL, COUNT, Cassandra, ONE, PROGRAM, QUORUM, assert_like, bounded, eventually, insert,
};

#[tokio::test]
async fn three_nodes_grow_to_five_and_shrink_to_three_under_load_and_kills() {
    let mut cassandra = Cassandra::with_timeout(3, "3000", &["--sweep-interval-ms", "500"]).await;
    cassandra.rows(1, ONE, "DROP TABLE ks.t").await;
    let columns = crate::kit::COLUMNS;
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.t {columns} WITH gc_grace_seconds = 5")).await;
    cassandra.fill(1, ALL, "ks.t", (1000..1300).collect()).await;
    cassandra.plan(4, 1, &[]);
    cassandra.plan(5, 2, &[]);
    let addresses = (1..=5).map(|id| cassandra.cluster.address(id)).collect();
    let load = Load { addresses, steps: Cell::new(0), has_ended: Cell::new(false) };

    let changes = async {
        for (id, victim) in [(4, 4), (5, 1)] {
            load.wait_for_progress().await;
            cassandra.restart(id);
            // The kill comes as soon as rows arrive at the new node.
            eventually(async || cassandra.metric(id, "partitions").await > 0).await;
            cassandra.restart(victim);
            cassandra.wait_for_side(&Vec::from_iter(1..=id)).await;
        }
        for (id, victim) in [(1, 1), (2, 5)] {
            load.wait_for_progress().await;
            cassandra.set_fault(3, "SLOW", CRAWL).await;
            let leaving = cassandra.tool(4, &format!("decommission {id}"));
            let (left, ()) = tokio::join!(leaving, interrupt_move(&mut cassandra, victim));
            assert_like(left.unwrap(), "has left the cluster");
            cassandra.wait_for_exit(id).await;
            cassandra.wait_for_side(&Vec::from_iter(id + 1..=5)).await;
        }
        load.wait_for_progress().await;
        load.has_ended.set(true);
    };
    let ((), rows) = tokio::join!(changes, join_all((0..4).map(|it| load.run_client(it))));

    let untouched = (1000..1300).map(|key| format!("{key} x"));
    let expected: BTreeSet<String> = rows.into_iter().flatten().chain(untouched).collect();
    cassandra.run_only(&[4, 5]).await;
    let found = cassandra.rows(5, QUORUM, "SELECT k, v FROM ks.t").await;
    assert_eq!(BTreeSet::from_iter(found), expected);
    cassandra.create_at(4, "later", 3).await;
}

#[tokio::test]
async fn a_new_node_receives_its_share_where_drivers_expect_it() {
    let mut cassandra = Cassandra::start(4, &[]).await;
    cassandra.set_factor(1, 3).await;
    cassandra.fill(1, ALL, "ks.t", (0..600).collect()).await;
    let mut listener = cassandra.connect(2).await;
    listener.call(REGISTER, b"\0\x01\0\x0fTOPOLOGY_CHANGE").await.unwrap();

    cassandra.join(5, 1, &[]).unwrap();
    cassandra.wait_for_side(&[1, 2, 3, 4, 5]).await;
    expect_event(&mut listener, "NEW_NODE", cassandra.cluster.address(5).port()).await;
    let shares = expect_placement(&cassandra, &[1, 2, 3, 4, 5], 3).await;
    assert!(shares.values().all(|keys| (320..400).contains(keys)), "{shares:?}");
    let received = cassandra.metric(5, "exchanged_total").await;
    assert!(received * 10 <= shares[&5] * 15, "{received} keys for {shares:?}");
    assert_like(cassandra.tool(5, "status").await.unwrap(), "UN  1 .. UN  5");

    cassandra.set_factor(5, 1).await;
    cassandra.tool(1, "decommission 1").await.unwrap();
    expect_event(&mut listener, "REMOVED_NODE", cassandra.cluster.address(1).port()).await;
    expect_placement(&cassandra, &[2, 3, 4, 5], 1).await;
    cassandra.set_factor(2, 2).await;
    expect_placement(&cassandra, &[2, 3, 4, 5], 2).await;
}

#[tokio::test]
async fn a_dead_node_is_replaced_or_removed_and_cannot_return() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.fill(1, ALL, "ks.t", (0..50).collect()).await;
    let tokens = cassandra.rows(3, ONE, TOKENS).await;
    assert_like(cassandra.tool(1, "removenode 3").await.unwrap_err(), "n3 is up .. decommission");
    assert_like(cassandra.join(4, 1, &["--replace", "3"]).unwrap_err(), "n3 is up");

    cassandra.cluster.kill(3);
    cassandra.wait_for_side(&[1, 2]).await;
    cassandra.rows(1, QUORUM, "DELETE FROM ks.t WHERE k = 0").await;
    assert_like(cassandra.tool(1, "status").await.unwrap(), "DN  3");
    assert_like(cassandra.tool(1, "decommission 2").await.unwrap_err(), "n3 must be up");
    cassandra.restart(4);
    cassandra.wait_for_side(&[1, 2, 4]).await;
    assert_eq!(cassandra.rows(4, ONE, TOKENS).await, tokens);
    assert_eq!(cassandra.rows(4, ONE, COUNT).await, ["49"]);

    cassandra.restart(3);
    cassandra.wait_for_exit(3).await;
    cassandra.wait_for_report(3, "this node was removed").await;
    cassandra.wipe(3);
    assert_like(cassandra.join(3, 1, &[]).unwrap_err(), "n3 was removed .. new --id");

    cassandra.create("single", 1).await;
    cassandra.cluster.kill(1);
    cassandra.wait_for_side(&[2, 4]).await;
    assert_like(cassandra.tool(2, "removenode 1").await.unwrap_err(), "--accept-data-loss");
    cassandra.tool(2, "removenode 1 --accept-data-loss").await.unwrap();
    assert_like(cassandra.tool(2, "status").await.unwrap(), "ks has fewer replicas");
    assert_eq!(cassandra.rows(2, QUORUM, COUNT).await, ["49"]);

    cassandra.set_factor(2, 2).await;
    for id in [2, 4] {
        assert_eq!(cassandra.rows(id, ONE, COUNT).await, ["49"]);
    }
}

#[tokio::test]
async fn a_replacement_that_dies_is_replaced_in_turn() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    for key in 0..2 {
        cassandra.rows(1, ALL, &insert(key, 0, &"x".repeat(600_000))).await;
    }
    let tokens = cassandra.rows(3, ONE, TOKENS).await;
    cassandra.run_only(&[1, 2]).await;

    cassandra.set_fault(1, "SLOW", CRAWL).await;
    cassandra.join(4, 1, &["--replace", "3"]).unwrap();
    cassandra.wait_for_metric(1, "moving", 1).await;
    cassandra.cluster.kill(4);
    cassandra.set_fault(1, "SLOW", "").await;
    cassandra.wait_for_side(&[1, 2]).await;

    assert_like(cassandra.join(5, 1, &["--replace", "3"]).unwrap_err(), "pass --replace 4");
    cassandra.join(5, 1, &["--replace", "4", "--max-store-mib", "1"]).unwrap();
    cassandra.wait_for_side(&[1, 2, 5]).await;
    assert_eq!(cassandra.rows(5, ONE, TOKENS).await, tokens);
    assert_eq!(cassandra.rows(5, ONE, COUNT).await, ["2"]);
    assert_like(cassandra.get(5, "/readyz").await, "the rows exceed --max-store-mib");
}

#[tokio::test]
async fn a_death_cancels_a_decommission_that_would_leave_too_few_nodes() {
    let mut cassandra = Cassandra::start(4, &[]).await;
    cassandra.set_factor(1, 3).await;
    cassandra.set_fault(3, "SLOW", CRAWL).await;
    let leaving = cassandra.tool(1, "decommission 4");
    cassandra.wait_for_metric(1, "moving", 1).await;
    cassandra.cluster.kill(3);
    cassandra.wait_for_side(&[1, 2, 4]).await;

    cassandra.tool(1, "removenode 3").await.unwrap();
    assert_like(leaving.await.unwrap_err(), "canceled");
    assert_like(cassandra.tool(1, "status").await.unwrap(), "UN  1 .. UN  2 .. UN  4");
}

#[tokio::test]
async fn the_death_of_a_replacement_cancels_such_a_decommission_too() {
    let mut cassandra = Cassandra::start(4, &[]).await;
    cassandra.set_factor(1, 3).await;
    for key in 0..4 {
        cassandra.rows(1, ALL, &insert(key, 0, &"x".repeat(600_000))).await;
    }
    cassandra.set_fault(3, "SLOW", CRAWL).await;
    let leaving = cassandra.tool(1, "decommission 4");
    cassandra.wait_for_metric(1, "moving", 1).await;
    cassandra.set_fault(1, "SLOW", CRAWL).await;
    cassandra.cluster.kill(3);
    cassandra.wait_for_side(&[1, 2, 4]).await;

    cassandra.join(5, 2, &["--replace", "3"]).unwrap();
    eventually(async || cassandra.tool(2, "status").await.unwrap().contains("J  5")).await;
    cassandra.cluster.kill(5);
    cassandra.set_fault(1, "SLOW", "").await;
    cassandra.wait_for_side(&[1, 2, 4]).await;

    cassandra.tool(1, "removenode 5").await.unwrap();
    assert_like(leaving.await.unwrap_err(), "canceled");
    assert_like(cassandra.tool(1, "status").await.unwrap(), "UN  1 .. UN  2 .. UN  4");
}

#[tokio::test]
async fn a_stuck_join_says_what_it_waits_for_and_can_be_canceled() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    cassandra.fill(1, ONE, "ks.t", (0..50).collect()).await;
    cassandra.set_fault(1, "SLOW", CRAWL).await;
    cassandra.join(2, 1, &[]).unwrap();
    cassandra.wait_for_metric(1, "moving", 1).await;
    cassandra.cluster.kill(2);
    cassandra.set_fault(1, "SLOW", "").await;
    cassandra.wait_for_side(&[1]).await;
    assert_like(cassandra.tool(1, "status").await.unwrap(), "DJ  2 .. waits for n2 .. `cancel`");
    assert_eq!(cassandra.rows(1, ONE, "SELECT peer FROM system.peers").await, [""; 0]);
    cassandra.create("meanwhile", 1).await;

    cassandra.join(3, 1, &[]).unwrap();
    cassandra.wait_for_report(3, "another move is under way").await;
    cassandra.tool(1, "cancel").await.unwrap();
    cassandra.wait_for_side(&[1, 3]).await;
    cassandra.tool(1, "decommission 1").await.unwrap();
    cassandra.wait_for_exit(1).await;
    assert_eq!(cassandra.rows(3, ONE, COUNT).await, ["50"]);
    cassandra.create_at(3, "later", 1).await;
}

#[tokio::test]
async fn an_emptied_founder_copies_from_the_nodes_that_joined_later() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    cassandra.fill(1, ONE, "ks.t", (0..50).collect()).await;
    for id in [2, 3] {
        cassandra.join(id, 1, &[]).unwrap();
    }
    cassandra.wait_until_whole().await;
    cassandra.set_factor(1, 3).await;

    // Without a seed, the founder neither joins nor founds a second cluster.
    cassandra.wipe(1);
    cassandra.restart(1);
    cassandra.wait_for_report(1, "which --peers lacks").await;
    assert_like(cassandra.get(1, "/readyz").await, "503 .. pass --seed");

    let seed = format!("--seed={}", cassandra.cluster.address(2));
    for id in [1, 3] {
        cassandra.wipe(id);
        cassandra.try_start(id, &[&seed]).unwrap();
        cassandra.wait_until_whole().await;
        assert_eq!(cassandra.rows(id, ONE, COUNT).await, ["50"]);
        cassandra.create_at(id, &format!("after{id}"), 1).await;
    }

    // Alone, the founder cannot know of its cluster. It ends once it hears of it.
    cassandra.wipe(1);
    cassandra.run_only(&[1]).await;
    for id in [2, 3] {
        cassandra.restart(id);
    }
    cassandra.wait_for_report(1, "Move the wrong directory away").await;
    cassandra.wait_for_rows(2, QUORUM, COUNT, &["50"]).await;
    eventually(async || cassandra.cluster.exit_code(1) == Some(1)).await;
}

#[tokio::test]
async fn a_member_is_found_at_its_new_address() {
    let mut cassandra = Cassandra::start(1, &[]).await;
    cassandra.join(2, 1, &[]).unwrap();
    cassandra.wait_until_whole().await;
    cassandra.set_factor(1, 2).await;

    let ports = Ports::reserve(2).unwrap();
    cassandra.cluster.kill(2);
    cassandra.cluster.add(2, ports);
    cassandra.restart(2);
    cassandra.wait_until_whole().await;
    cassandra.rows(1, ALL, &insert(1, 1, "a")).await;
    let address = cassandra.cluster.peer_address(2).to_string();
    eventually(async || cassandra.tool(1, "status").await.unwrap().contains(&address)).await;
}

#[tokio::test]
async fn two_members_that_move_together_find_each_other() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    for id in [4, 5] {
        cassandra.join(id, 1, &[]).unwrap();
        cassandra.wait_until_whole().await;
    }

    for id in [4, 5] {
        let ports = Ports::reserve(2).unwrap();
        cassandra.cluster.kill(id);
        cassandra.cluster.add(id, ports);
    }
    cassandra.restart(4);
    cassandra.restart(5);
    cassandra.wait_until_whole().await;
    cassandra.rows(4, ALL, "TRUNCATE ks.t").await;
}

#[test]
fn a_founder_needs_an_address_that_its_peers_can_dial() {
    let data = tempfile::tempdir().unwrap();
    let ports = Ports::reserve(2).unwrap();
    let [own, other] = [0, 1].map(|index| ports.addresses()[index].port());
    let arguments = format!(
        "--child --trust-network --id 1 --peers 1=0.0.0.0:{own},2=127.0.0.1:{other} \
         --listen 127.0.0.1:0 --data"
    );

    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(arguments.split(' ')).arg(data.path());
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log.reopen().unwrap());
    Process::spawn(&mut command).unwrap().wait_within(90).unwrap();
    assert_like(std::fs::read_to_string(log).unwrap(), "cannot dial 0.0.0.0");
}

#[tokio::test]
async fn a_replacement_may_take_the_addresses_of_its_dead_node() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.fill(1, ALL, "ks.t", (0..50).collect()).await;
    cassandra.cluster.kill(3);
    cassandra.wait_for_side(&[1, 2]).await;

    let data = tempfile::tempdir().unwrap();
    let cluster = &cassandra.cluster;
    let arguments = format!(
        "--child --id 4 --peers 4={} --listen {} --seed {} --replace 3 --data",
        cluster.peer_address(3),
        cluster.address(3),
        cluster.address(1)
    );
    let mut command = Command::new(PROGRAM);
    command.args(arguments.split(' ')).arg(data.path());
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let _replacement = Process::spawn(&mut command).unwrap();

    eventually(async || cassandra.tool(1, "status").await.unwrap().contains("UN  4")).await;
    cassandra.wait_for_rows(3, ALL, COUNT, &["50"]).await;
}

#[tokio::test]
async fn a_mistaken_change_of_the_ring_is_refused_with_its_remedy() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    for (command, words) in [
        ("decommission 2", "ks has 2 replicas .. ALTER KEYSPACE"),
        ("decommission 9", "n9 is no member"),
        ("removenode 9", "n9 is no member"),
        ("cancel", "no node is joining"),
    ] {
        assert_like(cassandra.tool(1, command).await.unwrap_err(), words);
    }
    assert_like(cassandra.error(1, ONE, &crate::kit::alter(3)).await, "0x2200 .. add nodes first");

    let error = cassandra.join(3, 1, &["--cluster-name", "other"]).unwrap_err();
    assert_like(error, "the seed belongs to the cluster .. --cluster-name");
    assert_like(cassandra.tool(3, "status").await.unwrap_err(), "no answer .. --listen address");
    assert_like(cassandra.join(4, 3, &[]).unwrap_err(), "error: --seed: no answer");

    cassandra.wipe(2);
    cassandra.cluster.add(2, Ports::reserve(2).unwrap());
    assert_like(cassandra.join(2, 1, &[]).unwrap_err(), "n2 is the node at .. new --id");
}

/// Clients that each own some keys, and know the only correct result of each read.
struct Load {
    addresses: Vec<std::net::SocketAddr>,
    steps: Cell<u32>,
    has_ended: Cell<bool>,
}

impl Load {
    /// Returns the final rows of this client.
    async fn run_client(&self, client: u32) -> Vec<String> {
        let mut rows = BTreeMap::new();
        for step in (1..).take_while(|_| !self.has_ended.get()) {
            let key = client * 100 + step % 19;
            let found = self.insist(step, &format!("SELECT k, v FROM ks.t WHERE k = {key}")).await;
            assert_eq!(found, Vec::from_iter(rows.remove(&key)), "key {key} in step {step}");

            // With a timestamp, a late attempt of this write cannot undo the next one.
            let write = if step % 3 == 0 {
                format!("DELETE FROM ks.t USING TIMESTAMP {step} WHERE k = {key}")
            } else {
                rows.insert(key, format!("{key} {step}"));
                format!("{} USING TIMESTAMP {step}", insert(key, 0, &step.to_string()))
            };
            self.insist(step + 1, &write).await;
            self.steps.update(|steps| steps + 1);
            sleep(Duration::from_millis(20)).await;
        }
        rows.into_values().collect()
    }

    /// Tries the nodes in turn.
    async fn insist(&self, first: u32, text: &str) -> Vec<String> {
        let query = Query::new(QUORUM, text);
        let mut addresses = self.addresses.iter().cycle().skip(first as usize % 5);
        let mut page = None;
        eventually(async || {
            // A node that is starting would keep the client waiting.
            let opening = Connection::open(*addresses.next().unwrap());
            let opening = tokio::time::timeout(Duration::from_millis(200), opening);
            let Ok(Ok(mut connection)) = opening.await else { return false };
            page = connection.run(&query).await.ok();
            page.is_some()
        })
        .await;
        page.unwrap().rows
    }

    async fn wait_for_progress(&self) {
        let goal = self.steps.get() + 80;
        eventually(async || self.steps.get() >= goal).await;
    }
}

/// Kills and restarts `victim` during a move, which the slow link of n3 keeps from finishing.
async fn interrupt_move(cassandra: &mut Cassandra, victim: u64) {
    cassandra.wait_for_metric(victim, "moving", 1).await;
    cassandra.cluster.kill(victim);
    cassandra.set_fault(3, "SLOW", "").await;
    cassandra.restart(victim);
}

async fn expect_event(listener: &mut Connection, kind: &str, port: u16) {
    let event = bounded(listener.receive()).await.unwrap();
    assert_like(event.escape_ascii(), &format!("TOPOLOGY_CHANGE .. {kind}"));
    assert!(event.ends_with(&port.to_be_bytes()), "{event:?}");
}

/// Computes the replicas as a driver does, and waits until each node stores exactly that many keys.
async fn expect_placement(cassandra: &Cassandra, ids: &[u64], factor: usize) -> BTreeMap<u64, u64> {
    let mut ring = BTreeMap::new();
    let mut lists = Vec::new();
    for &id in ids {
        let list = cassandra.rows(id, ONE, TOKENS).await.remove(0);
        ring.extend(parse_tokens(&list).into_iter().map(|token| (token, id)));
        lists.push(list);
    }
    assert_eq!(ring.len(), 16 * ids.len());
    let of_peers = cassandra.rows(ids[0], ONE, "SELECT tokens FROM system.peers").await;
    assert!(!of_peers.is_empty() && of_peers.iter().all(|list| lists[1..].contains(list)));

    let tokens = cassandra.rows(ids[0], ALL, "SELECT token(k) FROM ks.t").await;
    assert_eq!(tokens.len(), 600);
    let mut shares = BTreeMap::new();
    for token in tokens {
        let mut replicas = BTreeSet::new();
        for (_, id) in ring.range(token.parse::<i64>().unwrap()..).chain(&ring) {
            if replicas.len() < factor && replicas.insert(id) {
                *shares.entry(*id).or_default() += 1;
            }
        }
    }
    for (id, keys) in &shares {
        cassandra.wait_for_metric(*id, "partitions", *keys).await;
    }
    shares
}

fn parse_tokens(hexadecimal: &str) -> Vec<i64> {
    let byte = |at| u8::from_str_radix(&hexadecimal[at..at + 2], 16).unwrap();
    let mut set: Bytes = (2..hexadecimal.len()).step_by(2).map(byte).collect();
    let tokens = (0..set.get_u32()).map(|_| {
        let length = set.get_u32() as usize;
        str::from_utf8(&set.split_to(length)).unwrap().parse().unwrap()
    });
    tokens.collect()
}

const TOKENS: &str = "SELECT tokens FROM system.local";
const REGISTER: u8 = 0x0B;

/// Bytes per second, at which no move finishes.
const CRAWL: &str = "1";
