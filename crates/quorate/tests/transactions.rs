//! Participants. The stories about directories and connections run in real time.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use quorate::Host;
use quorate::host::StartError;
use quorate::transactions::{Participant, Resource, TransactError};
use quorate_core::{Instant, Output, Protocol as _, Wire as _};
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};
use quorate_transactions::ledger::{Ledger, Record};
use quorate_transactions::two_phase::{Config, Event};
use quorate_transactions::{Bytes, Certainty as _, Decision, NodeId};
use serde::{Deserialize, Serialize};

use crate::hosts::simulate;

/// The default is `FIRST`.
#[derive(Deserialize, Serialize)]
struct Account<const FIRST: i64 = 100>(i64);

impl<const FIRST: i64> Default for Account<FIRST> {
    fn default() -> Self {
        Self(FIRST)
    }
}

impl<const FIRST: i64> Resource for Account<FIRST> {
    type Work = i64;

    fn prepare(&self, change: &i64, promised: &[i64]) -> bool {
        assert_ne!(*change, 13, "a bug of the user");
        self.0 + change + promised.iter().filter(|it| **it < 0).sum::<i64>() >= 0
    }

    fn commit(&mut self, change: i64) {
        self.0 += change;
    }
}

#[derive(Default, Deserialize, Serialize)]
struct Texts(BTreeMap<String, u64>);

impl Resource for Texts {
    type Work = String;

    fn prepare(&self, _: &String, _: &[String]) -> bool {
        true
    }

    fn commit(&mut self, text: String) {
        *self.0.entry(text).or_default() += 1;
    }
}

async fn start<R: Resource>(site: &Site, id: u64) -> Participant<R> {
    Participant::start_with(node_config(site, id, &[1, 2, 3]), patient).await.unwrap()
}

async fn open<R: Resource>(host: &Host) -> Participant<R> {
    Participant::on_with(host, "bank", patient).await.unwrap()
}

fn patient(config: &mut Config) {
    config.vote_timeout = Duration::from_secs(600);
    config.max_pause = Duration::from_millis(200);
    config.checkpoint_after = 20;
}

fn impatient(config: &mut Config) {
    config.vote_timeout = Duration::from_millis(50);
}

async fn balance(node: &Participant<Account>) -> i64 {
    node.read(|account| account.0).await.unwrap()
}

#[tokio::test]
async fn concurrent_transfers_overdraw_nothing_and_survive_a_restart() {
    let site = Site::new();
    let nodes = join_all([1, 2, 3].map(|id| start::<Account>(&site, id))).await;
    let transfers = nodes.iter().cycle().map(|it| it.transact([(NodeId(1), -2), (NodeId(2), 2)]));
    let outcomes = ends(join_all(transfers.take(90))).await;
    let refusals: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    assert!(refusals.iter().all(|it| *it == TransactError::VotedNo { node: NodeId(1) }));
    let moved = 2 * (90 - i64::try_from(refusals.len()).unwrap());
    assert!((2..=100).contains(&moved), "{moved}");
    let expected = [100 - moved, 100 + moved, 100];
    assert_eq!(join_all(nodes.iter().map(balance)).await, expected);
    drop(nodes);

    // The next version of the program has another default.
    for (id, expected) in (1..).zip(expected) {
        assert_eq!(start::<Account<7>>(&site, id).await.read(|it| it.0).await, Ok(expected));
    }
}

/// The next version of `Account`, whose `commit` has another effect.
#[derive(Default, Deserialize, Serialize)]
struct WithFee(i64);

impl Resource for WithFee {
    type Work = i64;
    const VERSION: u64 = 1;

    fn prepare(&self, _: &i64, _: &[i64]) -> bool {
        true
    }

    fn commit(&mut self, change: i64) {
        self.0 += change - 1;
    }
}

#[tokio::test]
async fn after_a_stop_a_new_program_repeats_no_commit() {
    let site = Site::new();
    for _ in 0..3 {
        let node = start_alone::<Account>(&site).await;
        ends(node.transact([(NodeId(1), -10)])).await.unwrap();
        node.stop().await;

        let node = start_alone::<WithFee>(&site).await;
        assert_eq!(node.read(|it| it.0).await, Ok(90));
        node.stop().await;
        site.empty(1);
    }
}

