//! Published tables, and the stored bytes of all formats.
//!
//! The tables are in `tests/vectors/transactions.json`. If the environment variable
//! `QUORATE_VECTORS` names a folder with a file of that name, its tables are checked, too.

use std::collections::BTreeSet;
use std::fmt::{Debug, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{DecodeError, Instant, Wire};
use quorate_transactions::saga::{self, Definition, Resolution, SagaId, StepError};
use quorate_transactions::{
    Barrier, Operation, Receiver, Sessions, ThreePhaseCommit, TransactionId, TwoPhaseCommit,
    receiver, three_phase, two_phase,
};
use serde_json::Value;

use crate::cluster::{Cluster, Core, decode, encode};
use crate::scripts::{gate_name, offer_name};
use crate::solo::{ID, Solo};

/// Returns the block `name` of each file of vectors.
pub(crate) fn blocks(name: &str) -> Vec<Value> {
    let own = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors"));
    let folders = [Some(own), std::env::var_os("QUORATE_VECTORS").map(PathBuf::from)];
    let paths = folders.into_iter().flatten().map(|folder| folder.join("transactions.json"));
    let block = |path: PathBuf| {
        let text = std::fs::read_to_string(path).expect("the vectors are readable");
        let all: Value = serde_json::from_str(text.trim_start_matches('\u{feff}')).expect("JSON");
        all.get(name).cloned()
    };
    let blocks: Vec<_> = paths.filter(|path| path.exists()).filter_map(block).collect();
    assert!(!blocks.is_empty(), "no file has {name}");
    blocks
}

#[test]
fn barriers_give_the_published_answers() {
    for (requests, expected) in blocks("barrier").iter().flat_map(|it| it.as_object().unwrap()) {
        let mut barrier = Barrier::default();
        let operation = |letter| match letter {
            'T' => Operation::Try,
            'C' => Operation::Confirm,
            _ => Operation::Cancel,
        };
        let gates = requests.chars().map(|letter| gate_name(barrier.enter(operation(letter))));
        assert_eq!(Value::from_iter(gates), *expected, "{requests}");
    }
}

#[test]
fn sessions_give_the_published_answers() {
    for row in blocks("sequence_window").iter().flat_map(|it| it.as_array().unwrap()) {
        let mut sessions = Sessions::default();
        let batches: Vec<(u16, u32, u32)> =
            serde_json::from_value(row["epoch_first_count"].clone()).unwrap();
        let offers = batches.into_iter().map(|it| offer_name(&sessions.offer(1, it.0, it.1, it.2)));
        assert_eq!(Value::from_iter(offers), row["answers"], "{row}");
    }
}

/// Lines of a format, hexadecimal bytes and their meaning: as format version 1 was released, and as
/// the cores write them today.
const VERSION_1: &str = include_str!("vectors/version_1.txt");
const WRITTEN: &str = include_str!("vectors/version_2.txt");

const FAILURES: &str = include_str!("vectors/saga_version_4.txt").trim_ascii_end();

/// Returns the records of one log that format version 1 has written.
pub(crate) fn log_of_version_1<T: Wire>(name: &str) -> Vec<T> {
    let lines = include_str!("vectors/logs_version_1.txt").lines();
    let own = lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    own.map(|hex| decode(from_hex(hex))).collect()
}

pub(crate) fn from_hex(hex: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn line(format: &str, value: &(impl Wire + Debug)) -> String {
    let hex = encode(value).iter().fold(String::new(), |mut hex, byte| {
        _ = write!(hex, "{byte:02x}");
        hex
    });
    format!("{format} {hex} {value:?}")
}

fn reread<T: Wire + Debug>(format: &str, bytes: &Bytes) -> String {
    for length in 0..bytes.len() {
        assert!(T::decode(&mut bytes.slice(..length)).is_err(), "{length} bytes of {bytes:?}");
    }
    let found = if format == "saga" { 5 } else { 3 };
    let mut newer = Bytes::from([&[found], &bytes[1..]].concat());
    let error = DecodeError::UnknownKind { field: "version", found };
    assert_eq!(T::decode(&mut newer).err(), Some(error));
    line(format, &decode::<T>(bytes.clone()))
}

#[test]
fn stored_bytes_keep_their_meaning() {
    for stored in VERSION_1.lines().chain(WRITTEN.lines()).chain([FAILURES]) {
        let [format, hex, ..] = stored.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{stored}")
        };
        let read = match format {
            "id" => reread::<TransactionId>,
            "2pc-message" => reread::<two_phase::Message>,
            "2pc-record" => reread::<two_phase::Record>,
            "3pc-message" => reread::<three_phase::Message>,
            "saga" => reread::<saga::Record>,
            "receiver" => reread::<receiver::Record>,
            _ => reread::<Sessions>,
        };
        assert_eq!(read(format, &from_hex(hex)), stored);
    }
    assert_eq!(Barrier::try_from(5), Err(DecodeError::UnknownKind { field: "barrier", found: 5 }));
}

/// This also freezes the hashes in the records, by which a later version finds sagas and work.
#[test]
fn the_cores_write_the_stored_bytes() {
    let mut lines = BTreeSet::new();
    let commit = "begin; vote n1 yes; vote n2 read-only; vote n3 yes; commit; deliver n0 n1; \
        deliver n0 n2; deliver n0 n3; persist n1; persist n3; deliver n1 n0; deliver n2 n0; \
        deliver n3 n0; persist n0;";
    let abort =
        "begin; vote n2 no; commit; deliver n0 n1; persist n1; deliver n0 n2; deliver n2 n0;";
    let rest = "resolve n3 abort; deliver n0 n1; deliver n0 n2; deliver n0 n3; persist n1; \
        persist n3; deliver n1 n0; deliver n2 n0; deliver n3 n0; deliver n3 n0; \
        deliver n0 n1; settle;";
    let verbs = [commit, rest, abort, "resolve n1 abort; settle;", commit].concat();
    let cluster = messages::<TwoPhaseCommit>("2pc-message", &verbs, &mut lines);
    lines.extend(cluster.sites.iter().flat_map(|it| &it.durable).map(|it| line("2pc-record", it)));
    lines.insert(line("id", &cluster.id));
    let lost_logs = "at 1ms; wipe n1; restart n1; deliver n0 n1; drop n0 n3; wipe n0; restart n0; \
        at 1s; deliver n3 n0; at 2s; deliver n3 n0; deliver n3 n0";
    messages::<TwoPhaseCommit>("2pc-message", &[commit, lost_logs].concat(), &mut lines);
    let probe = "begin; commit; commit; drop n0 n1; drop n0 n1; at 100ms; at 300ms; \
        deliver n0 n1; deliver n0 n1; deliver n0 n1";
    let mut probing = BTreeSet::new();
    messages::<TwoPhaseCommit>("2pc-message", probe, &mut probing);
    lines.extend(probing.into_iter().filter(|line| line.contains("Echo")));
    messages::<ThreePhaseCommit>("3pc-message", &[commit, "at 1s;", abort].concat(), &mut lines);
    lines.extend(saga_records().iter().map(|record| line("saga", record)));
    let (mut receiver, now) = (Receiver::default(), Instant::default());
    _ = receiver.begin(now, "key", 300);
    let later = now + Duration::from_nanos(5);
    lines.insert(line("receiver", &receiver.finish(later, "key", "answer").unwrap()));
    let mut sessions = Sessions::default();
    _ = (sessions.offer(9, 1, 0, 200), sessions.answer(9, "answer"), sessions.offer(7, 0, 0, 1));
    lines.insert(line("sessions", &sessions));
    // Messages, ids and sessions keep their bytes.
    let (old, new): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.contains(" 01"));
    let unchanged = VERSION_1.lines().filter(|line| !line.contains(" Record {"));
    for line in unchanged {
        assert!(old.iter().any(|written| written == line), "{line} is no longer written");
    }
    let text = new.join("\n");
    let written = text.lines().filter(|line| !line.contains("Failures"));
    assert_eq!(without_saga_headers(written), without_saga_headers(WRITTEN.lines()));
    assert!(text.lines().any(|line| line == FAILURES), "\n{text}\n");
}

