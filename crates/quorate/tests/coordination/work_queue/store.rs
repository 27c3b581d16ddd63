//! The state of the queues without a node: its clock, its limits, and its stored form.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use quorate::coordination::{
    JobId, QueueAction, QueueAnswer, QueueCommand, QueueError, QueueStore, Receipt,
};
use quorate::{StateMachine as _, internal};

use super::limits;

pub(crate) fn on(name: &str, action: QueueAction) -> QueueCommand {
    QueueCommand::Queue { name: name.into(), action }
}

pub(crate) fn send(key: Option<&str>, delay_millis: u64) -> QueueAction {
    QueueAction::Send {
        body: Bytes::from_static(&[7]),
        key: key.map(Into::into),
        delay_millis,
        fingerprint: None,
    }
}

pub(crate) fn receipt(job: u64, number: u64) -> Receipt {
    rmp_serde::from_slice(&rmp_serde::to_vec(&(job, number)).unwrap()).unwrap()
}

pub(crate) const fn tick(ticks: u64, millis: u64) -> QueueCommand {
    QueueCommand::Tick { ticks, millis, last_number: u64::MAX }
}

#[test]
fn late_and_concurrent_ticks_end_no_timer_early() {
    let mut store = QueueStore::default();
    store.apply(on("q", send(None, 1000))).unwrap();
    // This tick was measured before the job existed, so the next one also covers earlier time.
    let late = QueueCommand::Tick { ticks: 0, millis: 0, last_number: 0 };
    for command in [late, tick(1, 5000), tick(2, 600), tick(2, 600), tick(3, 400)] {
        store.apply(command).unwrap();
        assert_eq!(store.stats("q").ready, 0);
    }
    store.apply(tick(4, 1)).unwrap();
    assert_eq!(store.stats("q").ready, 1);
}

#[test]
fn a_key_adds_one_job_in_five_minutes() {
    let mut store = QueueStore::default();
    let once = |name| on(name, send(Some("key"), 0));
    store.apply(on("q", QueueAction::SetLimits(limits(1, 1)))).unwrap();
    let first = store.apply(once("q")).unwrap();
    assert_ne!(store.apply(once("other")).unwrap(), first);
    for command in [tick(0, 0), on("q", QueueAction::Purge), tick(1, 300_000)] {
        store.apply(command).unwrap();
        store = internal::decode_snapshot(internal::encode_snapshot(store).unwrap()).unwrap();
        assert_eq!(store.apply(once("q")).unwrap(), first);
    }
    store.apply(tick(2, 1)).unwrap();
    assert_ne!(store.apply(once("q")).unwrap(), first);
}

#[test]
fn the_keys_of_one_queue_leave_room_for_the_others() {
    let mut store = QueueStore::default();
    let mut one_key = limits(1, 9);
    one_key.max_keys = 1;
    store.apply(on("q", QueueAction::SetLimits(one_key))).unwrap();
    for (name, key) in [("other", Some("b")), ("q", Some("a")), ("q", Some("a")), ("q", None)] {
        store.apply(on(name, send(key, 0))).unwrap();
    }
    let second = on("q", send(Some("b"), 0));
    assert_eq!(store.apply(second.clone()), Err(QueueError::TooManyKeys { max: 1 }));
    for command in [tick(0, 0), tick(1, 300_001), second] {
        store.apply(command).unwrap();
    }
}

#[test]
fn bytes_and_queues_are_limited_and_freed() {
    let mut store = QueueStore::default();
    let large = QueueAction::Send {
        body: vec![0; 256 << 10].into(),
        key: None,
        delay_millis: 0,
        fingerprint: None,
    };
    let mut fill = |name| (0..2000).find_map(|_| store.apply(on(name, large.clone())).err());
    for name in ["a", "b", "c", "d"] {
        assert!(matches!(fill(name), Some(QueueError::Full { jobs: 1022, .. })));
    }
    assert!(matches!(fill("e"), Some(QueueError::NoSpace { .. })));
    store.apply(on("a", QueueAction::Purge)).unwrap();
    for name in 3..4096 {
        store.apply(on(&name.to_string(), send(None, 0))).unwrap();
    }
    assert_eq!(store.apply(on("a", large.clone())), Err(QueueError::TooManyQueues { max: 4096 }));
    store.apply(on("3", large)).unwrap();
}

#[test]
fn ids_do_not_repeat_after_a_restore() {
    let mut store = QueueStore::default();
    store.after_restore(UNIX_EPOCH + Duration::from_secs(1));
    assert_eq!(store.apply(on("q", send(None, 0))), Ok(QueueAnswer::Sent(JobId(1_000_001))));
}

/// The file has each command with its answer, and then a state with each stage. Never edit it.
#[test]
fn commands_answers_and_states_keep_their_bytes() {
    let receive = QueueAction::Receive { timeout_millis: 1000 };
    let actions = [
        QueueAction::Purge,
        QueueAction::SetLimits(limits(2, 4)),
        send(None, 0),
        receive.clone(),
        QueueAction::Nack { receipt: receipt(1, 2), delay_millis: 0 },
        receive.clone(),
        QueueAction::Extend { receipt: receipt(1, 4), timeout_millis: 2000 },
        QueueAction::Reject { receipt: receipt(1, 4), reason: "why".to_owned() },
        QueueAction::Ack { receipt: receipt(1, 4) },
        QueueAction::RequeueDead { first: JobId(2), end: JobId(3) },
        QueueAction::PurgeDead { first: JobId(2), end: JobId(3) },
        send(Some("key"), 500),
        send(None, 0),
        send(None, 0),
        send(None, 0),
    ];
    let mut store = QueueStore::default();
    let mut bytes = Vec::new();
    for command in actions.map(|it| on("q", it)).into_iter().chain([tick(0, 9), on("q", receive)]) {
        let encoded = internal::encode_value(&command).unwrap();
        let answer = store.apply(internal::decode_value(&encoded).unwrap());
        let encoded_answer = internal::encode_value(&answer).unwrap();
        assert_eq!(internal::decode_value(&encoded_answer), Ok(answer));
        bytes.extend([encoded, encoded_answer].concat());
    }
    let stats = store.stats("q");
    assert_eq!([stats.ready, stats.delayed, stats.in_flight, stats.dead], [1; 4]);
    let start = bytes.len();
    bytes.extend(internal::encode_value(&store).unwrap());
    let stored = std::fs::read("tests/vectors/coordination/queues_1").unwrap();
    assert_eq!(bytes, stored);
    assert_eq!(internal::decode_value::<QueueStore>(&stored[start..]).unwrap().stats("q"), stats);
}