#[tokio::test]
async fn after_a_crash_only_the_same_version_repeats_commits() {
    let site = Site::new();
    start_alone::<Account>(&site).await.stop().await;
    let node = start_alone::<WithFee>(&site).await;
    ends(node.transact([(NodeId(1), -10)])).await.unwrap();

    // A stop writes a checkpoint, so a copy of the running node stands for a crash.
    let crashed = Site::new();
    quorate_harness::copy_directory(&site.directory(1), &crashed.directory(1)).unwrap();
    let site = crashed;
    let error = Participant::<Account>::start(node_config(&site, 1, &[1])).await.unwrap_err();
    assert!(error.to_string().contains("commits of version 1"), "{error}");
    start_alone::<WithFee>(&site).await.stop().await;
    assert_eq!(balance(&start(&site, 1).await).await, 89);
}

#[test]
fn a_transaction_is_visible_everywhere_when_it_returns() {
    simulate(async |_, hosts: [_; 2]| {
        let nodes = join_all(hosts.iter().map(open::<Account>)).await;
        for moved in 1..=30 {
            nodes[0].transact([(NodeId(1), -1), (NodeId(2), 1)]).await.unwrap();
            assert_eq!(join_all(nodes.iter().map(balance)).await, [100 - moved, 100 + moved]);
        }
    });
}

#[tokio::test]
async fn an_operator_ends_the_transaction_of_a_lost_coordinator() {
    let site = founded_site().await;
    let coordinator = start::<Account>(&site, 1).await;
    let payer = start::<Account>(&site, 2).await;
    let stop_in_doubt = async {
        until(async || payer.in_doubt().await.unwrap().len() == 1).await;
        coordinator.stop().await;
    };
    let transfer = coordinator.transact([(NodeId(2), -80), (NodeId(3), 80)]);
    assert!(!tokio::join!(transfer, stop_in_doubt).0.unwrap_err().is_definite());
    payer.stop().await;
    let upgraded = Participant::<WithFee>::start(node_config(&site, 2, &[1, 2, 3])).await;
    assert!(format!("{upgraded:?}").contains("has promised work"), "{upgraded:?}");
    let payer = start::<Account>(&site, 2).await;
    let withdraw = || ends(payer.transact([(NodeId(2), -30)]));
    assert_eq!(withdraw().await, Err(TransactError::VotedNo { node: NodeId(2) }));

    site.empty(1);
    let emptied = start::<Account>(&site, 1).await;
    until(async || emptied.read(|it| it.0).await.is_err()).await;
    let refusal = async || emptied.transact([]).await.unwrap_err().to_string();
    until(async || refusal().await.contains("n2 knows this node with another directory")).await;
    emptied.stop().await;
    let config = node_config(&site, 1, &[1, 2, 3]);
    Host::builder(config.clone()).recover(None, &[]).unwrap();
    let _coordinator = Participant::<Account>::start(config).await.unwrap();
    until(async || !payer.status().warnings.is_empty()).await;
    let [Event::Orphaned { id, .. }] = payer.incidents().await.unwrap()[..] else {
        panic!("no orphan")
    };
    assert_eq!(payer.in_doubt().await, Ok([(id, -80)].into()));
    assert_eq!(id.to_string().parse(), Ok(id));
    payer.forget(id).await.expect_err("it is still in doubt");
    payer.resolve(id, Decision::Abort).await.unwrap();
    payer.forget(id).await.unwrap();
    until(async || payer.in_doubt().await.unwrap().is_empty()).await;
    assert_eq!(withdraw().await, Ok(()));
    assert_eq!(balance(&payer).await, 70);
    assert!(payer.status().warnings.is_empty());
}