/// The records of failures lie between those of `WRITTEN`, and so shift their sequence numbers.
fn without_saga_headers<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    lines.map(|line| line.split_once(" id: SagaId").map_or(line, |(_, rest)| rest)).collect()
}

#[test]
fn the_keys_of_tasks_never_change() {
    let mut solo = Solo::started(Definition::new("saga").step("a", &[]).step("b", &["a"]));
    assert_eq!(solo.running[0].key(), "fecd277c894dbc97a469aec55eaf1a37");
    solo.complete("a", false, Ok("A".into())).unwrap();
    solo.complete("b", false, Err(StepError::Refused("no".into()))).unwrap();
    let undo = &solo.running[0];
    assert_eq!(undo.key(), "fecd277c884dbc97a469aec55eaf18fc");
    assert_eq!(undo.barrier_key(), "fecd277c894dbc97a469aec55eaf1a37");
}

#[test]
fn barriers_keep_their_byte() {
    use Operation::{Cancel, Confirm, Try};
    let histories: [&[Operation]; 5] = [&[], &[Try], &[Try, Confirm], &[Try, Cancel], &[Cancel]];
    for (byte, operations) in (0..).zip(histories) {
        let mut barrier = Barrier::default();
        for operation in operations {
            _ = barrier.enter(*operation);
        }
        assert_eq!(u8::from(barrier), byte);
        assert_eq!(Barrier::try_from(byte), Ok(barrier));
    }
}

