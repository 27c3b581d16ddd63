//! Rolling upgrades of the user's program, and commands that stop every node.

#![expect(clippy::disallowed_types, reason = "users have hash sets")]

use futures::future::join_all;
use quorate::quorate_consensus::LogId;
use quorate::simulated::{Limits, Options};
use quorate::{
    ClientError, Index, Node, NodeId, Query, Reason, RequestKey, StartError, StateMachine,
    StopError, WriteError, skip_entry,
};
use serde::{Deserialize, Serialize};

use crate::lockstep::Cluster;
use crate::site::{Site, ends, start, stop_all, sum, until, until_problem, until_voter};

#[derive(Deserialize, Serialize)]
struct Add {
    number: u64,
}

#[derive(Deserialize, Serialize)]
struct AddWithNote {
    number: u64,
    #[serde(default)]
    note: Option<String>,
}

sum!(Plain, Add, |it| it.number);
sum!(Noted, AddWithNote, |it| it.number);

#[tokio::test]
async fn a_new_field_is_refused_only_while_it_is_used_and_old_nodes_run() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Plain>().await;
    first.stop().await;
    let first = site.start::<Noted>(1).await;
    let add =
        |note: Option<&str>| first.write(AddWithNote { number: 1, note: note.map(Into::into) });
    assert_eq!(add(None).await, Ok(1));
    assert_eq!(second.write(Add { number: 1 }).await, Ok(2));
    assert_refuses(add(Some("new")).await, "note");
    assert_refuses(add(Some("")).await, "note");
    assert_eq!(until_voter(&first).await.other_programs, [NodeId(2), NodeId(3)]);

    second.stop().await;
    let _second = site.start::<Noted>(2).await;
    until(&first, |status| status.other_programs == [NodeId(3)]).await;
    assert_refuses(add(Some("new")).await, "note");
    assert_eq!(third.read(|sum| sum.0).await, Ok(2));

    // Writes go on while the last old node restarts.
    third.stop().await;
    assert_eq!(add(None).await, Ok(3));
    let third = site.start::<Noted>(3).await;
    until(&first, |status| status.other_programs.is_empty()).await;
    assert_eq!(add(Some("new")).await, Ok(4));
    assert_eq!(third.read(|sum| sum.0).await, Ok(4));
}

#[test]
fn a_rollback_stops_at_a_new_field_that_only_looks_empty() {
    for (note, is_used) in [(None, false), (Some(String::new()), true)] {
        let mut new = Cluster::<Noted>::of(&[1]);
        new.write(1, &AddWithNote { number: 500, note });

        let mut old = new.restart_as::<Plain>();
        old.run();
        let has_stopped = matches!(old.ended(1), Some(Err(StopError::Unreadable { .. })));
        assert_eq!((has_stopped, old.state(1).0), (is_used, if is_used { 0 } else { 500 }));
    }
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "op")]
enum Order {
    Buy { price: u64 },
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "op")]
enum DiscountedOrder {
    Buy {
        price: u64,
        #[serde(default)]
        discount: u64,
    },
    Tip,
}

sum!(Shop, Order, |Order::Buy { price }| price);
sum!(Sale, DiscountedOrder, |order| match order {
    DiscountedOrder::Buy { price, discount } => price - discount,
    DiscountedOrder::Tip => 1,
});

#[tokio::test]
async fn a_field_that_an_old_node_would_drop_is_refused() {
    let site = Site::new();
    let [first, second, _third] = site.start_three::<Shop>().await;
    first.stop().await;
    let first = site.start::<Sale>(1).await;
    let buy = |discount| first.write(DiscountedOrder::Buy { price: 100, discount });
    assert_refuses(buy(30).await, "discount");
    assert_refuses(first.write(DiscountedOrder::Tip).await, "");
    assert_eq!(buy(0).await, Ok(100));
    assert_eq!(second.read(|sum| sum.0).await, Ok(100));
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "op")]
enum TaxedOrder {
    Buy {
        price: u64,
        #[serde(default = "usual_tax")]
        tax: u64,
    },
}

