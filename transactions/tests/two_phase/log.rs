//! Checkpoints, and recovery from logs that are cut, repeated, incomplete or written by others.

use quorate_core::{Instant, NodeId, Output, Protocol as _, Storage as _, WriteId};
use quorate_sim::{Disk, VirtualTime};
use quorate_transactions::two_phase::{Config, ConfigError, Delivery, Record, Status};
use quorate_transactions::{Decision, TransactionId, TwoPhaseCommit};
use quorate_wal::RecordStore;

use super::{Cluster, PREPARED, played};

fn restarted(node: u64, records: &[Record]) -> Result<TwoPhaseCommit, ConfigError> {
    TwoPhaseCommit::new(Config::new(NodeId(node)), records.to_vec(), Instant::default())
}

/// Returns the deliveries after a restart as text, such as `Commit 1` for the first transaction.
fn deliveries(mut core: TwoPhaseCommit) -> Vec<String> {
    let text = |output| match output {
        Output::Deliver(Delivery::Commit { id, redo }) => Some(("Commit", id, redo)),
        Output::Deliver(Delivery::InDoubt { id, redo }) => Some(("InDoubt", id, redo)),
        _ => None,
    };
    let all = std::iter::from_fn(|| core.poll_output()).filter_map(text);
    all.inspect(|it| assert_eq!(it.2, "redo"))
        .map(|it| format!("{} {}", it.0, it.1.number))
        .collect()
}

const fn id(number: u64) -> TransactionId {
    TransactionId { coordinator: NodeId(0), generation: 1, number }
}

/// At n1, the first transaction is in doubt, and three later ones are committed.
fn one_in_doubt_and_three_committed() -> Cluster {
    let mut cluster = played(&format!("{PREPARED} drop n1 n0; drop n2 n0"));
    cluster.play("commit; settle; commit; settle; commit; settle");
    cluster
}

fn checkpoint(cluster: &mut Cluster, number: u64) {
    cluster.core(1).unwrap().checkpoint(id(number)).unwrap();
    cluster.drain(1);
}

fn obsolete(cluster: &mut Cluster, node: usize) -> usize {
    usize::try_from(cluster.core(node).unwrap().first_needed().0).unwrap().saturating_sub(1)
}

#[test]
fn a_checkpoint_keeps_prepared_transactions_and_later_commits() {
    let mut cluster = one_in_doubt_and_three_committed();
    let rows: [(_, &[_]); 3] = [
        (2, &["Commit 3", "Commit 4", "InDoubt 1"]),
        (3, &["Commit 4", "InDoubt 1"]),
        (4, &["InDoubt 1"]),
    ];
    for (last, expected) in rows {
        let before = obsolete(&mut cluster, 1);
        checkpoint(&mut cluster, last);
        assert_eq!(obsolete(&mut cluster, 1), before, "the checkpoint is not durable");
        cluster.persist(1);
        // A storage may drop any number of the obsolete records.
        for dropped in 0..=obsolete(&mut cluster, 1) {
            let core = restarted(1, &cluster.sites[1].durable[dropped..]).unwrap();
            assert_eq!(deliveries(core), expected, "{dropped} records dropped");
        }
    }
    assert_eq!(cluster.sites[1].durable.len() - obsolete(&mut cluster, 1), 2);
}

#[test]
fn a_checkpoint_directly_after_a_restart_skips_applied_commits() {
    let cluster = one_in_doubt_and_three_committed();
    let mut core = restarted(1, &cluster.sites[1].durable).unwrap();
    core.checkpoint(id(3)).unwrap();
    assert!(core.checkpoint(id(2)).is_err() && core.checkpoint(id(1)).is_err());
    assert_eq!(deliveries(core), ["Commit 4", "InDoubt 1"]);
}

#[test]
fn a_commit_that_is_not_delivered_cannot_be_covered() {
    let verbs = format!("{PREPARED} deliver n1 n0; deliver n2 n0; persist n0; deliver n0 n1");
    assert!(played(&verbs).core(1).unwrap().checkpoint(id(1)).is_err());
}

#[test]
fn a_coordinator_keeps_its_log_short_and_its_unacknowledged_commits() {
    let mut cluster = Cluster::new(2, |config| config.checkpoint_after = 10);
    cluster.play(PREPARED).play("deliver n1 n0; deliver n2 n0; persist n0; drop n0 n2");
    (0..100).for_each(|_| _ = cluster.play("commit; settle"));
    let dropped = obsolete(&mut cluster, 0);
    let kept = &cluster.sites[0].durable[dropped..];
    assert!(kept.len() < 20, "{} records", kept.len());
    let core = restarted(0, kept).unwrap();
    assert_eq!([1, 2].map(|it| core.status(id(it))), [Status::Committed, Status::Unknown]);
    assert_eq!(obsolete(&mut cluster, 1), 0, "a participant waits for its application");
}

