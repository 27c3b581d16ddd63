//! The handles of a log.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use quorate_object_store::{Bucket, Config, Error};
use tokio::time::timeout;

use crate::lab::{Lab, MINUTE, TOKEN, config, read_all};

#[tokio::test]
async fn concurrent_appends_get_the_indexes_of_their_records() {
    let Lab { bucket, .. } = Lab::new().await;
    let log = bucket.log("orders", TOKEN).await.unwrap();
    let indexes = join_all((0..3000).map(|number| log.append(number.to_string()))).await;

    let read = read_all(&mut bucket.reader("orders")).await.unwrap();
    let read = Vec::from_iter(read.split(' '));
    assert_eq!(read.len(), 3000);
    for (number, index) in indexes.into_iter().enumerate() {
        assert_eq!(read[usize::try_from(index.unwrap()).unwrap() - 1], number.to_string());
    }
}

#[tokio::test]
async fn a_reader_starts_anywhere_from_the_mark_to_the_end() {
    let lab = Lab::new().await;
    let log = lab.fill().await;
    let from = async |index| read_all(&mut lab.bucket.reader("orders").starting_at(index)).await;
    assert_eq!(from(0).await.unwrap(), "r1 r2 r3 r4 r5 r6 r7");

    log.truncate_prefix(4).await.unwrap();
    log.truncate_prefix(2).await.unwrap();
    assert_eq!(lab.segments().await.len(), 2);
    assert_eq!(read_all(&mut lab.bucket.reader("orders")).await.unwrap(), "r4 r5 r6 r7");
    assert_eq!(from(3).await, Err(Error::Truncated { first: 4 }));
    assert_eq!(from(6).await.unwrap(), "r6 r7");
    assert_eq!(from(8).await.unwrap(), "");
    assert!(matches!(from(9).await, Err(Error::Invalid { .. })));

    assert!(matches!(log.truncate_prefix(9).await, Err(Error::Invalid { .. })));
    log.truncate_prefix(8).await.unwrap();
    assert_eq!(lab.keys().await, ["logs/orders/fence", "logs/orders/manifest"]);
    assert_eq!(lab.bucket.log("orders", TOKEN).await.unwrap().append("r8").await, Ok(8));
}

#[tokio::test]
async fn a_follower_loses_nothing_with_dropped_futures_and_new_writers() {
    let Lab { bucket, .. } = Lab::new().await;
    let mut reader = bucket.reader("orders");
    assert_eq!(reader.follow().await, Err(Error::NoLog));

    for index in 1..=20 {
        let log = bucket.log("orders", TOKEN).await.unwrap();
        assert_eq!(reader.follow().now_or_never(), None);
        log.append("ab").await.unwrap();

        let impatiently = async {
            loop {
                if let Ok(entry) = timeout(Duration::from_millis(1), reader.follow()).await {
                    return entry.unwrap().index;
                }
            }
        };
        assert_eq!(timeout(MINUTE, impatiently).await, Ok(index));
    }
}

#[tokio::test]
async fn a_writer_that_never_pauses_is_fenced() {
    let wait_put_per_call = Duration::from_millis(20);
    let slow = ThrottleConfig { wait_put_per_call, ..ThrottleConfig::default() };
    let store = ThrottledStore::new(InMemory::new(), slow);
    let bucket = Bucket::open(store, Config::default()).await.unwrap();
    let former = bucket.log("orders", TOKEN).await.unwrap();

    let write = async {
        let mut last = 0;
        loop {
            match former.append("x").await {
                Ok(index) => last = index,
                Err(error) => return (last, error),
            }
        }
    };
    let open = async { bucket.log("orders", TOKEN).await.unwrap() };
    let ((last, error), log) = tokio::join!(write, open);
    assert_eq!(error, Error::Fenced);
    assert_eq!(log.append("y").await, Ok(last + 1));
}

#[tokio::test]
async fn records_may_be_empty_or_have_16_mib() {
    let Lab { bucket, .. } = Lab::new().await;
    let log = bucket.log("orders", TOKEN).await.unwrap();
    let max = 16 << 20;
    assert_eq!(log.append(vec![7; max + 1]).await, Err(Error::TooLarge { bytes: max + 1, max }));
    assert!(matches!(log.append_all(std::iter::repeat("")).await, Err(Error::TooLarge { .. })));

    assert_eq!(log.append_all([""; 0]).await, Ok(0));
    assert_eq!(log.append_all(["", ""]).await, Ok(2));
    assert_eq!(log.append(vec![7; max]).await, Ok(3));
    let mut reader = bucket.reader("orders");
    for length in [0, 0, max] {
        assert_eq!(reader.follow().await.unwrap().data.len(), length);
    }
}

#[tokio::test]
async fn no_name_reaches_the_log_of_another_one() {
    let Lab { bucket, .. } = Lab::new().await;
    for name in ["a", "A", "a/", "a/manifest", "a%2F", "..", "../logs/a", " ", "\0", "\u{e4}?#"] {
        assert_eq!(bucket.log(name, TOKEN).await.unwrap().append(name).await, Ok(1), "{name}");
    }
    for name in [String::new(), "x".repeat(256), "/".repeat(86)] {
        assert!(matches!(bucket.log(&name, TOKEN).await, Err(Error::Invalid { .. })));
    }
}

#[tokio::test]
async fn a_read_only_bucket_reads_and_fences_nobody() {
    let lab = Lab::new().await;
    let log = lab.fill().await;
    let mut config = config();
    config.is_read_only = true;

    let bucket = Bucket::open(lab.store, config).await.unwrap();
    assert!(matches!(bucket.log("orders", TOKEN).await, Err(Error::Invalid { .. })));
    assert!(matches!(bucket.election("billing").campaign().await, Err(Error::Invalid { .. })));
    assert_eq!(log.append("r8").await, Ok(8));
    assert_eq!(read_all(&mut bucket.reader("orders").starting_at(7)).await.unwrap(), "r7 r8");
}

#[test]
fn the_handles_need_no_runtime() {
    futures::executor::block_on(async {
        let Lab { bucket, .. } = Lab::new().await;
        let lock = bucket.election("billing").campaign().await.unwrap();
        bucket.log("orders", TOKEN).await.unwrap().append("r1").await.unwrap();
        assert_eq!(read_all(&mut bucket.reader("orders")).await.unwrap(), "r1");
        lock.unlock().await.unwrap();
    });
}

#[tokio::test]
async fn a_former_leader_can_neither_open_the_log_nor_disturb_its_successor() {
    let lab = Lab::new().await;
    let election = lab.bucket.election("billing");
    let former = election.campaign().await.unwrap();
    let former_token = former.token();
    former.unlock().await.unwrap();
    let leader = election.campaign().await.unwrap();
    let log = lab.bucket.log("orders", leader.token()).await.unwrap();

    let fence = lab.get("logs/orders/fence").await;
    assert_eq!(lab.bucket.log("orders", former_token).await.unwrap_err(), Error::Fenced);
    assert_eq!(lab.get("logs/orders/fence").await, fence);
    assert_eq!(log.append("r1").await, Ok(1));
}