#[test]
fn the_aborts_of_three_phase_commit_keep_their_meaning() {
    for (hex, body) in [("010001010200", "Vote(Abort)"), ("0100010106", "DoAbort")] {
        let stored = format!("3pc {hex} Message {{ id: n0.1.1, body: {body} }}");
        assert_eq!(reread::<three_phase::Message>("3pc", &from_hex(hex)), stored);
    }
}

fn messages<P: Core<Message: Debug>>(
    format: &str,
    verbs: &str,
    lines: &mut BTreeSet<String>,
) -> Cluster<P> {
    let mut cluster = Cluster::<P>::new(3, |_| {});
    for verb in verbs.split(';') {
        let messages = cluster.play(verb).messages.iter();
        lines.extend(messages.map(|it| line(format, &decode::<P::Message>(it.2.clone()))));
    }
    cluster
}

/// Returns the records of sagas that have each kind of change.
fn saga_records() -> Vec<saga::Record> {
    let definition =
        Definition::new("saga").step("a", &[]).pivot("b", &["a"]).retryable("c", &["b"]);
    let mut solo = Solo::started(definition);
    let refused = || Err(StepError::Refused("no".into()));
    for (step, result) in [("a", Ok("A".into())), ("b", Ok("B".into())), ("c", refused())] {
        solo.complete(step, false, result).unwrap();
    }
    solo.executor.resume(solo.now, ID, Resolution::Forward).unwrap();
    for (id, resolution) in [(SagaId(2), Resolution::Skip), (SagaId(3), Resolution::Abandon)] {
        solo.executor.start(solo.now, id, "saga", "").unwrap();
        solo.sync();
        solo.complete("a", false, Err(StepError::Unknown)).unwrap();
        solo.complete("a", false, refused()).unwrap();
        for resolution in [Resolution::Retry, resolution] {
            (0..10).for_each(|_| solo.complete("a", true, refused()).unwrap());
            solo.executor.resume(solo.now, id, resolution).unwrap();
            solo.sync();
        }
    }
    solo.executor.start(solo.now, SagaId(u128::MAX), "saga", "").unwrap();
    solo.executor.cancel(solo.now, SagaId(u128::MAX)).unwrap();
    solo.executor.start(solo.now, SagaId(4), "saga", "").unwrap();
    solo.sync();
    solo.complete("a", false, Ok("A".into())).unwrap();
    solo.complete("b", false, Ok(vec![0; 2 << 20].into())).unwrap();
    solo.executor.resume(solo.now, SagaId(4), Resolution::Undo).unwrap();
    solo.executor.park(solo.now, SagaId(4)).unwrap();
    solo.sync();
    let mut records = solo.durable.clone();
    // A salvage marks the open saga as corrupt, and writes the uptime.
    solo.durable.remove(1);
    solo.config.salvage = true;
    solo.restart();
    let added = solo.pending.iter().map(|(_, record)| record.clone());
    records.extend(
        added.filter(|it| ["corrupt", "uptime"].iter().any(|word| it.to_string().contains(word))),
    );
    records
}
