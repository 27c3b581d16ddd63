//! `--demo`: three processes run a bank, while they are killed and suspended.

mod bank;

use std::time::Duration;

use futures::future::join_all;
use quorate_systems::{Cluster, Failure};
use tokio::time::timeout;

use self::bank::Bank;

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::for_demo("", ARGUMENTS)?;
    let bank = Bank::new([1, 2, 3].map(|id| cluster.address(id)));
    let story = async {
        bank.open_accounts().await;
        let clients = async { Ok(join_all((0..CLIENTS).map(|it| bank.run_client(it))).await) };
        tokio::try_join!(cause_faults(&mut cluster, &bank), clients)?;
        bank.judge().await
    };
    timeout(TIME_MAX, story).await.map_err(|_| "the cluster has stalled")?
}

async fn cause_faults(cluster: &mut Cluster, bank: &Bank) -> Result<(), Failure> {
    bank.show_progress("clients at all nodes transfer and audit").await;

    cluster.kill(1);
    bank.show_progress("kill -9 n1").await;
    cluster.start(1, ARGUMENTS)?;
    bank.show_progress("restart n1").await;

    cluster.suspend(2);
    bank.show_progress("SIGSTOP n2").await;
    cluster.resume(2);
    bank.show_progress("SIGCONT n2").await;

    cluster.restart_all(ARGUMENTS)?;
    bank.show_progress("kill -9 all nodes, and restart them").await;
    bank.has_closed.set(true);
    Ok(())
}

/// Small ranges, so that most transfers span two of them.
const ARGUMENTS: &[&str] = &["--max-range-bytes", "65536"];
const CLIENTS: usize = 6;
const TIME_MAX: Duration = Duration::from_secs(300);
