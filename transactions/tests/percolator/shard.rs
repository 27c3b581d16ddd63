//! The log, the oracle and the limits of one shard.

use std::time::Duration;

use quorate_clocks::{ManualSource, Wait};
use quorate_core::{Instant, NodeId, Output, Protocol as _, TimeSource as _, Wall, WriteId};
use quorate_transactions::percolator::{
    Call, ClientId, Error, Isolation, Lock, Message, Owner, Read, Request, RequestId, Shard,
    ShardConfig, Timestamp, TimestampWait, Write,
};

use super::network::{Network, bytes, shard_config};

#[test]
fn timestamps_rise_across_restarts() {
    let mut network = Network::new();
    let mut last = Timestamp::MIN;
    for _ in 0..3 {
        network.now = network.now + Duration::from_secs(5);
        let before = network.begin(Isolation::Snapshot).snapshot();
        network.restart();
        let after = network.begin(Isolation::Snapshot).snapshot();
        assert!(last < before && before < after, "{last}, {before}, {after}");
        last = after;
    }
}

#[test]
fn a_timestamp_of_a_clock_bound_is_not_before_its_request_and_has_passed_when_it_is_used() {
    let clock = ManualSource::new(Wall(100_400_000));
    clock.set_error(Duration::from_millis(2));
    let latest = clock.bound().unwrap().latest;
    let wait = TimestampWait::new(clock.bound().unwrap());
    let nanos = wait.timestamp().millis() * 1_000_000;
    assert!(nanos >= latest.0);
    while wait.poll(clock.bound()) != Wait::Ready {
        clock.advance(Duration::from_micros(100));
    }
    assert!(nanos < clock.bound().unwrap().earliest.0);
}

#[test]
fn a_read_waits_until_the_lock_that_it_shows_is_durable() {
    let now = Instant::default();
    let mut shard = Shard::new(ShardConfig::default(), [], now).unwrap();
    shard.handle_message(now, NodeId(9), request("1", prewrite(1)));
    shard.handle_message(
        now,
        NodeId(9),
        request("1", Call::Read(Read::Get { at: Timestamp::MAX })),
    );
    assert_eq!(count_replies(&mut shard), 0);
    shard.handle_persisted(now, WriteId(2));
    assert_eq!(count_replies(&mut shard), 2);
}

#[test]
fn the_log_stays_short_and_restores_the_same_rows_from_any_obsolete_record() {
    let now = Instant::default();
    let mut config = ShardConfig::default();
    config.checkpoint_after_bytes = 1000;
    let mut shard = Shard::new(config.clone(), [], now).unwrap();
    let mut log = Vec::new();
    for number in 1..200 {
        let at = Timestamp::from_u64(2 * number + 1);
        let commit = Call::Write(Write::Commit { owner: owner(number), at });
        let collect = Call::Write(Write::Collect { horizon: at });
        let key = (number % 5).to_string();
        for call in [prewrite(number), commit, Call::RaiseHorizon(at), collect] {
            shard.handle_message(now, NodeId(9), request(&key, call));
            while let Some(output) = shard.poll_output() {
                if let Output::Persist { write, record } = output {
                    log.push(record);
                    shard.handle_persisted(now, write);
                    // A crash here leaves only the records from the first needed one on.
                    let first = usize::try_from(shard.first_needed().0.max(1) - 1).unwrap();
                    assert!(log.len() - first < 60);
                    let whole = Shard::new(config.clone(), log.clone(), now).unwrap().bytes();
                    for skipped in [first, first.saturating_sub(7)] {
                        let rest = log[skipped..].to_vec();
                        assert_eq!(Shard::new(config.clone(), rest, now).unwrap().bytes(), whole);
                    }
                }
            }
        }
    }
}

#[test]
fn a_shard_refuses_the_log_of_another_one() {
    let mut network = Network::new();
    network.write(&[("2", "v")]).unwrap();
    let error = Shard::new(shard_config(2), network.logs[1].clone(), network.now).unwrap_err();
    assert_eq!(error.found, shard_config(1).keys);
}

#[test]
fn a_shard_ignores_foreign_keys_and_requests_above_its_limit() {
    let now = Instant::default();
    let mut config = shard_config(1);
    config.max_outputs = 3;
    let mut shard = Shard::new(config, [], now).unwrap();
    shard.handle_message(now, NodeId(9), request("3", prewrite(1)));
    shard.handle_message(now, NodeId(9), request("2", Call::Timestamp { may_repeat: false }));
    assert_eq!((shard.ignored(), shard.bytes()), (2, 0));
    for _ in 0..5 {
        shard.handle_message(now, NodeId(9), request("2", prewrite(1)));
    }
    assert_eq!(shard.ignored(), 6);
}

#[test]
fn a_full_shard_refuses_values_until_a_deletion_is_collected() {
    let mut network = Network::new();
    let mut config = shard_config(1);
    config.max_bytes = 10;
    network.shards[1] = Shard::new(config, [], network.now).unwrap();
    network.write(&[("2a", "v")]).unwrap();
    assert!(matches!(network.write(&[("1", "v"), ("2b", "v")]), Err(Error::Refused { .. })));

    let mut client = network.begin(Isolation::Snapshot);
    client.delete(bytes("2a")).unwrap();
    client.commit(network.now).unwrap();
    network.answer(&mut client).unwrap();
    network.collect(Duration::ZERO);
    network.write(&[("2b", "v")]).unwrap();
    assert_eq!(network.content(), "2b=v");
}

fn count_replies(shard: &mut Shard) -> usize {
    let outputs = std::iter::from_fn(|| shard.poll_output());
    outputs.filter(|output| matches!(output, Output::Send { .. })).count()
}

fn request(key: &str, call: Call) -> Message {
    Message::Request(Request {
        id: RequestId { client: ClientId(1), sequence: 1 },
        key: bytes(key),
        call,
    })
}

fn prewrite(number: u64) -> Call {
    let lock = Lock { owner: owner(number), primary: None, expires: Timestamp::MAX };
    Call::Write(Write::Prewrite { lock, value: Some(bytes("v")) })
}

const fn owner(number: u64) -> Owner {
    Owner { start: Timestamp::from_u64(2 * number), client: ClientId(number) }
}
