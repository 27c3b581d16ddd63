//! Wrong calls, limits and costs of a client.

use std::time::Duration;

use quorate_transactions::Bytes;
use quorate_transactions::percolator::{
    Answer, Call, Caller as _, Client, ClientId, Conflict, Error, Isolation, KeyRange, Message,
    Page, Reply, Request, Response, Timestamp, Write,
};

use super::network::{Fate, Network, bytes};
use crate::cluster::encode;

#[test]
fn a_call_above_a_limit_is_refused_and_changes_nothing() {
    let mut network = Network::new();
    network.config.max_key_bytes = 4;
    network.config.max_value_bytes = 200;
    network.config.max_transaction_bytes = 400;
    let mut client = network.begin(Isolation::Serializable);
    client.put(bytes("1"), vec![1; 200].into()).unwrap();
    let before = client.clone();
    let too_large = |what, bytes, max| Err(Error::TooLarge { what, bytes, max });

    assert_eq!(client.put(bytes("12345"), bytes("")), too_large("key", 5, 4));
    assert_eq!(client.get(network.now, [bytes("12345")]), too_large("key", 5, 4));
    assert_eq!(client.put(bytes("2"), vec![1; 201].into()), too_large("value", 201, 200));
    assert_eq!(client.put(bytes("2"), vec![1; 7].into()), too_large("transaction", 401, 400));
    assert_eq!(client, before);

    // The keys that a serializable transaction has read count too.
    network.get(&mut client, "2").unwrap();
    assert_eq!(network.get(&mut client, "3").map(drop), too_large("transaction", 491, 400));
    client.delete(bytes("1")).unwrap();
    assert_eq!(client.bytes(), 2 * 97);
}

#[test]
fn a_transaction_takes_calls_only_between_its_start_and_its_commit() {
    let mut network = Network::new();
    let mut client = Client::begin(network.config, ClientId(1), network.now, Isolation::Snapshot);
    assert_eq!(client.put(bytes("1"), bytes("")), Err(Error::NotOpen));
    network.answer(&mut client).unwrap();
    client.put(bytes("1"), bytes("")).unwrap();
    client.commit(network.now).unwrap();
    assert_eq!(client.get(network.now, [bytes("1")]), Err(Error::NotOpen));
    network.answer(&mut client).unwrap();
    assert_eq!(client.commit(network.now), Err(Error::NotOpen));
}

#[test]
fn only_the_past_can_be_read_and_it_cannot_be_written() {
    let mut network = Network::new();
    let Ok(Answer::Committed(at)) = network.write(&[("1", "old")]) else { panic!("no commit") };
    network.write(&[("1", "new")]).unwrap();
    let mut past = Client::begin_at(network.config, ClientId(98), network.now, at);
    network.answer(&mut past).unwrap();
    assert_eq!(network.get(&mut past, "1"), Ok(Some(bytes("old"))));
    assert_eq!(past.delete(bytes("1")), Err(Error::ReadOnly));

    let mut future = Client::begin_at(network.config, ClientId(99), network.now, Timestamp::MAX);
    assert!(matches!(network.answer(&mut future), Err(Error::Future { .. })));
}

#[test]
fn a_shard_that_does_not_answer_a_prewrite_gives_a_definite_error() {
    let mut network = Network::new();
    let mut client = network.committing(&[("1", "new"), ("2", "new")]);
    let mut attempts = 0;
    let fate = |request: &Request| {
        attempts += usize::from(request.key == "2");
        if request.key == "2" { Fate::AnswerLost } else { Fate::Answered }
    };
    let result = network.run(&mut client, Client::poll_answer, fate);
    assert!(matches!(result, Err(Error::Unavailable { .. })), "{result:?}");
    assert!((5..10).contains(&attempts), "{attempts} attempts in 10 s");
    assert_eq!(network.content(), "empty");
}

#[test]
fn a_commit_whose_reads_were_outdated_fails_without_a_request() {
    let conflicts = [
        (Isolation::Snapshot, "1", Some(Conflict::Write { key: bytes("1") })),
        (Isolation::Snapshot, "2", None),
        (Isolation::Serializable, "2", Some(Conflict::Serialization)),
    ];
    for (isolation, written, conflict) in conflicts {
        let mut network = Network::new();
        let mut client = network.begin(isolation);
        network.write(&[("1", "other")]).unwrap();
        assert_eq!(network.get(&mut client, "1"), Ok(None));
        client.put(bytes(written), bytes("new")).unwrap();
        client.commit(network.now).unwrap();
        assert_eq!(client.poll_request().is_none(), conflict.is_some());
        assert_eq!(client.poll_answer(), conflict.map(|conflict| Err(conflict.into())));
    }
}

