//! The rules, the limits and the stored form of the coordinator in `streams`.

use std::time::Duration;

use quorate_transactions::Certainty as _;
use quorate_transactions::Decision::{Abort, Commit};
use quorate_transactions::streams::CallError::{
    Ended, Fenced, Full, NotEnlisted, OutOfOrder, TooLarge, Unknown,
};
use quorate_transactions::streams::{Call, Coordinator, Producer, Serial};

#[test]
fn a_commit_is_remembered_until_each_log_has_confirmed_it() {
    let mut coordinator = with_open_transaction();
    assert_eq!(coordinator.enlist(NOW, &call(1), &[OTHER_LOG]), Ok(Serial(1)));
    assert_eq!(coordinator.end(&call(2), Commit), Ok(Some(Serial(1))));
    coordinator.init(NAME, None, TIMEOUT, 8).unwrap();
    assert_eq!(unconfirmed_logs(&coordinator), [LOG, OTHER_LOG]);

    coordinator.confirm(NOW, LOG, &[Serial(1)]);
    coordinator.confirm(NOW, OTHER_LOG, &[Serial(2)]);
    assert_eq!(unconfirmed_logs(&coordinator), [OTHER_LOG]);
    assert_eq!(coordinator.decision(OTHER_LOG, Serial(1)), Some(Commit));

    // A forced take-over has lost the marker, but not the writes.
    assert_eq!(coordinator.decision(LOG, Serial(1)), Some(Commit));
}

#[test]
fn confirmed_commits_are_told_from_aborts_for_a_week() {
    const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1000;
    let decisions = [Commit, Commit, Commit, Abort, Commit, Commit, Abort, Commit];
    let mut coordinator = Coordinator::default();
    coordinator.init(NAME, None, TIMEOUT, 7).unwrap();
    for (round, decision) in (0..).zip(decisions) {
        coordinator.enlist(NOW, &call(2 * round), &[LOG]).unwrap();
        coordinator.end(&call(2 * round + 1), decision).unwrap();
    }
    let decisions_of =
        |it: &Coordinator| [1, 2, 3, 4, 5, 6, 7, 8].map(|n| it.decision(LOG, Serial(n)).unwrap());

    coordinator.confirm(NOW, LOG, &[3, 1, 2, 4, 7].map(Serial));
    coordinator.confirm(NOW + WEEK_MS, LOG, &[6, 5].map(Serial));
    assert_eq!(decisions_of(&coordinator), decisions);

    coordinator.confirm(NOW + WEEK_MS + 1, LOG, &[Serial(8)]);
    assert_eq!(decisions_of(&coordinator)[..3], [Abort; 3]);
    assert_eq!(decisions_of(&coordinator)[3..], decisions[3..]);
}

#[test]
fn a_confirmation_without_a_time_keeps_nothing() {
    let mut coordinator = with_open_transaction();
    coordinator.end(&call(1), Commit).unwrap();
    coordinator.confirm(0, LOG, &[Serial(1)]);

    // A late write opens the transaction again, and must not hang.
    assert_eq!(coordinator.decision(LOG, Serial(1)), Some(Abort));
}

#[test]
fn a_stale_state_decides_neither_open_nor_future_transactions() {
    let coordinator = with_open_transaction();
    assert_eq!(coordinator.decision(LOG, Serial(1)), None);
    assert_eq!(coordinator.decision(LOG, Serial(2)), None);
}

#[test]
fn a_successor_fences_every_call_and_aborts_the_transaction() {
    let mut coordinator = with_open_transaction();
    assert_eq!(coordinator.init(NAME, None, TIMEOUT, 8), Ok(SECOND));
    assert_eq!(coordinator.decision(LOG, Serial(1)), Some(Abort));
    coordinator.enlist(NOW, &Call { producer: SECOND, ..call(0) }, &[LOG]).unwrap();

    // These numbers would be right for the successor.
    let before = coordinator.clone();
    assert_eq!(coordinator.enlist(NOW, &call(1), &[LOG]), Err(Fenced));
    assert_eq!(coordinator.attach(&call(0)), Err(Fenced));
    assert_eq!(coordinator.end(&call(1), Commit), Err(Fenced));
    assert_eq!(coordinator.admit(NAME, FIRST, LOG), Err(Fenced));
    assert_eq!(coordinator.init(NAME, Some(FIRST), TIMEOUT, 9), Err(Fenced));
    assert_eq!(coordinator, before);
}

