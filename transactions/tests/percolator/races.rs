//! Schedules in which one request is late.

use std::time::Duration;

use quorate_transactions::percolator::{
    Answer, Call, Caller as _, Client, ClientId, Conflict, Error, Isolation, KeyRange, Reply,
    Request, Response, Write,
};

use super::network::{Fate, Network, bytes, show};

#[test]
fn a_client_that_dies_after_any_request_leaves_all_writes_or_none() {
    let mut outcomes = Vec::new();
    for survived in 0..=8 {
        let mut network = Network::new();
        network.write(&[("1", "old"), ("2", "old")]).unwrap();
        let mut client = network.committing(&[("1", "new"), ("2", "new"), ("3", "new")]);
        for _ in 0..survived {
            if let Some(request) = client.poll_request() {
                network.carry(&mut client, request, Fate::Answered);
            }
        }
        network.restart();
        outcomes.push(network.content());
        network.write(&[("1", "x"), ("2", "x"), ("3", "x")]).unwrap();
    }
    // Three prewrites and a timestamp come before the commit of the primary.
    assert_eq!(outcomes[..5], ["1=old 2=old"; 5]);
    assert_eq!(outcomes[5..], ["1=new 2=new 3=new"; 4]);
}

#[test]
fn a_late_prewrite_of_the_primary_cannot_revive_its_transaction() {
    let mut network = Network::new();
    let mut slow = network.committing(&[("1", "new"), ("2", "new")]);
    let mut late = network.run_until(&mut slow, |request| request.key == "1");
    assert_eq!(network.content(), "empty");

    network.carry(&mut slow, late.pop_front().unwrap(), Fate::Answered);
    assert_eq!(network.answer(&mut slow), Err(Conflict::Expired.into()));
    assert_eq!(network.content(), "empty");
}

#[test]
fn a_reader_waits_for_a_live_lock_and_does_not_abort_its_owner() {
    // The reader meets the primary, or a secondary whose primary is locked or still on its way.
    let is_primary: fn(&Request) -> bool = |request| request.key == "1";
    let cases = [("2", is_primary), ("1", is_commit), ("2", is_commit)];
    for (key, is_late) in cases {
        let mut network = Network::new();
        let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
        let mut late = network.run_until(&mut writer, is_late);
        let mut reader = network.begin(Isolation::Snapshot);
        reader.get(network.now, [bytes(key)]).unwrap();
        network.run_until(&mut reader, |_| false);
        assert_eq!(reader.poll_answer(), None);

        network.carry(&mut writer, late.pop_front().unwrap(), Fate::Answered);
        assert!(matches!(network.answer(&mut writer), Ok(Answer::Committed(_))));
        assert!(network.answer(&mut reader).is_ok());
    }
}

#[test]
fn a_primary_lock_that_was_extended_outlives_its_secondaries() {
    let mut network = Network::new();
    network.config.max_batch_requests = 1;
    let mut writer = network.committing(&["1", "2", "3", "4", "5", "6"].map(|key| (key, "new")));
    let is_prewrite = |it: &Request| matches!(it.call, Call::Write(Write::Prewrite { .. }));
    // Each prewrite takes less than a life, and all together take much longer.
    while let Some(request) = network.run_until(&mut writer, is_prewrite).pop_front() {
        network.now = network.now + Duration::from_secs(2);
        let mut reader = network.begin(Isolation::Snapshot);
        reader.get(network.now, [bytes("2")]).unwrap();
        network.run_until(&mut reader, |_| false);
        network.carry(&mut writer, request, Fate::Answered);
    }
    assert!(matches!(writer.poll_answer(), Some(Ok(Answer::Committed(_)))));
}

#[test]
fn a_snapshot_from_before_the_last_prewrite_sees_no_part_of_the_commit() {
    let mut network = Network::new();
    network.config.max_batch_requests = 1;
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    let mut late = network.run_until(&mut writer, |request| request.key == "2");
    let mut reader = network.begin(Isolation::Snapshot);
    assert_eq!(network.get(&mut reader, "2"), Ok(None));

    network.carry(&mut writer, late.pop_front().unwrap(), Fate::Answered);
    network.answer(&mut writer).unwrap();
    assert_eq!(network.get(&mut reader, "1"), Ok(None));
    assert_eq!(network.content(), "1=new 2=new");
}

