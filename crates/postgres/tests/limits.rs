//! The store of shared rate limits. `examples/limits` compares it with the rule and the bound.

use std::time::Duration;

use futures::future::join_all;
use quorate_harness::postgres::Pooler;
use quorate_resilience::Quota;
use quorate_resilience::rate::shared::{Request, Store as _, StoreError};

use crate::lab::{Lab, ODD, open};

#[tokio::test]
async fn concurrent_requests_get_exactly_the_burst_through_a_pooler_at_any_isolation() {
    let Some(lab) = Lab::new().await else { return };
    let setting = "default_transaction_isolation = serializable";
    lab.run(&format!("alter database {} set {setting}", lab.name)).await;
    let Some(pooler) = Pooler::start(&lab.server, "shop") else { return };
    let database = open(&lab.url_through(pooler.port()), |_| {}).await.unwrap();

    let limits = database.limits().unwrap();
    let request = request(ODD);
    let grants = join_all((0..50).map(|_| limits.take(&request))).await;
    assert_eq!(grants.into_iter().map(|grant| grant.unwrap().cells).sum::<u32>(), 100);

    let setting = sqlx::raw_sql("show synchronous_commit").fetch_one(database.pool()).await;
    let direct = lab.show("show synchronous_commit").await;
    assert_eq!(sqlx::Row::get::<String, _>(&setting.unwrap(), 0), direct);
}

#[tokio::test]
async fn a_request_reads_the_clock_after_it_has_locked_its_row() {
    let Some(lab) = Lab::new().await else { return };
    let limits = lab.database.limits().unwrap();
    let request = request(b"ada");
    limits.take(&request).await.unwrap();

    let mut tx = lab.begin().await;
    sqlx::query("select from quorate.limits for update").execute(&mut *tx).await.unwrap();
    let (grant, unlocked_at) = tokio::join!(limits.take(&request), async {
        lab.until_blocked().await;
        let micros = lab.show("select extract(epoch from now()) * 1000000").await;
        tx.commit().await.unwrap();
        micros
    });

    grant.unwrap();
    let is_later = format!("select updated_at_micros >= {unlocked_at} from quorate.limits");
    assert_eq!(lab.show(&is_later).await, "t");
}

#[tokio::test]
async fn a_bucket_is_deleted_only_after_it_is_full() {
    let Some(lab) = Lab::new().await else { return };
    lab.database.limits().unwrap().take(&request(b"ada")).await.unwrap();

    for (hours, deleted) in [(99, 0), (2, 1)] {
        let age =
            format!("update quorate.limits set expires_at = expires_at - interval '{hours}h'");
        lab.run(&age).await;
        assert_eq!(lab.database.clean().await.unwrap(), deleted);
    }
}

#[tokio::test]
async fn a_missing_table_is_a_misconfiguration() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("drop table quorate.limits").await;
    let answer = lab.database.limits().unwrap().take(&request(b"ada")).await;
    assert!(matches!(answer, Err(StoreError::Misconfigured { .. })), "{answer:?}");
}

fn request(key: &[u8]) -> Request {
    Request::new(key, Quota::new(1, Duration::from_secs(3_600), 100).unwrap(), 3)
}
