//! Elections on a row. `quorate-object-store` tests their rule.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use quorate_harness::postgres::Pooler;
use quorate_postgres::election::Error;

use crate::lab::{Lab, open, soon};

#[tokio::test]
async fn five_replicas_lead_in_turn_through_a_pooler() {
    let Some(lab) = Lab::new().await else { return };
    let Some(pooler) = Pooler::start(&lab.server, "shop") else { return };
    let last_token = AtomicU64::new(0);

    let replicas = ["a", "b", "c", "d", "e"].map(async |name| {
        let database = open(&lab.url_through(pooler.port()), |_| {}).await.unwrap();
        let election = database.election("bill'ing").with_value(name);
        let lock = election.campaign().await.unwrap();
        assert!(last_token.swap(lock.token().0, Ordering::Relaxed) < lock.token().0);
        assert_eq!(election.leader().await.unwrap().unwrap().value, name);
        lock.unlock().await.unwrap();
    });
    join_all(replicas).await;
    assert_eq!(lab.database.election("bill'ing").leader().await, Ok(None));
}

#[tokio::test]
async fn a_former_leader_cannot_overwrite_its_successor() {
    let Some(lab) = Lab::new().await else { return };
    let former = lab.database.election("billing").with_ttl(HOUR).campaign().await.unwrap();

    // As after a restore of an older dump.
    lab.run("delete from quorate.leases").await;
    let election = lab.replica(|_| {}).await.election("billing").with_ttl(HOUR);
    let lock = election.campaign().await.unwrap();
    assert!(lock.token() > former.token());

    former.unlock().await.unwrap();
    assert_eq!(election.leader().await.unwrap().unwrap().token, lock.token());
}

#[tokio::test]
async fn a_lease_outlasts_only_an_outage_that_is_shorter_than_its_ttl() {
    let Some(lab) = Lab::alone(&[]).await else { return };
    let long = lab.database.election("long").with_ttl(HOUR).campaign().await.unwrap();
    let election = lab.database.election("short").with_ttl(Duration::from_secs(3));
    let short = election.campaign().await.unwrap();

    lab.server.crash();
    assert!(matches!(election.campaign().await, Err(Error::Unavailable { .. })));
    soon(short.lost()).await;

    lab.server.resume();
    long.unlock().await.unwrap();
    assert!(election.campaign().await.unwrap().token() > short.token());
}

#[tokio::test]
async fn many_locks_need_no_connection_of_the_pool() {
    let Some(lab) = Lab::new().await else { return };
    let pool = lab.database.pool();
    let _busy = join_all((0..pool.options().get_max_connections()).map(|_| pool.acquire())).await;

    let locks = (0..200).map(async |number: u32| {
        lab.database.election(&number.to_string()).with_ttl(HOUR).campaign().await.unwrap()
    });
    assert!(soon(join_all(locks)).await.iter().all(|lock| lock.is_held()));
}

#[tokio::test]
async fn a_damaged_row_is_named() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("insert into quorate.leases values ('elections/billing', 'x')").await;
    assert!(matches!(
        lab.database.election("billing").campaign().await,
        Err(Error::Corrupt { .. })
    ));
}

const HOUR: Duration = Duration::from_secs(3600);