#[test]
fn a_commit_between_the_locks_and_the_timestamp_fails_the_validation() {
    let mut network = Network::new();
    let mut first = reading_then_committing(&mut network, "1", "2");
    let is_timestamp = |request: &Request| matches!(request.call, Call::Timestamp { .. });
    let mut late = network.run_until(&mut first, is_timestamp);
    network.write(&[("1", "other")]).unwrap();
    network.carry(&mut first, late.pop_front().unwrap(), Fate::Answered);
    assert_eq!(network.answer(&mut first), Err(Conflict::Serialization.into()));
}

#[test]
fn two_transactions_that_validate_each_others_locks_do_not_both_commit() {
    let mut network = Network::new();
    let mut first = reading_then_committing(&mut network, "1", "2");
    let mut second = reading_then_committing(&mut network, "2", "1");
    assert_eq!(network.run_until(&mut first, is_commit).len(), 1);
    assert_eq!(network.answer(&mut second), Err(Conflict::Serialization.into()));
}

#[test]
fn of_two_writers_that_hold_each_others_keys_the_older_one_commits() {
    let mut network = Network::new();
    let mut older = network.committing(&[("1", "older"), ("2", "older")]);
    let mut younger = network.committing(&[("1", "younger"), ("2", "younger")]);
    let mut of_older = network.run_until(&mut older, |request| request.key == "2");
    let mut of_younger = network.run_until(&mut younger, |request| request.key == "1");
    network.carry(&mut older, of_older.pop_front().unwrap(), Fate::Answered);
    network.run_until(&mut older, |_| false);
    network.carry(&mut younger, of_younger.pop_front().unwrap(), Fate::Answered);
    assert_eq!(network.answer(&mut younger), Err(Conflict::Write { key: bytes("1") }.into()));
    network.answer(&mut older).unwrap();
    assert_eq!(network.content(), "1=older 2=older");
    assert!(network.now.as_nanos() < 1_000_000_000, "no lock has to expire");
}

#[test]
fn a_scan_resolves_the_lock_of_a_key_without_a_version() {
    let mut network = Network::new();
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    network.run_until(&mut writer, |request| is_commit(request) && request.key == "2");
    let mut reader = network.begin(Isolation::Snapshot);
    assert_eq!(show(&network.scan(&mut reader, KeyRange::default(), 9).unwrap()), "1=new 2=new");
}

#[test]
fn a_collection_keeps_an_outcome_until_its_locks_are_resolved() {
    let mut network = Network::new();
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    network.run_until(&mut writer, |request| is_commit(request) && request.key == "2");
    network.write(&[("1", "newer")]).unwrap();
    network.collect(Duration::ZERO);
    assert_eq!(network.content(), "1=newer 2=new");
}

#[test]
fn a_collection_keeps_the_outcome_of_a_commit_after_its_horizon() {
    let mut network = Network::new();
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    network.now = network.now + Duration::from_secs(1);
    let mut late = network.run_until(&mut writer, is_commit);
    let decision = late.pop_front().unwrap();
    network.carry(&mut writer, decision.clone(), Fate::AnswerLost);
    network.write(&[("1", "newer")]).unwrap();

    // The horizon lies between the start and the commit.
    network.collect(Duration::from_millis(500));
    network.carry(&mut writer, decision, Fate::Answered);
    assert!(matches!(network.answer(&mut writer), Ok(Answer::Committed(_))));
}

#[test]
fn a_commit_whose_outcome_was_collected_is_unknown_and_not_aborted() {
    let mut network = Network::new();
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    let decision = network.run_until(&mut writer, is_commit).pop_front().unwrap();
    network.carry(&mut writer, decision.clone(), Fate::AnswerLost);
    network.write(&[("1", "newer")]).unwrap();
    network.collect(Duration::ZERO);
    network.carry(&mut writer, decision, Fate::Answered);
    assert_eq!(network.answer(&mut writer), Err(Error::Unknown));
    assert_eq!(network.content(), "1=newer 2=new");
}

