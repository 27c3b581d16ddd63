//! Input that a register refuses, its limits, and the records that it needs.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::paxos::{
    Config, ConfigError, Failed, Message, Record, Refused, Register, State, Version,
};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _, WriteId};
use quorate_core::{Certainty as _, Wire as _};

use super::cluster::{Cluster, Mail};
use super::shape::Shape;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const START: Instant = Instant::from_nanos(0);

fn start(config: Config, shape: Shape, records: &[Record]) -> Result<(), ConfigError> {
    Register::new(config, shape, records.to_vec(), 7, START).map(drop)
}

fn three() -> Cluster {
    Cluster::founded(Shape::majority(3), |_| {})
}

fn state(version: u64, value: &'static str) -> State {
    State { version: Version(version), value: value.into() }
}

#[test]
fn unsafe_quorum_systems_are_refused_with_their_numbers() {
    let mut unsorted = Shape::majority(3);
    unsorted.voters.swap(0, 1);
    let rows = [
        (Shape::sizes(0, 0, 0), "a register needs 1 to 16 voters, found 0"),
        (Shape::majority(17), "a register needs 1 to 16 voters, found 17"),
        (
            Shape::sizes(4, 2, 2),
            "the write quorum [NodeId(1), NodeId(2)] and the read quorum [NodeId(3), NodeId(4)] \
             have no common voter",
        ),
        (Shape::sizes(3, 1, 3), "n1 alone is a quorum of 3 voters"),
        (Shape::sizes(3, 3, 1), "n1 alone is a quorum of 3 voters"),
        (Shape::sizes(3, 2, 4), "the configuration breaks the rule: all voters are a quorum"),
        (unsorted, "the configuration breaks the rule: the voters are sorted, without repeats"),
    ];
    for (shape, error) in rows {
        assert_eq!(start(Config::new(N1), shape, &[]).unwrap_err().to_string(), error);
    }
    let error = ConfigError::NotAVoter { id: NodeId(4), voters: 3 };
    assert_eq!(start(Config::new(NodeId(4)), Shape::majority(3), &[]), Err(error));
}

#[test]
fn safe_quorum_systems_work() {
    let others = [Shape::sizes(4, 2, 3), Shape::grid(), Shape::majority(16)];
    for shape in (1..=6).map(Shape::small_writes).chain(others) {
        let last = *shape.voters.last().unwrap();
        let mut cluster = Cluster::founded(shape, |_| {});
        assert_eq!(cluster.write(N1, "x"), Some(Ok(state(1, "x"))));
        assert_eq!(cluster.write(last, "y"), Some(Ok(state(2, "y"))));
    }
}

#[test]
fn a_register_with_zones_answers_a_write_only_once_both_zones_have_it() {
    for (down, expected) in [(N2, Some(Ok(state(1, "x")))), (N3, None)] {
        let mut cluster = Cluster::founded(Shape::zoned(), |_| {});
        cluster.crash(down);
        assert_eq!(cluster.write(N1, "x"), expected, "without {down}");
    }
}

#[test]
fn settings_that_cannot_work_are_refused() {
    type Change = fn(&mut Config);
    let rows: [(Change, &str); 3] = [
        (|config| config.timeout = Duration::ZERO, "0 < timeout"),
        (|config| config.max_requests = 0, "0 < max_requests < max_outputs"),
        (|config| config.max_outputs = config.max_requests, "0 < max_requests < max_outputs"),
    ];
    for (change, rule) in rows {
        let mut config = Config::new(N1);
        change(&mut config);
        assert_eq!(start(config, Shape::majority(3), &[]), Err(ConfigError::Invalid { rule }));
    }
}

#[test]
fn the_longest_times_do_not_overflow() {
    let mut cluster = Cluster::founded(Shape::majority(3), |config| config.timeout = Duration::MAX);
    cluster.core(N1).write(Instant::from_nanos(u64::MAX - 1), "x".into()).unwrap();
    assert_eq!(cluster.write(N2, "y"), Some(Ok(state(1, "y"))));
    assert_eq!(cluster.core(N1).poll_timeout(), Some(Instant::from_nanos(u64::MAX)));
}

#[test]
fn records_of_other_voters_or_without_their_value_are_refused() {
    let mut cluster = three();
    cluster.write(N1, "x");
    cluster.write(N2, "y");
    let records = cluster.node(N1).durable.clone();
    let with =
        |voters, records: &[Record]| start(Config::new(N1), Shape::majority(voters), records);
    assert_eq!(with(5, &records), Err(ConfigError::Records { voters: 5 }));
    // The last two records are the promise to n2, and its proposal.
    let last = &records[records.len() - 2..];
    assert_eq!(with(3, &last[..1]), Err(ConfigError::Records { voters: 3 }));
    assert_eq!(with(3, last), Ok(()));
}