#[test]
fn replies_that_arrive_slowly_cause_no_repeats() {
    let mut network = Network::new();
    let keys = Vec::from_iter((0..200).map(|key| key.to_string()));
    let mut client = network.committing(&Vec::from_iter(keys.iter().map(|key| (&key[..], "v"))));
    let mut in_flight = std::collections::VecDeque::new();
    let mut sent = 0;
    while client.poll_timeout().is_some() {
        while let Some(request) = client.poll_request() {
            in_flight.push_back(request);
            sent += 1;
        }
        network.now = network.now + Duration::from_millis(200);
        client.handle_timeout(network.now);
        network.carry(&mut client, in_flight.pop_front().unwrap(), Fate::Answered);
    }
    assert!(matches!(client.poll_answer(), Some(Ok(Answer::Committed(_)))));
    assert_eq!(sent, 2 * 200 + 1);
}

#[test]
fn batches_fit_the_timeout_on_a_slow_link_and_grow_on_a_fast_one() {
    for (bytes_per_second, max_batches) in [(8_000, 400), (100_000_000, 15)] {
        let mut network = Network::new();
        let mut client = network.begin(Isolation::Snapshot);
        for key in 0..2000 {
            client.put(key.to_string().into(), vec![0; 1000].into()).unwrap();
        }
        client.commit(network.now).unwrap();
        let mut batches = 0;
        while client.poll_timeout().is_some() {
            let batch = network.run_until(&mut client, |_| true);
            let size = |it: &Request| encode(&Message::Request(it.clone())).len() as u64;
            let micros = batch.iter().map(size).sum::<u64>() * 1_000_000 / bytes_per_second;
            assert!(Duration::from_micros(micros) < network.config.timeout / 2);
            network.now = network.now + Duration::from_micros(micros);
            for request in batch {
                network.carry(&mut client, request, Fate::Answered);
            }
            batches += 1;
        }
        assert!(matches!(client.poll_answer(), Some(Ok(Answer::Committed(_)))));
        assert!(batches <= max_batches, "{batches} batches");
    }
}

#[test]
fn a_reply_that_does_not_fit_its_request_is_ignored() {
    let mut network = Network::new();
    let mut client = network.begin(Isolation::Snapshot);
    client.scan(network.now, KeyRange { first: bytes("4"), end: Some(bytes("6")) }, 9).unwrap();
    let request = client.poll_request().unwrap();
    let before = client.clone();
    let page = |key: &str, next: &str| {
        let rows = vec![(bytes(key), Response::Value(Bytes::new()))];
        Reply::Page(Page { rows, next: Some(bytes(next)), ..Page::default() })
    };
    let other_kind = Reply::Timestamp(Timestamp::MAX);
    for reply in [other_kind, page("4", "4"), page("4", "6"), page("3", "5"), page("5", "5")] {
        client.handle_reply(network.now, request.id, reply);
        assert_eq!(client, before);
    }
    client.handle_reply(network.now, request.id, page("4", "5"));
    assert!(client.poll_answer().is_some());
}

#[test]
fn a_large_commit_has_one_batch_open_and_answers_before_its_last_one() {
    let mut network = Network::new();
    network.config.max_batch_requests = 10;
    let keys = Vec::from_iter((0..95).map(|key| key.to_string()));
    let mut client = network.committing(&Vec::from_iter(keys.iter().map(|key| (&key[..], "v"))));
    let mut commits = 0;
    while client.poll_answer().is_none() {
        let batch = network.run_until(&mut client, |_| true);
        assert!(batch.len() <= 10);
        for request in batch {
            commits += usize::from(matches!(request.call, Call::Write(Write::Commit { .. })));
            network.carry(&mut client, request, Fate::Answered);
        }
    }
    assert_eq!(commits, 91);
}

#[test]
fn a_scan_passes_deleted_rows_in_few_requests_and_takes_the_room_of_one_range() {
    let mut network = Network::new();
    let mut writer = network.begin(Isolation::Snapshot);
    for key in 40_000..42_000 {
        writer.delete(key.to_string().into()).unwrap();
    }
    for key in 50_000..50_010 {
        writer.put(key.to_string().into(), bytes("v")).unwrap();
    }
    writer.commit(network.now).unwrap();
    network.answer(&mut writer).unwrap();

    let mut client = network.begin(Isolation::Serializable);
    network.requests = 0;
    assert_eq!(network.scan(&mut client, KeyRange::default(), 1).unwrap().len(), 10);
    assert!(network.requests < 25, "{} requests", network.requests);
    assert_eq!(client.bytes(), 96);
}

#[test]
fn a_collection_frees_all_old_versions_of_a_hot_key() {
    let mut network = Network::new();
    network.write(&[("1", "v")]).unwrap();
    let one_version = network.bytes();
    for _ in 0..100 {
        network.write(&[("1", "v")]).unwrap();
    }
    network.collect(Duration::from_secs(600));
    assert!(network.bytes() > 100 * one_version);
    // More than one write of the collector drops.
    for _ in 0..600 {
        network.write(&[("1", "v")]).unwrap();
    }
    network.collect(Duration::ZERO);
    assert!(network.bytes() < 2 * one_version);
    assert_eq!(network.content(), "1=v");
}
