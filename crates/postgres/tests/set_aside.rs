//! Batches of which only a part arrives, and events that never do.

use crate::lab::{Lab, has_metric};
use crate::script::relay;

const SET_ASIDE: &str = "select relay, position % 1000, reason from quorate.set_aside_events";

#[tokio::test]
async fn a_repeat_begins_at_the_first_event_without_a_verdict() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a", "b", "c", "d"]).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    let sending = batches.expect("1=a 2=b 3=c 4=d").await;
    sending.argument[0].confirm();
    sending.argument[2].confirm();
    sending.set_aside(3, "refused");

    batches.accept("2=b 3=c").await;
    batches.accept("4=d").await;
    assert_eq!(lab.show(SET_ASIDE).await, "");
}

#[tokio::test]
async fn a_failing_event_is_named_and_an_operator_sets_it_aside() {
    let Some(lab) = Lab::new().await else { return };
    lab.publish(&["a", "poison", "c"]).await;
    let (_relay, mut batches) = relay(&lab.database, |_| {}).await;
    batches.expect("1=a 2=poison 3=c").await.fail("no topic");
    batches.expect("1=a 2=poison").await.fail("no topic");
    batches.accept("1=a").await;
    batches.expect("2=poison 3=c").await.fail("no topic");
    batches.expect("2=poison").await.fail("no topic");
    batches.expect("2=poison").await.fail("no topic");

    let sending = batches.expect("2=poison").await;
    let status =
        "select failed_position % 1000, failures, set_aside, last_error from quorate.relay_status";
    assert_eq!(lab.show(status).await, "2|2||no topic");
    assert_eq!(sending.argument[0].failures(), 2);
    assert_eq!(lab.database.problems(), ["relay broker: event 8000000000000002: no topic"]);

    lab.run("update quorate.relay_status set set_aside = 8e15 + 2").await;
    sending.fail("no topic");
    let sending = batches.expect("3=c").await;
    assert_eq!(sending.argument[0].failures(), 0);
    assert_eq!(lab.show(status).await, "|0||");
    assert_eq!(lab.show(SET_ASIDE).await, "broker|2|an operator has set it aside");
    assert!(has_metric(&lab.database, "set_aside_events 1").await);
}

#[tokio::test]
async fn a_set_aside_event_outlives_the_cleanup_and_returns_only_to_its_relay() {
    let Some(lab) = Lab::new().await else { return };
    let database = lab.replica(|config| config.event_retention = std::time::Duration::ZERO).await;
    lab.publish(&["poison", "b"]).await;
    let (_relay, mut batches) = relay(&database, |_| {}).await;
    let (_other, mut others) = relay(&database, |config| config.name = "other".into()).await;
    others.accept("1=poison 2=b").await;
    let sending = batches.expect("1=poison 2=b").await;
    let id = sending.argument[0].id;
    sending.set_aside(0, "no\0topic");
    batches.accept("2=b").await;

    let status = "select sent % 1000, unsent from quorate.relay_status";
    lab.until(status, "2|0 2|0").await;
    assert_eq!(database.clean().await.unwrap(), 2);
    assert_eq!(lab.show(SET_ASIDE).await, "broker|1|no\\u{0}topic");

    // No relay would send the event of a retired one.
    lab.run("update quorate.set_aside_events set relay = 'retired', command = 'send'").await;
    batches.expect_none().await;
    lab.run("update quorate.set_aside_events set relay = 'broker'").await;
    let sending = batches.expect("3=poison").await;
    assert_eq!(sending.argument[0].id, id);
    sending.answer(());
    lab.publish(&["d"]).await;
    batches.accept("4=d").await;
    others.accept("4=d").await;
    lab.until(status, "4|0 4|0").await;
    assert_eq!(lab.show(SET_ASIDE).await, "");
}
