//! The handles of an election.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use quorate_harness::wait;
use quorate_object_store::internal::{Format as _, Lease};
use quorate_object_store::{Bucket, Error, Generation};
use tokio::time::timeout;

use crate::lab::{Lab, MINUTE, config};

#[tokio::test]
async fn candidates_lead_in_turn_with_rising_tokens() {
    let Lab { bucket, .. } = Lab::new().await;
    let last_token = AtomicU64::new(0);

    let candidates = ["a", "b", "c"].map(async |name| {
        let election = bucket.election("billing").with_value(name);
        let lock = election.campaign().await.unwrap();
        assert!(last_token.swap(lock.token().0, Ordering::Relaxed) < lock.token().0);

        let leader = election.leader().await.unwrap().unwrap();
        assert_eq!((leader.token, leader.value), (lock.token(), name.into()));
        assert!(lock.is_held() && lock.lost().now_or_never().is_none());
        lock.unlock().await.unwrap();
    });
    join_all(candidates).await;
    assert_eq!(bucket.election("billing").leader().await, Ok(None));
}

#[tokio::test]
async fn a_dropped_lock_or_campaign_keeps_nobody_waiting() {
    let Lab { bucket, .. } = Lab::new().await;
    let for_an_hour = bucket.election("billing").with_ttl(60 * MINUTE);
    let other = bucket.election("billing").with_ttl(Duration::from_secs(5));

    drop(for_an_hour.campaign().await.unwrap());
    timeout(MINUTE, other.campaign()).await.unwrap().unwrap().unlock().await.unwrap();
    drop(for_an_hour.campaign().now_or_never());
    assert!(timeout(MINUTE, other.campaign()).await.unwrap().is_ok());
}

#[tokio::test]
async fn a_lease_is_renewed_while_the_runtime_of_its_holder_is_blocked() {
    let lab = Lab::new().await;
    let _lock = lab.bucket.election("billing").campaign().await.unwrap();
    let stored = || Lease::from_object(KEY, lab.get(KEY).now_or_never().unwrap()).unwrap();

    let renewed =
        wait::until(60, || Some(stored()).filter(|it| it.revision > 1).ok_or_else(String::new));
    assert!(renewed.unwrap().is_held);
}

#[tokio::test]
async fn campaigns_that_are_shorter_than_the_ttl_add_up() {
    let lab = Lab::new().await;
    lab.put(KEY, of_dead_leader().to_object()).await;

    let impatiently = async {
        loop {
            let election = lab.bucket.election("billing");
            if let Ok(lock) = timeout(Duration::from_millis(50), election.campaign()).await {
                return lock.unwrap().token();
            }
        }
    };
    assert!(timeout(MINUTE, impatiently).await.unwrap() > of_dead_leader().token);
}

#[tokio::test]
async fn a_dead_leader_is_shown_for_one_ttl() {
    let lab = Lab::new().await;
    lab.put(KEY, of_dead_leader().to_object()).await;

    assert!(lab.bucket.election("billing").leader().await.unwrap().is_some());
    tokio::time::sleep(of_dead_leader().ttl).await;
    assert_eq!(lab.bucket.election("billing").leader().await, Ok(None));
}

#[tokio::test]
async fn a_deleted_lease_is_lost_and_its_token_never_returns() {
    let lab = Lab::new().await;
    let election = lab.bucket.election("billing").with_ttl(Duration::from_secs(2));
    let lock = election.campaign().await.unwrap();
    lab.delete(KEY).await;
    timeout(MINUTE, lock.lost()).await.unwrap();

    let newcomer = Bucket::open(Arc::clone(&lab.store), config()).await.unwrap();
    assert!(newcomer.election("billing").campaign().await.unwrap().token() > lock.token());
    assert_eq!(lock.unlock().await, Err(Error::Lost));
}

#[tokio::test]
async fn wrong_arguments_are_refused() {
    let Lab { bucket, .. } = Lab::new().await;
    let election = || bucket.election("billing");
    for wrong in [
        bucket.election(""),
        election().with_ttl(Duration::ZERO),
        election().with_ttl(Duration::MAX),
    ] {
        assert!(matches!(wrong.campaign().await, Err(Error::Invalid { .. })));
    }
    let error = election().with_value([0; 4097]).campaign().await.unwrap_err();
    assert_eq!(error, Error::TooLarge { bytes: 4097, max: 4096 });
}

/// Its clock was far ahead.
fn of_dead_leader() -> Lease {
    let ttl = Duration::from_millis(500);
    Lease {
        token: Generation(1 << 60),
        writer: 7,
        revision: 1,
        is_held: true,
        ttl,
        value: "".into(),
    }
}

const KEY: &str = "elections/billing";
