//! `--demo`: three processes serve clients, while they are killed, emptied, suspended and cut off.

mod load;

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use quorate_check::set::{SetFault, Sets};
use quorate_systems::{Cluster, Failure, say};
use tokio::time::timeout;

use self::load::Load;

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::for_demo("", ARGUMENTS)?;
    let load = Load::new([1, 2, 3].map(|id| cluster.address(id)));
    let story = async {
        load.create_table().await;
        let clients = async { Ok(join_all((0..CLIENTS).map(|it| load.run_client(it))).await) };
        tokio::try_join!(cause_faults(&mut cluster, &load), clients)?;
        load.read_everywhere().await;
        judge(&load)
    };
    timeout(TIME_MAX, story).await.map_err(|_| "the cluster has stalled")?
}

async fn cause_faults(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    load.show_progress("clients at all nodes insert and scan at QUORUM").await;

    cluster.kill(1);
    load.show_progress("kill -9 n1").await;
    fs::remove_dir_all(cluster.directory(1))?;
    cluster.start(1, ARGUMENTS)?;
    load.wait_for_all_replicas().await;
    load.show_progress("restart n1 with an empty disk").await;

    cluster.suspend(2);
    load.show_progress("SIGSTOP n2").await;
    cluster.resume(2);
    load.wait_for_all_replicas().await;
    load.show_progress("SIGCONT n2").await;

    let side = cluster.directory(3).join("SIDE");
    fs::write(&side, "3")?;
    load.show_progress("cut n3 off from the others").await;
    fs::remove_file(side)?;

    cluster.restart_all(ARGUMENTS)?;
    load.show_progress("heal, kill -9 all nodes, and restart them").await;
    load.has_ended.set(true);
    Ok(())
}

fn judge(load: &Load) -> Result<(), Failure> {
    let history = load.history.borrow();
    let report = Sets::linearizable().check(&history).report;
    say(format_args!("checked {} inserts and scans", history.spans().len()));
    let stale = report.count(SetFault::Stale);
    say(format_args!("lost {}, stale {stale}", report.count(SetFault::Lost)));
    match report.findings().next() {
        Some(finding) => Err(format!("the cluster has broken a promise: {}", finding.text).into()),
        None => Ok(()),
    }
}

const ARGUMENTS: &[&str] = &["--faults", "--request-timeout-ms", "1000"];
const CLIENTS: usize = 6;
const TIME_MAX: Duration = Duration::from_secs(300);