#[tokio::test]
async fn a_rejection_outlasts_its_peer_and_ends_with_the_repair() {
    let site = founded_site().await;
    let [node, peer] = [start::<Account>(&site, 1).await, start(&site, 2).await];
    ends(node.transact([(NodeId(1), -1), (NodeId(2), 1)])).await.unwrap();
    node.stop().await;
    let mut wrong = node_config(&site, 1, &[1, 2]);
    wrong.data.set_extension("unmounted");
    let rejected = async || {
        let node = Participant::<Account>::start(wrong.clone()).await.unwrap();
        until(async || node.read(|_| ()).await.is_err()).await;
        node
    };
    rejected().await.stop().await;
    let node = start::<Account>(&site, 1).await;
    until(async || balance(&node).await == 99 && !node.status().connected.is_empty()).await;
    node.stop().await;

    let node = rejected().await;
    peer.stop().await;
    until(async || node.status().to_string().contains("n2: cannot connect")).await;
    node.read(|_| ()).await.expect_err("the directory is still wrong");

    node.stop().await;
    let node = Participant::<Account>::start(wrong.clone()).await.unwrap();
    node.transact([(NodeId(1), -1)]).await.expect_err("the rejection is stored");
}

#[test]
fn wrong_work_changes_nothing_and_stops_no_node() {
    simulate(async |world, [first, second, _third]| {
        let node = open::<Account>(&first).await;
        let other = open::<Texts>(&second).await;
        for work in [vec![], vec![(NodeId(9), 1)], vec![(NodeId(1), 1); 9]] {
            assert!(node.transact(work).await.unwrap_err().is_permanent());
        }
        for (id, change) in [(NodeId(1), 13), (NodeId(2), 1)] {
            let outcome = node.transact([(id, change)]).await;
            assert_eq!(outcome, Err(TransactError::VotedNo { node: id }));
        }
        assert!(other.status().to_string().contains("work of n1 was unreadable"));
        assert_eq!(balance(&node).await, 100);

        let first = world.restart(first).await;
        let refused = Participant::<Texts>::on(&first, "bank").await;
        assert!(matches!(refused, Err(StartError::Core(_))), "{refused:?}");
        let node = Participant::<Account>::on_with(&first, "bank", impatient).await.unwrap();
        let outcome = node.transact([(NodeId(3), 1)]).await;
        assert_eq!(outcome, Err(TransactError::VoteMissing { node: NodeId(3) }));
    });
}

#[test]
fn a_promise_without_a_decision_is_a_warning_until_its_end() {
    simulate(async |world, hosts: [_; 3]| {
        let coordinator = open::<Account>(&hosts[0]).await;
        let payer = Participant::<Account>::on_with(&hosts[1], "bank", impatient).await.unwrap();
        let start_payee_late = async {
            let warning = "transactions that wait for their coordinator: 1, see `in_doubt`";
            world.until(async || payer.status().warnings == [warning]).await;
            open::<Account>(&hosts[2]).await
        };
        let transfer = coordinator.transact([(NodeId(2), -80), (NodeId(3), 80)]);
        assert_eq!(tokio::join!(transfer, start_payee_late).0, Ok(()));
        world.until(async || payer.status().warnings.is_empty()).await;
    });
}

#[test]
fn an_abort_names_a_participant_whose_vote_is_missing() {
    let now = Instant::default();
    let [mut coordinator, mut voter] =
        [1, 2].map(|id| Ledger::<Account>::new(Config::new(NodeId(id)), Vec::new(), now).unwrap());
    let work = [1, 2, 3].map(|id| (NodeId(id), Bytes::from_static(&[1])));
    coordinator.begin(now, work.into()).unwrap();
    let pass = |from: &mut Ledger<Account>, sender, to: &mut Ledger<Account>| {
        let mut outcomes = Vec::new();
        while let Some(output) = from.poll_output() {
            match output {
                Output::Persist { write, .. } => from.handle_persisted(now, write),
                Output::Send { to: NodeId(1 | 2), message } => {
                    to.handle_message(now, NodeId(sender), message);
                }
                Output::Deliver(ended) => outcomes.push(ended.outcome),
                _ => {}
            }
        }
        outcomes
    };
    assert_eq!(pass(&mut coordinator, 1, &mut voter), []);
    assert_eq!(pass(&mut voter, 2, &mut coordinator), []);
    coordinator.handle_timeout(now + Config::new(NodeId(1)).vote_timeout);
    let missing = TransactError::VoteMissing { node: NodeId(3) };
    assert_eq!(pass(&mut coordinator, 1, &mut voter), [Err(missing)]);
}

