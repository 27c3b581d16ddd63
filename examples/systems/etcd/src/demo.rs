//! `--demo`: three processes serve writers, locks and watches, while they are killed and suspended.

mod load;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use quorate_check::models::Register;
use quorate_check::watch::{self, Received};
use quorate_check::{Linearizable, Verdict};
use quorate_systems::{Cluster, Failure, cause_leader_faults, say};
use tokio::time::{sleep, timeout};

use self::load::{ALL_KEYS, Load};
use crate::client::Client;
use crate::proto::RangeRequest;

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::for_demo("http://", &[])?;
    let load = Load::new([1, 2, 3].map(|id| Client::new(cluster.address(id))));
    let story = async {
        let work = async {
            join_all((0..3).map(|worker| load.work(worker))).await;
            Ok(())
        };
        tokio::try_join!(cause_faults(&mut cluster, &load), work)?;
        judge(&load).await
    };
    tokio::select! {
        result = timeout(TIME_MAX, story) => result.map_err(|_| "the cluster has stalled")?,
        _ = join_all((0..3).map(|number| load.follow(number, u64::MAX))) => {
            Err("the watches have ended".into())
        }
    }
}

async fn cause_faults(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    load.show_progress("clients write, lock and watch at all members").await;
    let leader = async || load.leader().await;
    let show_progress = async |step: &str| load.show_progress(step).await;
    cause_leader_faults(cluster, "members", leader, show_progress).await?;
    load.record.borrow_mut().has_ended = true;
    Ok(())
}

async fn judge(load: &Load) -> Result<(), Failure> {
    let all = RangeRequest { key: ALL_KEYS, range_end: ALL_KEYS, ..RangeRequest::default() };
    let mut lost = BTreeSet::new();
    let mut last = 0;
    for mut member in 0..3 {
        let found = load.insist(&mut member, async |client| client.range(all.clone()).await).await;
        last = found.header.unwrap_or_default().revision.cast_unsigned();
        let keys = found.kvs.into_iter().map(|entry| entry.key).collect();
        lost.extend(load.record.borrow().acknowledged.difference(&keys).cloned());
    }
    // A fourth watch replays the history, with which the others must agree.
    load.follow(3, last).await;
    while load.record.borrow().next_revisions.iter().any(|next| *next <= last) {
        sleep(Duration::from_millis(10)).await;
    }

    let record = load.record.borrow();
    let changes_of = |watch: &watch::Watch| -> Vec<watch::Change> {
        let change = |received: &Received| match received {
            Received::Event(event) => Some(event.change.clone()),
            _ => None,
        };
        watch.received.iter().filter_map(change).collect()
    };
    // Each write of the load changes one key.
    let is_whole = |watch| changes_of(watch).iter().map(|change| change.revision).eq(2..=last);
    let report = watch::check(&changes_of(&record.watches[3]), &record.watches[..3]);
    if !report.is_valid() || !record.watches.iter().all(is_whole) {
        return Err(format!("a watch does not have the revisions 2 to {last}: {report}").into());
    }
    say(format_args!("every watch has each revision once: 2 to {last}"));

    let verdict = Linearizable::whole(Register).check(&record.history);
    if !matches!(verdict, Verdict::Linearizable) {
        return Err(format!("the history of the register: {verdict}").into());
    }
    say(format_args!("the history is linearizable: {} calls", record.history.spans().len()));

    say(format_args!("lost {}, locks shared {}", lost.len(), record.shared_turns));
    if !lost.is_empty() || record.shared_turns > 0 {
        return Err("the cluster has broken a promise".into());
    }
    Ok(())
}

const TIME_MAX: Duration = Duration::from_secs(180);