const fn usual_tax() -> u64 {
    5
}

sum!(TaxedShop, TaxedOrder, |TaxedOrder::Buy { price, tax }| price + tax);

#[derive(Deserialize, Serialize)]
struct Total {}

#[derive(Deserialize, Serialize)]
struct CappedTotal {
    #[serde(default)]
    cap: Option<u64>,
}

impl Query<Plain> for Total {
    const NAME: &str = "total";
    type Answer = u64;

    fn run(self, sum: &Plain) -> u64 {
        sum.0
    }
}

impl Query<Noted> for CappedTotal {
    const NAME: &str = "total";
    type Answer = u64;

    fn run(self, sum: &Noted) -> u64 {
        self.cap.map_or(sum.0, |cap| cap.min(sum.0))
    }
}

async fn serve_alone<S: StateMachine>(site: &Site) -> Node<S> {
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    start(config).await
}

#[tokio::test]
async fn an_old_node_takes_a_new_field_of_a_client_only_with_its_default() {
    let site = Site::new();
    let node = serve_alone::<Plain>(&site).await;
    node.serve::<Total>();
    let client = site.client::<Noted>(&[1]);
    let add =
        |note: Option<&str>| client.write(AddWithNote { number: 1, note: note.map(Into::into) });

    // The writes share a batch, and have their own outcomes.
    let results = join_all([None, Some(""), None].map(add)).await;
    assert!(results[0].is_ok() && results[2].is_ok(), "{results:?}");
    assert!(matches!(results[1], Err(ClientError::NotUpgraded { .. })), "{results:?}");

    assert_eq!(client.read(CappedTotal { cap: None }).await, Ok(2));
    for cap in [Some(0), Some(1)] {
        let capped = client.read(CappedTotal { cap }).await;
        assert!(matches!(capped, Err(ClientError::UnknownQuery { .. })), "{capped:?}");
    }
    assert_eq!(until_voter(&node).await.refused_calls, 1, "echoes are no refusals");
}

#[tokio::test]
async fn an_old_node_takes_no_zero_of_a_client_whose_default_is_another_number() {
    let site = Site::new();
    let _node = serve_alone::<Shop>(&site).await;
    let untaxed =
        site.client::<TaxedShop>(&[1]).write(TaxedOrder::Buy { price: 100, tax: 0 }).await;
    assert!(matches!(untaxed, Err(ClientError::NotUpgraded { .. })), "{untaxed:?}");

    let undiscounted = DiscountedOrder::Buy { price: 100, discount: 0 };
    assert_eq!(site.client::<Sale>(&[1]).write(undiscounted).await, Ok(100));
}

fn assert_refuses(written: Result<u64, WriteError>, field: &str) {
    let Err(WriteError::NotUpgraded { node, reason }) = written else { panic!("{written:?}") };
    assert_ne!(node, NodeId(1));
    assert!(reason.contains(field), "{reason}");
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Last {
    last: u64,
}

impl StateMachine for Last {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64) {
        self.last = number;
    }
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct LastAndTotal {
    last: u64,
    #[serde(default)]
    total: u64,
}

impl StateMachine for LastAndTotal {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64) {
        self.last = number;
        self.total += number;
    }
}

/// The first node has a snapshot of the old program, and the others apply all commands again.
#[test]
fn a_node_that_differs_after_an_upgrade_stops_and_gets_the_state_of_the_others() {
    let mut old = Cluster::<Last>::default();
    let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
    old.start_with(1, &[1, 2, 3], Options { limits, ..Options::default() });
    old.start(2, &[1, 2, 3]);
    old.start(3, &[1, 2, 3]);
    old.run();
    for _ in 0..20 {
        old.write(2, &2);
    }
    let mut cluster = old.restart_as::<LastAndTotal>();
    cluster.run();
    assert!(matches!(cluster.ended(1), Some(Err(StopError::Diverged { .. }))));
    assert!(cluster.ended(2).is_none() && cluster.ended(3).is_none());

    cluster.start(1, &[1, 2, 3]);
    cluster.run();
    assert!(cluster.relay(1).status().raft.snapshot_index.0 > 20, "the others have no log");
    assert_eq!([1, 2, 3].map(|id| cluster.state(id).total), [40; 3]);
    assert!(cluster.ended(1).is_none());
}