#[tokio::test]
async fn a_coordinator_that_has_lost_records_presumes_no_abort() {
    let site = founded_site().await;
    let coordinator = start::<Account>(&site, 1).await;
    let payer = start::<Account>(&site, 2).await;
    tokio::select! {
        _ = coordinator.transact([(NodeId(2), -80), (NodeId(3), 80)]) => panic!("n3 is down"),
        () = until(async || payer.in_doubt().await.unwrap().len() == 1) => coordinator.stop().await,
    }
    let config = node_config(&site, 1, &[1, 2, 3]);
    // The log leaves this file when it cuts a corrupt tail.
    std::fs::write(config.data.join("main/DOUBT"), "").unwrap();
    Host::builder(config.clone()).recover(None, &[]).unwrap();
    let _coordinator = Participant::<Account>::start(config).await.unwrap();
    until(async || !payer.incidents().await.unwrap().is_empty()).await;
    assert_eq!(payer.in_doubt().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_later_snapshot_makes_up_for_a_corrupt_record() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    let node = Participant::<Texts>::start(config.clone()).await.unwrap();
    for text in ["first", "second"] {
        node.transact([(NodeId(1), text.to_owned())]).await.unwrap();
    }
    node.stop().await;
    let path = config.data.join("main/00000000000000000001.wal");
    let mut log = std::fs::read(&path).unwrap();
    let at = log.windows(5).position(|bytes| bytes == b"first").unwrap();
    log[at] ^= 1;
    std::fs::write(path, log).unwrap();

    let refused = Participant::<Texts>::start(config.clone()).await;
    assert!(matches!(refused, Err(StartError::Damaged { .. })), "{refused:?}");
    for consents in [true, false] {
        if consents {
            Host::builder(config.clone()).recover(None, &[]).unwrap();
        }
        let node = Participant::<Texts>::start(config.clone()).await.unwrap();
        node.transact([(NodeId(1), "third".to_owned())]).await.unwrap();
        assert_eq!(node.read(|it| (it.0["first"], it.0["second"])).await, Ok((1, 1)));
        node.stop().await;
    }
}

#[test]
fn a_log_without_any_one_record_lists_the_commits_that_it_lacks() {
    let losses: usize = (1..=14).map(salvage_without_each_record).sum();
    assert!(losses > 0);
}

/// Returns how many losses were listed for a log with so many `commits`.
fn salvage_without_each_record(commits: u64) -> usize {
    let now = Instant::default();
    let mut config = Config::new(NodeId(1));
    config.checkpoint_after = 14;
    let run = |ledger: &mut Ledger<Texts>, log: &mut Vec<Record>| {
        while let Some(output) = ledger.poll_output() {
            if let Output::Persist { write, record } = output {
                log.push(decode(encode(&record)));
                ledger.handle_persisted(now, write);
            }
        }
    };
    let mut whole = Vec::new();
    let mut ledger = Ledger::new(config, Vec::new(), now).unwrap();
    for number in 1..=commits {
        let work = quorate_codec::encode(&number.to_string()).unwrap();
        ledger.begin(now, vec![(NodeId(1), work)]).unwrap();
        run(&mut ledger, &mut whole);
    }

    let mut losses = 0;
    for missing in 0..whole.len() {
        let mut log = whole.clone();
        let record = log.remove(missing);
        let (mut ledger, lost) = Ledger::salvage(config, log.clone(), now).unwrap();
        run(&mut ledger, &mut log);
        let mut restarted = Ledger::new(config, log.clone(), now).unwrap();
        run(&mut restarted, &mut log);

        let lost: Vec<u64> = lost.into_iter().flatten().collect();
        assert!(lost.len() <= 1, "{record}");
        losses += lost.len();
        let kept = (1..=commits).filter(|number| !lost.contains(number));
        let mut expected: BTreeMap<_, _> = kept.map(|number| (number.to_string(), 1)).collect();
        // An operator may still commit this work, so the resource must not have it.
        for (_, work) in ledger.promised().chain(restarted.promised()) {
            expected.remove(work);
        }
        assert_eq!(ledger.resource().0, expected, "{commits} commits without {record}");
        assert_eq!(restarted.resource().0, expected, "{commits} commits without {record}");
    }
    losses
}

#[test]
fn aborted_long_work_fills_neither_the_log_nor_the_memory() {
    let mut now = Instant::default();
    let mut ledger = Ledger::<Texts>::new(Config::new(NodeId(1)), Vec::new(), now).unwrap();
    let work = quorate_codec::encode(&"x".repeat(500_000)).unwrap();
    let mut lengths = Vec::new();
    for round in 0..60 {
        let is_full = round >= 50;
        ledger.handle_storage_full(now, is_full);
        ledger.begin(now, vec![(NodeId(1), work.clone()), (NodeId(2), "".into())]).unwrap();
        for _ in 0..2 {
            while let Some(output) = ledger.poll_output() {
                if let Output::Persist { write, record } = output {
                    assert!(!is_full, "a full disk gets a record");
                    lengths.push(encode(&record).len());
                    ledger.handle_persisted(now, write);
                }
            }
            now = now + Duration::from_secs(6);
            ledger.handle_timeout(now);
        }
        let needed = &lengths[usize::try_from(ledger.first_needed().0).unwrap()..];
        assert!(needed.iter().sum::<usize>() < 10 << 20);
    }
}

#[test]
fn a_part_of_a_snapshot_has_these_bytes() {
    let record =
        Record::Snapshot { version: 7, commits: 300, part: 1, parts: 2, data: "ab".into() };
    let bytes = b"\x42\x07\xac\x02\x01\x02\x02ab";
    assert_eq!(encode(&record), bytes[..]);
    assert_eq!(Record::decode(&mut Bytes::from_static(bytes)), Ok(record));
}

#[test]
fn a_record_of_the_protocol_has_these_bytes() {
    let bytes = Bytes::from_static(b"\x41\x02\x01\x01\x00\x01\x00\x00\x00\x00\x00");
    let record = Record::Protocol(decode(bytes.slice(1..)));
    assert_eq!(encode(&record), bytes);
    assert_eq!(decode::<Record>(bytes), record);
}

/// Another name would lock users out of their directories.
#[tokio::test]
async fn the_directory_keeps_the_name_of_its_protocol() {
    let site = Site::new();
    start::<Account>(&site, 1).await.stop().await;
    let owner = std::fs::read_to_string(node_config(&site, 1, &[1]).data.join("main/NODE"));
    assert_eq!(owner.unwrap(), "n1 two-phase-commit default\n");
}

/// Returns the settings of the node `id`, whose peers are `among`.
fn node_config(site: &Site, id: u64, among: &[u64]) -> quorate::host::Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    quorate::host::Config::new(NodeId(id), site.directory(id), peers)
}

fn encode(value: &impl quorate_core::Wire) -> Bytes {
    let mut out = bytes::BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}

fn decode<T: quorate_core::Wire>(mut bytes: Bytes) -> T {
    let value = T::decode(&mut bytes).expect("the value was encoded");
    assert!(bytes.is_empty(), "{} bytes are left", bytes.len());
    value
}

async fn start_alone<R: Resource>(site: &Site) -> Participant<R> {
    Participant::start(node_config(site, 1, &[1])).await.unwrap()
}

/// Returns the site of three stopped nodes that have founded a cluster.
async fn founded_site() -> Site {
    let site = Site::new();
    let nodes = join_all([1, 2, 3].map(|id| start::<Account>(&site, id))).await;
    for node in &nodes {
        assert_eq!(balance(node).await, 100);
    }
    join_all(nodes.iter().map(Participant::stop)).await;
    site
}
