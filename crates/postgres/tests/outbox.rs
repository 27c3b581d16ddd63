//! The outbox and its relays.

use std::time::Duration;

use quorate_postgres::Error;
use quorate_postgres::outbox::{Config, Relay};

use crate::lab::{Lab, ODD, POSITION_ZERO, has_metric, holds_soon, pause, short_lease, soon};
use crate::script::{Batches, relay};

const STATUS: &str =
    "select sent % 1000, unsent, last_error from quorate.relay_status order by name";

#[tokio::test]
async fn only_committed_events_arrive_and_as_they_are() {
    let Some(lab) = Lab::new().await else { return };
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let mut tx = lab.begin().await;
    lab.database.publish(&mut tx, "topic", "key", "rolled back").await.unwrap();
    tx.rollback().await.unwrap();

    let mut tx = lab.begin().await;
    let mut publish = async |topic: &str, key: &[u8], payload: &[u8]| {
        lab.database.publish(&mut tx, topic, key, payload).await
    };
    let long = vec![0; (1 << 20) + 1];
    assert!(matches!(publish("a\0", b"", b"").await, Err(Error::Invalid(_))));
    assert!(matches!(publish("", &long[..1025], b"").await, Err(Error::TooLarge { .. })));
    assert!(matches!(publish("", b"", &long).await, Err(Error::TooLarge { .. })));
    publish("it's \u{1f375}", ODD, ODD).await.unwrap();
    tx.commit().await.unwrap();
    let [event] = &batches.next().await.argument[..] else { panic!("not one event") };
    assert_eq!((event.position, event.topic.as_str()), (POSITION_ZERO + 1, "it's \u{1f375}"));
    assert_eq!([&event.key, &event.payload], [ODD, ODD]);
}

#[tokio::test]
async fn a_late_commit_is_not_lost_and_holds_up_nothing() {
    let Some(lab) = Lab::new().await else { return };
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let mut slow = lab.begin().await;
    lab.database.publish(&mut slow, "topic", "other key", "slow").await.unwrap();
    lab.publish(&["quick"]).await;
    batches.accept("1=quick").await;
    slow.commit().await.unwrap();
    batches.accept("2=slow").await;
}

#[tokio::test]
async fn events_have_the_order_of_the_changes_and_not_of_the_transactions() {
    let Some(lab) = Lab::new().await else { return };
    let mut older = lab.begin().await;
    sqlx::query("insert into effects values (0)").execute(&mut *older).await.unwrap();
    lab.publish(&["first"]).await;
    lab.database.publish(&mut older, "topic", "key", "second").await.unwrap();
    older.commit().await.unwrap();
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.accept("1=first 2=second").await;
}

#[tokio::test]
async fn events_have_the_order_of_the_changes_even_if_they_are_published_first() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("insert into effects values (0)").await;
    let mut transactions = Vec::new();
    for change in [1, 2] {
        let mut tx = lab.begin().await;
        for part in ["a", "b"] {
            lab.database.publish(&mut tx, "topic", "key", format!("{change}{part}")).await.unwrap();
        }
        transactions.push((change, tx));
    }

    for (change, mut tx) in transactions.into_iter().rev() {
        sqlx::query("update effects set change = $1").bind(change).execute(&mut *tx).await.unwrap();
        tx.commit().await.unwrap();
    }
    assert_eq!(lab.effects().await, "1");
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.accept("1=2a 2=2b 3=1a 4=1b").await;
}

#[tokio::test]
async fn publishing_neither_conflicts_nor_needs_a_right_at_the_commit() {
    let Some(lab) = Lab::new().await else { return };
    lab.run("create role visitor; grant visitor to shop; analyze quorate.outbox").await;
    let mut open = Vec::new();
    for payload in ["a", "b", "c"] {
        let begin = lab.database.pool().begin_with("begin isolation level serializable");
        let mut tx = begin.await.unwrap();
        lab.database.publish(&mut tx, "topic", "key", payload).await.unwrap();
        sqlx::query("set local role visitor").execute(&mut *tx).await.unwrap();
        open.push(tx);
    }
    for tx in open {
        tx.commit().await.unwrap();
    }
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.accept("1=a 2=b 3=c").await;
}

#[tokio::test]
async fn positions_are_committed_before_they_are_sent() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let _sending = batches.expect("1=a").await;
    assert_eq!(lab.show("select position % 1000 from quorate.events").await, "1");
    assert_eq!(lab.show(STATUS).await, "0|1|");
}