#[test]
fn repeated_records_change_nothing() {
    let mut cluster = one_in_doubt_and_three_committed();
    checkpoint(&mut cluster, 2);
    cluster.id = id(1);
    cluster.play("resolve n1 abort; persist n1");
    let log = &cluster.sites[1].durable;
    for (first, end) in (0..log.len()).flat_map(|it| (it..=log.len()).map(move |end| (it, end))) {
        for at in end..=log.len() {
            let core = restarted(1, &[&log[..at], &log[first..end], &log[at..]].concat()).unwrap();
            assert_eq!(core.status(id(1)), Status::Aborted);
            assert_eq!(deliveries(core), ["Commit 3", "Commit 4"], "{first}..{end} again at {at}");
        }
    }
}

#[test]
fn a_late_record_of_a_replaced_coordinator_is_skipped() {
    let mut cluster = played(&format!("{PREPARED} deliver n1 n0; deliver n2 n0"));
    let (_, late) = cluster.sites[0].pending[0].clone();
    cluster.play("crash n0 lost; restart n0").heal();
    cluster.sites[0].durable.push(late);
    cluster.play("crash n0 lost; restart n0");
    assert_eq!(cluster.status(), "n0=forgotten n1=aborted n2=aborted");
}

#[test]
fn incomplete_and_foreign_logs_are_refused() {
    let log = one_in_doubt_and_three_committed().sites.remove(1).durable;
    assert_eq!(restarted(2, &log), Err(ConfigError::OtherNode(NodeId(1))));
    assert_eq!(restarted(1, &log[3..]), Err(ConfigError::Incomplete));
}

#[test]
fn a_log_without_any_one_needed_record_is_refused() {
    let mut cluster = one_in_doubt_and_three_committed();
    checkpoint(&mut cluster, 4);
    cluster.play("commit; settle");
    for node in 0..3 {
        let obsolete = obsolete(&mut cluster, node);
        assert_eq!(obsolete > 0, node == 1);
        let log = &cluster.sites[node].durable;
        // The loss of the last record cannot be told from a crash before its sync.
        for missing in 0..log.len() - 1 {
            let rest = [&log[..missing], &log[missing + 1..]].concat();
            let expected = (missing >= obsolete).then_some(ConfigError::Incomplete);
            assert_eq!(restarted(node as u64, &rest).err(), expected, "n{node} lacks {missing}");
        }
    }
}

#[test]
fn the_logs_of_format_version_1_continue() {
    // The first transaction is committed, which n2 does not know. The second one lacks a vote.
    let mut cluster = played("");
    for node in 0..3 {
        cluster.sites[node].durable = crate::conformance::log_of_version_1(&format!("n{node}"));
        cluster.restart(node);
    }
    cluster.heal();
    cluster.play("begin; vote n1 yes; vote n2 yes; commit; settle");
    let decisions = [Decision::Commit, Decision::Abort, Decision::Commit];
    let expected = [id(1), id(2), cluster.id].into_iter().zip(decisions).collect();
    assert_eq!([&cluster.sites[1].decisions, &cluster.sites[2].decisions], [&expected; 2]);
    assert_eq!(cluster.id.to_string(), "n0.2.1");
    let core = restarted(2, &cluster.sites[2].durable).unwrap();
    assert_eq!(deliveries(core), ["Commit 1", "Commit 1"]);
}

#[test]
fn a_log_may_be_cut_at_any_byte_after_its_last_sync() {
    let mut cluster = one_in_doubt_and_three_committed();
    let synced = cluster.sites[1].durable.len();
    checkpoint(&mut cluster, 4);
    cluster.play("commit; settle");
    let mut config = quorate_wal::Config::default();
    config.segment_bytes = 4096;
    let open = |disk| RecordStore::<Record, _>::open_inline(disk, config.clone()).unwrap().0;
    let disk = Disk::new();
    let store = open(disk.clone());
    let mut images = Vec::new();
    for (write, record) in (1..).zip(&cluster.sites[1].durable) {
        store.append(WriteId(write), record.clone()).unwrap();
        if write == synced as u64 || write == cluster.sites[1].durable.len() as u64 {
            VirtualTime::new().run(store.sync()).unwrap();
            let names = quorate_core::Disk::list(&disk).unwrap();
            images
                .push(Vec::from_iter(names.into_iter().map(|it| (disk.content(&it).unwrap(), it))));
        }
    }
    let mut results = Vec::new();
    for cut in 0..images[1].iter().map(|(bytes, _)| bytes.len()).max().unwrap().min(1024) {
        let disk = Disk::new();
        for ((old, name), (new, _)) in images[0].iter().zip(&images[1]) {
            disk.install(name, &[&new[..cut.min(new.len())], &old[cut.min(old.len())..]].concat());
        }
        let records: Vec<_> = open(disk).replay().map(Result::unwrap).collect();
        results.push(deliveries(restarted(1, &records).unwrap()).join(", "));
    }
    results.dedup();
    let before = "Commit 2, Commit 3, Commit 4, InDoubt 1";
    assert_eq!(results, [before, "InDoubt 1", "InDoubt 1, InDoubt 5", "Commit 5, InDoubt 1"]);
}