#[test]
fn a_repeated_init_of_a_running_producer_aborts_nothing() {
    let mut coordinator = with_open_transaction();
    assert_eq!(coordinator.init(NAME, Some(FIRST), TIMEOUT, 8), Ok(SECOND));
    coordinator.enlist(NOW, &Call { producer: SECOND, ..call(0) }, &[LOG]).unwrap();

    assert_eq!(coordinator.init(NAME, Some(FIRST), TIMEOUT, 9), Ok(SECOND));
    assert!(coordinator.is_open(Serial(2)));
}

#[test]
fn a_write_needs_an_open_transaction_with_its_log() {
    let mut coordinator = with_open_transaction();
    assert_eq!(coordinator.admit(NAME, FIRST, LOG).unwrap().serial, Serial(1));
    assert_eq!(coordinator.admit(NAME, FIRST, OTHER_LOG), Err(NotEnlisted));

    coordinator.end(&call(1), Commit).unwrap();
    assert_eq!(coordinator.admit(NAME, FIRST, LOG), Err(NotEnlisted));
    assert_eq!(coordinator.attach(&call(0)), Err(NotEnlisted));
}

#[test]
fn a_ticket_names_the_last_abort_even_after_a_commit() {
    let mut coordinator = with_open_transaction();
    assert_eq!(coordinator.admit(NAME, FIRST, LOG).unwrap().last_abort, None);

    for (number, decision) in [(1, Abort), (3, Commit)] {
        coordinator.end(&call(number), decision).unwrap();
        coordinator.enlist(NOW, &call(number + 1), &[LOG]).unwrap();
        assert_eq!(coordinator.admit(NAME, FIRST, LOG).unwrap().last_abort, Some(Serial(1)));
    }
}

#[test]
fn late_calls_neither_open_nor_end_the_next_transaction() {
    for decision in [Commit, Abort] {
        let mut coordinator = with_open_transaction();
        coordinator.end(&call(1), decision).unwrap();
        assert_eq!(coordinator.enlist(NOW, &call(0), &[LOG]), Err(OutOfOrder { expected: 2 }));

        assert_eq!(coordinator.enlist(NOW, &call(2), &[LOG]), Ok(Serial(2)));
        assert_eq!(coordinator.end(&call(1), decision), Err(OutOfOrder { expected: 3 }));
        assert!(coordinator.is_open(Serial(2)));
    }
}

#[test]
fn a_late_attachment_does_not_join_the_next_transaction() {
    let mut coordinator = with_open_transaction();
    coordinator.end(&call(1), Abort).unwrap();
    coordinator.enlist(NOW, &call(2), &[LOG]).unwrap();

    assert_eq!(coordinator.attach(&call(0)), Err(OutOfOrder { expected: 1 }));
    assert_eq!(coordinator.attach(&call(1)), Ok(Serial(2)));
    assert_eq!(coordinator.attach(&call(1)), Err(OutOfOrder { expected: 2 }));
}

#[test]
fn an_end_can_be_retried_but_not_reversed() {
    for (decision, opposite) in [(Commit, Abort), (Abort, Commit)] {
        let mut coordinator = with_open_transaction();
        coordinator.end(&call(1), decision).unwrap();

        assert_eq!(coordinator.end(&call(2), opposite), Err(Ended));
        assert_eq!(coordinator.end(&call(2), decision), Ok(None));
        assert_eq!(coordinator.decision(LOG, Serial(1)), Some(decision));
    }
}

#[test]
fn a_timeout_ends_the_epoch_and_lets_the_producer_resume() {
    let mut coordinator = with_open_transaction();
    coordinator.expire(NOW + 1000);
    assert_eq!(coordinator.decision(LOG, Serial(1)), Some(Abort));
    assert_eq!(coordinator.enlist(NOW, &call(1), &[LOG]), Err(Fenced));
    assert_eq!(coordinator.init(NAME, Some(FIRST), TIMEOUT, 8), Ok(SECOND));
}

#[test]
fn the_timeout_counts_from_the_first_enlist_in_both_directions() {
    for (now, is_overdue) in
        [(NOW - 1000, true), (NOW - 999, false), (NOW + 999, false), (NOW + 1000, true)]
    {
        let mut coordinator = with_open_transaction();
        coordinator.enlist(NOW + 500, &call(1), &[OTHER_LOG]).unwrap();
        assert_eq!(coordinator.has_overdue(now), is_overdue, "{now}");

        coordinator.expire(now);
        assert_eq!(coordinator.is_open(Serial(1)), !is_overdue, "{now}");
    }
}

#[test]
fn a_deleted_log_has_nothing_to_confirm() {
    let mut coordinator = with_open_transaction();
    coordinator.end(&call(1), Commit).unwrap();
    coordinator.enlist(NOW, &call(2), &[LOG, OTHER_LOG]).unwrap();

    coordinator.retain_logs(|log| log != LOG);
    coordinator.end(&call(3), Commit).unwrap();
    assert_eq!(unconfirmed_logs(&coordinator), [OTHER_LOG]);
}