#[test]
fn a_transaction_from_before_the_horizon_cannot_miss_a_collected_deletion() {
    let mut network = Network::new();
    network.write(&[("1", "old")]).unwrap();
    let mut overwriter = network.committing(&[("1", "late")]);
    let mut scanner = network.begin(Isolation::Serializable);
    let first_shard = KeyRange { first: bytes(""), end: Some(bytes("2")) };
    network.scan(&mut scanner, first_shard.clone(), 9).unwrap();
    let mut deleter = network.begin(Isolation::Snapshot);
    deleter.delete(bytes("1")).unwrap();
    deleter.commit(network.now).unwrap();
    network.answer(&mut deleter).unwrap();
    scanner.put(bytes("3"), bytes("seen")).unwrap();
    scanner.commit(network.now).unwrap();
    let is_scan = |request: &Request| matches!(request.call, Call::Scan { .. });
    let validation = network.run_until(&mut scanner, is_scan).pop_front().unwrap();
    let mut reader =
        Client::begin_at(network.config, ClientId(99), network.now, scanner.snapshot());
    network.answer(&mut reader).unwrap();

    let too_old = Error::from(Conflict::TooOld { limit: network.collect(Duration::ZERO) });
    assert_eq!(network.answer(&mut overwriter), Err(too_old.clone()));
    assert_eq!(network.scan(&mut reader, first_shard, 9), Err(too_old.clone()));
    network.carry(&mut scanner, validation, Fate::Answered);
    assert_eq!(network.answer(&mut scanner), Err(too_old));
    assert_eq!(network.bytes(), 0);
}

#[test]
fn repeated_requests_of_an_ended_transaction_change_nothing() {
    let mut network = Network::new();
    let mut writer = network.committing(&[("1", "new"), ("2", "new")]);
    let mut sent = Vec::new();
    let note = |request: &Request| {
        sent.push(request.clone());
        Fate::Answered
    };
    let Ok(Answer::Committed(at)) = network.run(&mut writer, Client::poll_answer, note) else {
        panic!("the commit has failed");
    };
    network.write(&[("1", "newer"), ("2", "newer")]).unwrap();
    let records = network.logs.clone();
    for request in sent.into_iter().filter(|it| matches!(it.call, Call::Write(_))) {
        assert_eq!(network.serve(request), Reply::Row(Response::Committed(at)));
    }
    assert_eq!(network.logs, records);
}

#[test]
fn a_snapshot_validates_only_the_keys_that_it_names() {
    for (changed, result) in [("1", Err(Conflict::Serialization.into())), ("2", Ok(()))] {
        let mut network = Network::new();
        let mut client = network.begin(Isolation::Snapshot);
        network.get(&mut client, "2").unwrap();
        client.validate(bytes("1")).unwrap();
        client.put(bytes("3"), bytes("new")).unwrap();
        network.write(&[(changed, "other")]).unwrap();
        client.commit(network.now).unwrap();
        assert_eq!(network.answer(&mut client).map(drop), result);
    }
}

#[test]
fn a_scan_that_has_found_nothing_is_validated() {
    let mut network = Network::new();
    let mut client = network.begin(Isolation::Serializable);
    network.scan(&mut client, KeyRange { first: bytes("4"), end: None }, 9).unwrap();
    client.put(bytes("1"), bytes("new")).unwrap();
    network.write(&[("5", "other")]).unwrap();
    client.commit(network.now).unwrap();
    assert_eq!(network.answer(&mut client), Err(Conflict::Serialization.into()));
}

#[test]
fn a_validation_continues_in_the_later_shards_of_its_range() {
    let mut network = Network::new();
    let mut client = network.begin(Isolation::Serializable);
    network.scan(&mut client, KeyRange::default(), 9).unwrap();
    client.put(bytes("1"), bytes("new")).unwrap();
    network.write(&[("9", "other")]).unwrap();
    client.commit(network.now).unwrap();
    assert_eq!(network.answer(&mut client), Err(Conflict::Serialization.into()));
}

fn reading_then_committing(network: &mut Network, read: &str, written: &str) -> Client {
    let mut client = network.begin(Isolation::Serializable);
    network.get(&mut client, read).unwrap();
    client.put(bytes(written), bytes("new")).unwrap();
    client.commit(network.now).unwrap();
    client
}

fn is_commit(request: &Request) -> bool {
    matches!(request.call, Call::Write(Write::Commit { .. }))
}