#[test]
fn a_large_value_and_too_many_requests_change_nothing() {
    let voters = Majority::new([N1, N2, N3]).unwrap();
    let mut register = Register::new(Config::new(N1), voters, [], 7, START).unwrap();
    let later = START + Duration::from_secs(1);
    let large = Bytes::from(vec![0; (1 << 20) + 1]);
    let before = register.clone();
    let error = Refused::TooLarge { bytes: large.len(), max_value_bytes: 1 << 20 };
    assert_eq!(register.write(later, large.clone()), Err(error));
    assert_eq!(register.compare_and_set(later, Version(0), large.clone()), Err(error));
    assert!(register == before && error.is_definite());

    (0..1024).for_each(|_| _ = register.write(START, large.slice(1..)).unwrap());
    let before = register.clone();
    assert_eq!(register.read(later), Err(Refused::Full { max_requests: 1024 }));
    assert_eq!(register.write(later, "x".into()), Err(Refused::Full { max_requests: 1024 }));
    assert!(register == before);
}

#[test]
fn another_version_is_definite_and_only_a_timeout_is_not() {
    let mut cluster = three();
    cluster.write(N1, "x");
    for expected in [0, 2, u64::MAX] {
        cluster.core(N2).compare_and_set(START, Version(expected), "y".into()).unwrap();
        cluster.settle();
        let failed = cluster.node(N2).replies.pop().unwrap().outcome.unwrap_err();
        assert!(failed == Failed::Differs(state(1, "x")) && failed.is_definite(), "{failed}");
    }
    cluster.crash(N2);
    cluster.crash(N3);
    assert_eq!(cluster.write(N1, "z"), None);
    while cluster.timeout(N1) {
        assert_eq!(cluster.node(N1).replies, []);
        cluster.settle();
    }
    assert_eq!(cluster.node(N1).now, START + Duration::from_secs(10));
    let failed = cluster.node(N1).replies.pop().unwrap().outcome.unwrap_err();
    assert!(failed == Failed::Unknown && !failed.is_definite(), "{failed}");
}

/// Returns a cluster that holds `x`, and the `Accept` of `y` from n1 to n2, which is in transit.
fn with_an_accept() -> (Cluster, Message) {
    let mut cluster = three();
    cluster.write(N1, "x");
    cluster.core(N1).write(START, "y".into()).expect("no request waits");
    cluster.process(N1);
    let accept = cluster.network[0].message.clone();
    (cluster, accept)
}

/// Returns `message` with other bytes at some offsets.
fn changed(message: &Message, changes: &[(usize, &[u8])]) -> Message {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    changes.iter().for_each(|(at, new)| bytes[*at..][..new.len()].copy_from_slice(new));
    Message::decode(&mut bytes.freeze()).expect("the changes keep the format")
}

#[test]
fn invalid_messages_are_ignored_and_counted() {
    let (mut cluster, accept) = with_an_accept();
    let absurd = &((1_u64 << 62) + 1).to_le_bytes();
    let mut five = Cluster::founded(Shape::majority(5), |_| {});
    five.write(N1, "x");
    five.core(N1).write(START, "y".into()).unwrap();
    five.process(N1);
    let rows = [
        (NodeId(4), changed(&accept, &[(12, &[4]), (28, &[4])]), "no voter"),
        (N2, changed(&accept, &[(12, &[2]), (28, &[2])]), "from the receiver"),
        (N3, accept.clone(), "the proposal of another node"),
        (N3, changed(&accept, &[(1, &[5])]), "a Prepare with the ballot of another node"),
        (N1, changed(&accept, &[(1, &[5]), (4, absurd)]), "a Prepare with an absurd round"),
        (N1, changed(&accept, &[(4, absurd), (20, absurd)]), "an absurd round"),
        (N1, changed(&accept, &[(20, absurd)]), "accepted above promised"),
        (N1, changed(&accept, &[(37, &[9])]), "a batch after the round"),
        (N1, changed(&accept, &[(61, absurd)]), "an absurd version"),
        (N1, changed(&accept, &[(36, &[0])]), "no proposal"),
        (N1, five.network[0].message.clone(), "five voters"),
    ];
    let register = cluster.core(N2);
    for (count, (from, message, what)) in (1..).zip(rows) {
        register.handle_message(START, from, message);
        assert_eq!((register.poll_output(), register.stats().invalid), (None, count), "{what}");
    }
    cluster.settle();
    assert_eq!(cluster.node(N1).replies[0].outcome, Ok(state(2, "y")));
}