/// A build whose `apply` has a mistake of this size.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Off<const BY: u64>(u64);

impl<const BY: u64> StateMachine for Off<BY> {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64) {
        self.0 += number + BY;
    }
}

#[tokio::test]
async fn nodes_without_a_majority_of_equal_states_report_the_difference_and_continue() {
    let site = Site::new();
    let config = |id| {
        let mut config = site.config(id);
        config.program = Some(1);
        config.check_interval = std::time::Duration::from_millis(200);
        config
    };
    let first = start::<Off<0>>(config(1)).await;
    let _others = (start::<Off<1>>(config(2)).await, start::<Off<2>>(config(3)).await);
    assert_eq!(first.write(1).await, Ok(()));
    for peer in [2, 3] {
        until_problem(&first, peer, |it| matches!(it, Reason::OtherState { .. })).await;
    }
    assert_eq!(first.read(|sum| sum.0).await, Ok(1));
}

/// A state that copies a hash set into a list if it is told to. The order is then random.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Guests {
    set: std::collections::HashSet<u64>,
    list: Vec<u64>,
}

impl StateMachine for Guests {
    type Command = bool;
    type Answer = ();

    fn apply(&mut self, copies: bool) {
        self.set.extend(0..50);
        if copies {
            self.list.extend(&self.set);
        }
    }
}

#[test]
fn lists_in_different_orders_are_a_difference_and_hash_sets_are_none() {
    let mut cluster = Cluster::<Guests>::of(&[1, 2, 3]);
    for (copies, different_peers) in [(false, 0), (true, 2)] {
        cluster.write(1, &copies);
        // A start asks for a comparison of the states.
        cluster.restart_with(3, Options::default());
        cluster.run();

        let problems = cluster.relay(1).status().peer_problems;
        let different = problems.iter().filter(|it| matches!(it.reason, Reason::OtherState { .. }));
        assert_eq!(different.count(), different_peers, "{problems:?}");
    }
}

#[test]
fn snapshots_wait_while_programs_differ_until_the_log_is_eight_times_as_long() {
    let mut cluster = Cluster::<Last>::default();
    let limits = Limits { min_log_bytes: 1000, kept_bytes: 0, ..Limits::default() };
    for id in 1..=3 {
        cluster.program = Some(id % 2);
        cluster.start_with(id, &[1, 2, 3], Options { limits, ..Options::default() });
    }
    cluster.run();
    let mut writes = 0;
    while cluster.relay(1).status().raft.snapshot_index == Index::ZERO {
        cluster.write(1, &1);
        writes += 1;
    }
    // An entry counts as about 50 bytes.
    assert!((8 * 1000 / 100..8 * 1250 / 34).contains(&writes), "{writes}");
}

sum!(Dividing, u64, |number| 100 / number);
sum!(Corrected, u64, |number| 100_u64.checked_div(number).unwrap_or(7));

const FATAL: RequestKey = RequestKey { client: 7, number: 1 };

#[tokio::test]
async fn the_operator_skips_a_command_that_panics_everywhere() {
    let site = Site::new();
    let nodes = site.start_three::<Dividing>().await;
    let leader = until_voter(&nodes[0]).await.raft.leader.expect("there is a leader");
    assert_eq!(nodes[0].write(50).await, Ok(2));
    // The node that stops first is then a follower, and the others learn of the commit too.
    let index = write_fatal(&nodes[usize::try_from(leader.0 % 3).expect("it is small")]).await;
    stop_all(&nodes).await;

    let no_command = skip_entry(&site.config(1), Index(1));
    assert!(matches!(no_command, Err(StartError::NoCommand { .. })), "{no_command:?}");
    let noted: Vec<u64> =
        (1..=3).filter(|id| skip_entry(&site.config(*id), index).is_ok()).collect();
    let nodes = [site.start::<Dividing>(noted[0]).await, site.start(noted[1]).await];
    assert_eq!(nodes[0].write(25).await, Ok(6));
    assert_eq!(nodes[1].write_once(FATAL, 0).await, Err(WriteError::Unknown));

    // An empty node has no note, and never receives the entry.
    for node in &nodes {
        until(node, |status| status.raft.start_index >= index).await;
    }
    let third = 6 - noted[0] - noted[1];
    site.empty(third);
    assert_eq!(site.start::<Dividing>(third).await.read(|sum| sum.0).await, Ok(6));
}