#[test]
fn a_recovery_keeps_commits_and_aborts_open_and_lost_transactions() {
    let mut coordinator = with_open_transaction();
    coordinator.end(&call(1), Commit).unwrap();
    coordinator.enlist(NOW, &call(2), &[LOG]).unwrap();
    let lost = Serial(1_000_000_000);

    coordinator.recover();
    assert_eq!(coordinator.decision(LOG, Serial(1)), Some(Commit));
    assert_eq!(coordinator.decision(LOG, Serial(2)), Some(Abort));
    assert_eq!(coordinator.decision(LOG, lost), Some(Abort));
    assert_eq!(coordinator.end(&call(3), Commit), Err(Unknown));

    let first_call = register(&mut coordinator, 100);
    assert!(coordinator.enlist(NOW, &first_call, &[LOG]).unwrap() > lost);
}

#[test]
fn a_producer_gets_a_new_id_after_its_last_epoch() {
    let mut coordinator = with_open_transaction();
    for epoch in 1..=32_000 {
        assert_eq!(coordinator.init(NAME, None, TIMEOUT, 8), Ok(Producer { epoch, ..FIRST }));
    }
    let last = Producer { epoch: 32_000, ..FIRST };
    coordinator.enlist(NOW, &Call { producer: last, ..call(0) }, &[LOG]).unwrap();
    let mut expired = coordinator.clone();
    expired.expire(NOW + 1000);

    let renewed = Producer { id: 8, epoch: 0 };
    for mut coordinator in [coordinator, expired] {
        assert_eq!(coordinator.init(NAME, Some(last), TIMEOUT, 8), Ok(renewed));
        assert_eq!(coordinator.init(NAME, Some(last), TIMEOUT, 9), Ok(renewed));
        assert_eq!(coordinator.enlist(NOW, &call(0), &[LOG]), Err(Fenced));
    }
}

#[test]
fn a_name_has_at_most_512_bytes() {
    let mut coordinator = Coordinator::default();
    let refusal = coordinator.init(&"n".repeat(513), None, TIMEOUT, 7);
    assert_eq!(refusal, Err(TooLarge { bytes: 513, max: 512 }));
    assert_eq!(coordinator.init(&"n".repeat(512), None, TIMEOUT, 7), Ok(FIRST));
}

#[test]
fn a_name_beyond_the_limit_replaces_the_longest_idle() {
    let mut coordinator = with_open_transaction();
    let used = register(&mut coordinator, 100);
    let idle = register(&mut coordinator, 101);
    coordinator.enlist(NOW, &used, &[LOG]).unwrap();
    coordinator.end(&Call { number: 1, ..used.clone() }, Commit).unwrap();
    for count in 3..32_768 {
        register(&mut coordinator, 100 + count);
    }
    assert_eq!(coordinator.attach(&idle), Err(NotEnlisted));

    register(&mut coordinator, 99);
    assert_eq!(coordinator.attach(&idle), Err(Unknown));
    assert_eq!(coordinator.attach(&used), Err(NotEnlisted));
    assert_eq!(coordinator.attach(&call(0)), Ok(Serial(1)), "the oldest name is not idle");
}

#[test]
fn the_limit_of_open_transactions_refuses_only_new_ones() {
    let mut coordinator = with_open_transaction();
    for count in 1..4096 {
        let first_call = register(&mut coordinator, 100 + count);
        coordinator.enlist(NOW, &first_call, &[LOG]).unwrap();
    }
    let waiting = register(&mut coordinator, 99);
    assert_eq!(coordinator.enlist(NOW, &waiting, &[LOG]), Err(Full));

    coordinator.enlist(NOW, &call(1), &[OTHER_LOG]).unwrap();
    coordinator.end(&call(2), Commit).unwrap();
    assert_eq!(coordinator.enlist(NOW, &waiting, &[LOG]), Ok(Serial(4097)));
}

#[test]
fn a_log_that_confirms_nothing_blocks_only_its_own_transactions() {
    let mut coordinator = Coordinator::default();
    coordinator.init(NAME, None, TIMEOUT, FIRST.id).unwrap();
    let next = 2 * 65_536;
    for number in (0..next).step_by(2) {
        coordinator.enlist(NOW, &call(number), &[LOG]).unwrap();
        coordinator.end(&call(number + 1), Commit).unwrap();
    }
    assert_eq!(coordinator.enlist(NOW, &call(next), &[OTHER_LOG, LOG]), Err(Full));
    assert_eq!(coordinator.enlist(NOW, &call(next), &[OTHER_LOG]), Ok(Serial(65_537)));

    coordinator.confirm(NOW, LOG, &[Serial(1)]);
    assert_eq!(coordinator.enlist(NOW, &call(next + 1), &[LOG]), Ok(Serial(65_537)));
}