#[test]
fn one_forged_message_does_not_use_up_the_rounds_or_the_versions() {
    for number in [1_u64 << 40, (1 << 40) + 1, (1 << 62) - 1, 1 << 62] {
        let bytes = &number.to_le_bytes();
        let prepare: &[(usize, &[u8])] = &[(1, &[5]), (4, bytes)];
        for (what, changes) in [("round", prepare), ("version", &[(61, bytes)])] {
            let (mut cluster, accept) = with_an_accept();
            cluster.core(N2).handle_message(START, N1, changed(&accept, changes));
            cluster.settle();
            for id in [N2, N3, N1] {
                cluster.node(id).replies.clear();
                let mut outcome = cluster.write(id, "z");
                while outcome.is_none() && cluster.timeout(id) {
                    cluster.settle();
                    outcome = cluster.node(id).replies.pop().map(|reply| reply.outcome);
                }
                assert!(matches!(outcome, Some(Ok(_))), "{what} {number}, {id}: {outcome:?}");
            }
        }
    }
}

#[test]
fn an_older_ballot_is_refused_and_counted() {
    let (mut cluster, accept) = with_an_accept();
    cluster.settle();
    cluster.write(N3, "z");
    let ignored = cluster.core(N2).stats().ignored;
    cluster.lines = Some(Vec::new());
    cluster.receive(Mail { from: N1, to: N2, message: accept, is_held: false });
    cluster.process(N2);
    assert_eq!(cluster.lines.take().unwrap(), ["n2 -> n1 Refused promised=5.n3 accepted=4.n3"]);
    assert_eq!(cluster.core(N2).stats().ignored, ignored + 1);
}

#[test]
fn a_promise_without_its_newer_value_or_for_another_ballot_does_not_count() {
    let mut cluster = three();
    cluster.crash(N1);
    cluster.write(N2, "x");
    cluster.restart(N1);
    cluster.core(N1).write(START, "y".into()).unwrap();
    cluster.settle();
    cluster.timeout(N1);
    cluster.process(N1);
    cluster.settle_among(&[N2], |_| true);
    let promise = cluster.network.pop().unwrap().message;
    assert!(promise.to_string().starts_with("Promise"), "{promise}");
    let mut bytes = BytesMut::new();
    promise.encode(&mut bytes);
    let mut without: Bytes = [&bytes[..36], &[0], &bytes[bytes.len() - 8..]].concat().into();
    let register = cluster.core(N1);
    register.handle_message(START, N2, Message::decode(&mut without).unwrap());
    assert_eq!(register.poll_output(), None);
    // A proposal with a batch from round 49 would make every `Accept` of n1 invalid.
    register.handle_message(START, N2, changed(&promise, &[(4, &[50]), (20, &[49]), (37, &[49])]));
    assert_eq!(register.poll_output(), None);
    register.handle_message(START, N2, promise);
    cluster.settle();
    assert_eq!(cluster.node(N1).replies[0].outcome, Ok(state(2, "y")));
}

#[test]
fn a_disk_that_hangs_holds_a_limited_number_of_answers() {
    let mut cluster = Cluster::founded(Shape::majority(3), |config| {
        (config.max_requests, config.max_outputs) = (4, 10);
    });
    cluster.node(N3).is_manual = true;
    (1..=100).for_each(|version| assert_eq!(cluster.write(N1, "x"), Some(Ok(state(version, "x")))));
    // One `Prepare` and 100 times `Accept` have arrived.
    assert_eq!(cluster.node(N3).pending.len(), 10);
    assert_eq!(cluster.core(N3).stats().dropped_over_limit, 91);
}

#[test]
fn the_first_needed_record_is_the_last_durable_one_with_the_value() {
    let mut cluster = three();
    cluster.node(N3).is_manual = true;
    let founding = cluster.core(N3).first_needed();
    cluster.write(N1, "x");
    cluster.write(N1, "y");
    cluster.write(N2, "z");
    // The pending writes: a promise, x, y, a promise, z.
    for newest in [0, 2, 3, 3, 5] {
        cluster.persist(N3, 1);
        assert_eq!(cluster.core(N3).first_needed(), WriteId(founding.0 + newest));
    }
}

#[test]
fn a_long_or_binary_value_is_shown_in_one_short_line() {
    assert_eq!(state(3, "a\n\"b\"").to_string(), r#"v3="a\n\"b\"""#);
    let long = State { version: Version(1), value: vec![b'x'; 65].into() };
    assert_eq!(long.to_string(), format!("v1=\"{}\"..", "x".repeat(64)));
}