#[tokio::test]
async fn a_command_that_a_member_has_applied_is_not_skipped() {
    let site = Site::new();
    let first = site.start::<Dividing>(1).await;
    let others = [site.start::<Corrected>(2).await, site.start(3).await];
    until_voter(&first).await;
    let index = write_fatal(&first).await;
    // The node may have stopped before its own disk had the entry.
    while skip_entry(&site.config(1), index).is_err() {
        _ = ends(site.start::<Dividing>(1).await.stopped()).await;
    }
    let stopped = ends(site.start::<Dividing>(1).await.stopped()).await;
    assert!(matches!(stopped, Err(StopError::NotSkipped { index: at, .. }) if at == index));
    assert_eq!(site.start::<Corrected>(1).await.read(|sum| sum.0).await, Ok(7));
    assert_eq!(others[0].read(|sum| sum.0).await, Ok(7));
}

#[tokio::test]
async fn a_command_that_the_node_has_applied_gets_no_note() {
    let site = Site::new();
    let config = site.config_among(1, &[1]);
    let node = start::<Dividing>(config.clone()).await;
    assert_eq!(node.write(50).await, Ok(2));
    let fatal = write_fatal(&node).await;
    let noted = |index| skip_entry(&config, Index(index));
    assert!((1..fatal.0).any(|index| matches!(noted(index), Err(StartError::Applied { .. }))));
    assert!((1..fatal.0).all(|index| noted(index).is_err()));
    noted(fatal.0).expect("the node has not applied it");
    std::fs::write(config.data.join("main/APPLIED"), "no index").expect("there is room");
    assert!(matches!(noted(fatal.0), Err(StartError::Folder { .. })));
    assert_eq!(start::<Dividing>(config).await.write(25).await, Ok(6));
}

#[test]
fn a_note_of_one_node_skips_nothing() {
    let mut old = Cluster::<Dividing>::of(&[1, 2, 3]);
    old.write(1, &0);
    let Some(Err(StopError::Panicked { index, .. })) = old.ended(1) else { panic!("it divides") };
    let term = old.relay(1).status().raft.term;
    let mut cluster = old.restart_as::<Dividing>();
    let mut options = Options::default();
    options.notes.skips.push(LogId { term, index });
    cluster.restart_with(1, options);
    cluster.run();
    let status = cluster.relay(1).status();
    assert_eq!(status.applied, index.previous());
    let reasons: Vec<Reason> = status.peer_problems.into_iter().map(|it| it.reason).collect();
    assert_eq!(reasons, vec![Reason::DoesNotSkip { index }; 2]);
}

/// Writes the command for which `Dividing` panics, and returns its index.
async fn write_fatal(node: &Node<Dividing>) -> Index {
    assert_eq!(node.write_once(FATAL, 0).await, Err(WriteError::Unknown));
    match ends(node.stopped()).await {
        Err(StopError::Panicked { index, .. }) => index,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_member_that_joins_takes_part_in_trials() {
    let site = Site::new();
    let first = site.start::<Sale>(1).await;
    let _second = site.start::<Sale>(2).await;
    for _ in 0..3 {
        let third = site.start::<Shop>(3).await;
        assert_eq!(third.read(|sum| sum.0).await, Ok(0));
        let discounted = DiscountedOrder::Buy { price: 100, discount: 30 };
        assert_refuses(first.write(discounted).await, "discount");

        until_voter(&third).await;
        third.stop().await;
        site.empty(3);
    }
}
