//! `--demo`: three processes serve producers and consumers, while they are killed and suspended.

mod load;

use std::time::Duration;

use futures::future::try_join_all;
use quorate_check::log::{LogFault, Logs};
use quorate_systems::{Cluster, Failure, say};
use tokio::time::timeout;

use self::load::{Load, PARTITIONS};

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::for_demo("", ARGUMENTS)?;
    let load = Load::new([1, 2, 3].map(|id| cluster.address(id)));
    let story = async {
        let producers = try_join_all(PARTITIONS.map(|partition| load.produce(partition)));
        let consumers = try_join_all(PARTITIONS.map(|partition| load.consume(partition)));
        tokio::try_join!(cause_faults(&mut cluster, &load), producers, consumers)?;
        // These consumers find messages that were lost after the others had read them.
        try_join_all(PARTITIONS.map(|partition| load.consume(partition))).await?;
        judge(&load)
    };
    timeout(TIME_MAX, story).await.map_err(|_| "the cluster has stalled")?
}

async fn cause_faults(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    load.show_progress("idempotent producers write to 3 partitions with acks -1").await;

    let leader = load.leader_once_in_sync().await;
    cluster.kill(leader);
    load.show_progress(&format!("kill -9 n{leader}, the leader of partition 0")).await;
    std::fs::remove_dir_all(cluster.directory(leader))?;
    cluster.start(leader, ARGUMENTS)?;
    load.show_progress(&format!("restart n{leader} with an empty disk")).await;

    let leader = load.leader_once_in_sync().await;
    cluster.suspend(leader);
    load.show_progress(&format!("SIGSTOP n{leader}, the leader of partition 0")).await;
    cluster.resume(leader);
    load.show_progress(&format!("SIGCONT n{leader}")).await;

    cluster.restart_all(ARGUMENTS)?;
    load.show_progress("kill -9 all brokers, and restart them").await;
    load.has_ended.set(true);
    Ok(())
}

fn judge(load: &Load) -> Result<(), Failure> {
    let mut checker = Logs::default();
    checker.is_read_to_the_end = true;
    let history = load.history.borrow();
    let report = checker.check(&history)?;
    say(format_args!("checked {} sends and polls", history.spans().len()));
    let lost = report.count(LogFault::Lost) + report.count(LogFault::Unseen);
    say(format_args!("lost {lost}, repeated {}", report.count(LogFault::Duplicate)));
    match report.findings().next() {
        Some(finding) => Err(format!("the cluster has broken a promise: {}", finding.text).into()),
        None => Ok(()),
    }
}

const ARGUMENTS: &[&str] = &["--failure-timeout-ms", "1000"];
const TIME_MAX: Duration = Duration::from_secs(300);
