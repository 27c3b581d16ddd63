//! The script and the statement compute exactly what `Bucket::take` does.
//!
//! A test cannot set the clock of a server. It stores a bucket from the past or from the future,
//! and learns the time of the request from the bucket that the server writes.

use std::time::Duration;

use quorate_harness::{postgres, valkey};
use quorate_postgres::sqlx;
use quorate_resilience::Quota;
use quorate_resilience::quorate_core::{Bytes, SplitMix64};
use quorate_resilience::rate::shared::{Bucket, RedisStore, Request, Store, redis};
use sha2::{Digest as _, Sha256};

use crate::stores::{DAY, command, database, limiter};

#[tokio::test]
async fn valkey_follows_the_rule() {
    let Some(server) = valkey::Server::start() else { return };
    let store = RedisStore::from_url(&server.url()).unwrap();
    let mut connection = redis::Client::open(server.url()).unwrap().get_connection().unwrap();

    assert_rule(store, async |key, next| {
        let mut swap = redis::cmd("GETSET");
        swap.arg(format!("quorate:limit:2:{:x}", Bytes::copy_from_slice(&Sha256::digest(key))));
        // Release 0.1.2 has stored no tolerance.
        let bucket = format!("{} {} {}", next.updated_at_micros, next.debt, next.tolerance);
        swap.arg(bucket.strip_suffix(" 0").unwrap_or(&bucket));
        // On a stalled machine, the key may have expired.
        let stored = swap.query::<Option<String>>(&mut connection).unwrap()?;
        Some(bucket_of(&stored))
    })
    .await;
}

#[tokio::test]
async fn postgres_follows_the_rule() {
    let Some(server) = postgres::Server::start() else { return };
    let database = database(&server.url("postgres")).await;

    assert_rule(database.limits().unwrap(), async |key, next| {
        let swap = sqlx::query_scalar(SWAP).bind(key);
        let swap = swap.bind(next.updated_at_micros.cast_signed()).bind(next.debt.cast_signed());
        let swap = swap.bind(next.tolerance.cast_signed());
        let stored: String = swap.fetch_one(database.pool()).await.unwrap();
        Some(bucket_of(&stored))
    })
    .await;
}

#[tokio::test]
async fn the_key_of_a_bucket_never_changes_and_expires_with_its_debt() {
    let Some(server) = valkey::Server::start() else { return };
    limiter(RedisStore::from_url(&server.url()).unwrap(), 3).check("ada").await.unwrap();

    let key = "quorate:limit:2:ac1696b1ea85e881c7af4a89cbe0e2d46bd735cbe837ba44d53a27b397775cdb";
    let seconds: u64 = command(&server, &["TTL", key]);
    assert!((80_000..=DAY.as_secs() + 1).contains(&seconds), "{seconds}");
}

#[tokio::test]
async fn a_bucket_of_version_1_keeps_its_debt() {
    let Some(server) = valkey::Server::start() else { return };
    let (seconds, _): (u64, u64) = command(&server, &["TIME"]);
    let two_cells = format!("{seconds}000000 34560000000000");
    command::<()>(&server, &["SET", "quorate:limit:1:17280000000000:3:3:api:ada", &two_cells]);

    let limiter = limiter(RedisStore::from_url(&server.url()).unwrap(), 3);
    limiter.check("ada").await.unwrap();
    assert!(limiter.check("ada").await.is_err());

    // Long after the upgrade, no key is sent in the clear any more.
    command::<()>(&server, &["SET", "quorate:limit:since", "1"]);
    command::<()>(&server, &["SET", "quorate:limit:1:17280000000000:3:3:api:bob", &two_cells]);
    let later = crate::stores::limiter(RedisStore::from_url(&server.url()).unwrap(), 3);
    later.check_n("bob", 3).await.unwrap();
}

/// `swap` stores a bucket under a key, and returns the former one.
async fn assert_rule(
    store: impl Store,
    mut swap: impl AsyncFnMut(&[u8], Bucket) -> Option<Bucket>,
) {
    let second = Duration::from_secs(1);
    let mut random = SplitMix64::new(1);
    let mut now_micros = 0_u64;
    let mut compared = 0;

    for (cells, per, burst) in [
        (3, second, 1),
        (100, second, 100),
        (u32::MAX, second, u32::MAX),
        (7, 500 * DAY, 7),
        (u32::MAX, 500 * DAY, u32::MAX),
    ] {
        let quota = Quota::new(cells, per, burst).unwrap();
        let mut model = Bucket::default();
        for wanted in [5, 1, 0, u32::MAX].into_iter().cycle().take(40) {
            let request = Request::new(b"'\"]] {a} \r\n\0\xff", quota, wanted);
            let grant = store.take(&request).await.unwrap();

            let jump_bits = random.below(50);
            let jump = random.below(2 << jump_bits).cast_signed() - (1 << jump_bits);
            // Doubles are exact only if a change of the quota scales by a power of two.
            let halvings = u64::from(request.tolerance.trailing_zeros()).min(random.below(3));
            let next = Bucket {
                updated_at_micros: now_micros.saturating_add_signed(jump),
                debt: random.below(request.tolerance + request.tolerance / 8),
                tolerance: random.below(2) * (request.tolerance >> halvings),
            };
            if let Some(stored) = swap(&request.key, next).await {
                now_micros = stored.updated_at_micros;
                assert_eq!(grant, model.take(now_micros, &request), "{request:?}");
                assert_eq!(stored, model);
                compared += 1;
            }
            model = next;
        }
    }
    assert!(compared > 100);
}

fn bucket_of(stored: &str) -> Bucket {
    let numbers = Vec::from_iter(stored.split(' ').map(|number| number.parse().unwrap()));
    let [updated_at_micros, debt, tolerance] = numbers[..] else { panic!("{stored}") };
    Bucket { updated_at_micros, debt, tolerance }
}

const SWAP: &str = "
    update quorate_limits.limits bucket set updated_at_micros = $2, debt = $3, tolerance = $4
    from quorate_limits.limits former where bucket.key = sha256($1) and former.key = bucket.key
    returning concat_ws(' ', former.updated_at_micros, former.debt, former.tolerance)";