#[tokio::test]
async fn a_second_relay_waits_until_the_first_has_stopped() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let (first, mut first_batches) = relay(&lab.database, |_| {}).await;
    let sending = first_batches.expect("1=a").await;
    lab.publish(&["b"]).await;
    let (_second, mut batches) = relay(&lab.database, |_| {}).await;
    batches.expect_none().await;
    tokio::join!(soon(first.stop()), async { sending.answer(()) });
    batches.accept("2=b").await;
}

#[tokio::test]
async fn a_slow_delivery_renews_its_lease_and_is_dropped_without_it() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let database = lab.replica(short_lease).await;
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    let sending = batches.expect("1=a").await;
    let end = lab.show("select lease_until from quorate.relays").await;
    lab.until(&format!("select lease_until > '{end}' from quorate.relays"), "t").await;
    batches.expect_none().await;
    lab.run("update quorate.relays set owner = 0, lease_until = 'infinity'").await;
    sending.until_dropped().await;
}

#[tokio::test]
async fn a_replaced_relay_cannot_move_the_cursor() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let (_old, mut old_batches) = relay(&lab.database, |_| {}).await;
    let late = old_batches.expect("1=a").await;
    lab.run("update quorate.relays set lease_until = now()").await;
    let (_new, mut batches) = relay(&lab.replica(|_| {}).await, |_| {}).await;
    let _sending = batches.expect("1=a").await;
    late.answer(());
    assert!(holds_soon(async || has_metric(&lab.database, "lost_leases_total 1").await).await);
    assert_eq!(lab.show(STATUS).await, "0|1|");
}

#[tokio::test]
async fn a_smaller_batch_is_sent_after_a_panic_a_timeout_and_an_error() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a", "b"]).await;
    let (mut batches, send) = Batches::new();
    let mut is_first = true;
    let send = move |events| {
        assert!(!std::mem::take(&mut is_first), "a deliberate panic");
        send(events)
    };
    let mut config = Config::new("broker");
    config.send_timeout = Duration::from_millis(50);
    let impatient = Relay::start(&lab.database, config, send).await.unwrap();
    batches.expect("1=a").await.until_dropped().await;
    soon(impatient.stop()).await;

    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.expect("1=a").await.fail("no\0broker");
    let sending = batches.expect("1=a").await;
    assert_eq!(lab.show(STATUS).await, "0|2|no\\u{0}broker");
    assert_eq!(lab.database.problems(), ["relay broker: event 8000000000000001: no\0broker"]);
    sending.answer(());
    batches.accept("2=b").await;
    lab.until(STATUS, "2|0|").await;
    assert_eq!(lab.database.problems(), [""; 0]);
}

#[tokio::test]
async fn a_replica_that_cannot_send_makes_way_for_another() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a"]).await;
    let send = |_| async { Err("no route".into()) };
    let _cut_off = Relay::start(&lab.database, Config::new("broker"), send).await.unwrap();
    lab.until(STATUS, "0|1|no route").await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.accept("1=a").await;
}

#[tokio::test]
async fn batches_keep_their_limits_and_each_name_gets_all_events() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a", "b", "c", "too long", "ddd", "e"]).await;
    for name in ["numbers the events", "only reads them"] {
        let (_relay, mut batches) = relay(&lab.database, |config| {
            config.name = name.into();
            config.max_batch = 2;
            config.max_batch_bytes = 4;
        })
        .await;
        for batch in ["1=a 2=b", "3=c", "4=too long", "5=ddd 6=e"] {
            batches.accept(batch).await;
        }
    }
    lab.until(STATUS, "6|0| 6|0|").await;
}

#[tokio::test]
async fn an_operator_skips_and_repeats_events() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["poison", "b"]).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let sending = batches.expect("1=poison 2=b").await;
    lab.run("update quorate.relay_status set sent = 8e15 + 1").await;
    sending.fail("too large");
    let sending = batches.expect("2=b").await;
    lab.run("update quorate.relay_status set sent = 0").await;
    sending.answer(());
    batches.accept("1=poison 2=b").await;
    // A typing error skips no later event.
    pause(50).await;
    lab.run("update quorate.relay_status set sent = 8e15 + 2000").await;
    lab.publish(&["c"]).await;
    batches.accept("3=c").await;
}