#[test]
fn only_backpressure_and_a_wrong_number_are_worth_a_retry() {
    for error in [Full, OutOfOrder { expected: 1 }] {
        assert!(!error.is_permanent(), "{error}");
    }
    for error in [Unknown, Fenced, NotEnlisted, Ended, TooLarge { bytes: 2, max: 1 }] {
        assert!(error.is_permanent(), "{error}");
    }
}

#[cfg(feature = "serde")]
#[test]
fn the_stored_state_keeps_its_names() {
    let mut coordinator = with_open_transaction();
    let producer = coordinator.init(NAME, Some(FIRST), TIMEOUT, 8).unwrap();
    let resumed = |number| Call { producer, ..call(number) };
    for (number, decision) in [(0, Abort), (2, Commit)] {
        coordinator.enlist(NOW, &resumed(number), &[LOG]).unwrap();
        coordinator.end(&resumed(number + 1), decision).unwrap();
    }
    coordinator.enlist(NOW, &resumed(4), &[OTHER_LOG]).unwrap();

    let stored = concat!(
        r#"{"runs":{"worker":{"producer":{"id":7,"epoch":1},"former":{"id":7,"epoch":0},"#,
        r#""timeout":{"secs":1,"nanos":0},"next_call":5,"next_attachment":1,"open":4,"#,
        r#""last_decision":"commit","last_abort":2,"last_use":6}},"#,
        r#""open":{"4":{"name":"worker","logs":[20],"began_ms":5000,"#,
        r#""timeout":{"secs":1,"nanos":0}}},"unconfirmed":{"10":[3]},"last_serial":4,"uses":6}"#,
    );
    assert_eq!(serde_json::to_string(&coordinator).unwrap(), stored);
    assert_eq!(serde_json::from_str::<Coordinator>(stored).unwrap(), coordinator);
}

#[cfg(feature = "serde")]
#[test]
fn calls_and_their_results_keep_their_names() {
    let stored = r#"{"name":"worker","producer":{"id":7,"epoch":0},"number":3}"#;
    assert_eq!(serde_json::to_string(&call(3)).unwrap(), stored);

    let ticket = with_open_transaction().admit(NAME, FIRST, LOG).unwrap();
    assert_eq!(serde_json::to_string(&ticket).unwrap(), r#"{"serial":1,"last_abort":null}"#);

    for (error, stored) in [
        (Unknown, r#""unknown""#),
        (Fenced, r#""fenced""#),
        (OutOfOrder { expected: 1 }, r#"{"out_of_order":{"expected":1}}"#),
        (NotEnlisted, r#""not_enlisted""#),
        (Ended, r#""ended""#),
        (Full, r#""full""#),
        (TooLarge { bytes: 2, max: 1 }, r#"{"too_large":{"bytes":2,"max":1}}"#),
    ] {
        assert_eq!(serde_json::to_string(&error).unwrap(), stored);
    }
}

/// Returns a coordinator in which call 0 of `FIRST` has opened transaction 1 with `LOG`.
fn with_open_transaction() -> Coordinator {
    let mut coordinator = Coordinator::default();
    assert_eq!(coordinator.init(NAME, None, TIMEOUT, FIRST.id), Ok(FIRST));
    assert_eq!(coordinator.enlist(NOW, &call(0), &[LOG]), Ok(Serial(1)));
    coordinator
}

fn call(number: u64) -> Call {
    Call { name: NAME.to_owned(), producer: FIRST, number }
}

/// Initializes a further name, and returns its first call.
fn register(coordinator: &mut Coordinator, id: u64) -> Call {
    let name = id.to_string();
    let producer = coordinator.init(&name, None, TIMEOUT, id).unwrap();
    Call { name, producer, number: 0 }
}

fn unconfirmed_logs(coordinator: &Coordinator) -> Vec<u64> {
    coordinator.unconfirmed().map(|(log, _)| log).collect()
}

const NAME: &str = "worker";
const FIRST: Producer = Producer { id: 7, epoch: 0 };
const SECOND: Producer = Producer { id: 7, epoch: 1 };

const LOG: u64 = 10;
const OTHER_LOG: u64 = 20;

const NOW: u64 = 5000;
const TIMEOUT: Duration = Duration::from_secs(1);
