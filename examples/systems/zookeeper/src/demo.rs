//! `--demo`: three processes serve locks and a register, while they are killed and suspended.

mod load;
mod session;

use std::time::Duration;

use futures::future::try_join_all;
use quorate_check::models::Register;
use quorate_check::{Linearizable, Verdict};
use quorate_systems::{Cluster, Failure, cause_leader_faults, say};
use tokio::time::timeout;

use self::load::{Load, WORKERS};

pub(crate) async fn run() -> Result<(), Failure> {
    let mut cluster = Cluster::for_demo("", &[])?;
    let load = Load::new([1, 2, 3].map(|id| cluster.address(id)));
    let story = async {
        let workers = try_join_all((0..WORKERS).map(|worker| load.work(worker)));
        tokio::try_join!(cause_faults(&mut cluster, &load), workers)?;
        judge(&load)
    };
    timeout(TIME_MAX, story).await.map_err(|_| "the cluster has stalled")?
}

async fn cause_faults(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    load.show_progress("six sessions share a lock and a register").await;
    let leader = async || load.leader().await;
    let show_progress = async |step: &str| load.show_progress(step).await;
    cause_leader_faults(cluster, "servers", leader, show_progress).await?;
    load.record.borrow_mut().has_ended = true;
    Ok(())
}

fn judge(load: &Load) -> Result<(), Failure> {
    let record = load.record.borrow();
    let verdict = Linearizable::whole(Register).check(&record.history);
    if !matches!(verdict, Verdict::Linearizable) {
        return Err(format!("the history of the register: {verdict}").into());
    }
    say(format_args!("the history is linearizable: {} calls", record.history.spans().len()));

    let sessions_lost = load.servers.sessions_lost.get();
    say(format_args!("sessions lost {sessions_lost}, locks shared {}", record.shared_turns));
    if sessions_lost > 0 || record.shared_turns > 0 {
        return Err("the cluster has broken a promise".into());
    }
    Ok(())
}

const TIME_MAX: Duration = Duration::from_secs(180);
