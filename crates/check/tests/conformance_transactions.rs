//! Published schedules of transactions, with the results of reads for each isolation level. They
//! are not part of this repository: `QUORATE_VECTORS` names their folder. Without it, these tests
//! are skipped.

use std::collections::BTreeMap;
use std::fs;

use quorate_check::transactions::{ConsistencyModel, RegisterHistory, RwOp, RwRegister, Verdict};
use quorate_check::{History, Instant};
use serde_json::Value;

use crate::conformance::vectors;

/// Returns the schedules by name, if `QUORATE_VECTORS` is set.
fn schedules() -> Option<BTreeMap<String, Value>> {
    let path = vectors("transactions.json")?;
    let text = fs::read_to_string(&path).unwrap_or_else(|why| panic!("{}: {why}", path.display()));
    let mut all: Value = serde_json::from_str(&text).expect("the file is JSON");
    serde_json::from_value(all["isolation"].take()).expect("schedules by name")
}

/// A transaction that committed.
#[derive(Default)]
struct Committed {
    begin: u64,
    end: u64,
    ops: Vec<RwOp>,
    found: Vec<Option<i64>>,
}

fn number(text: &str) -> i64 {
    text.trim().parse().expect("the text is a number")
}

/// Returns what clients see if the transactions in `refused` do not commit. The rows 1 and 2 exist
/// before the schedule.
fn history(schedule: &str, reads: &[&str], refused: &[&str]) -> RegisterHistory {
    let mut committed: BTreeMap<&str, Committed> = BTreeMap::new();
    let mut reads = reads.iter();
    for (place, step) in (10..).zip(schedule.split(';')) {
        let words: Vec<&str> = step.split_whitespace().collect();
        let name = words[0];
        let verb = words[1];
        let it = committed.entry(name).or_default();
        match verb {
            "begin" => it.begin = place,
            "commit" if !refused.contains(&name) => it.end = place,
            "put" if !refused.contains(&name) => {
                let (key, value) = words[2].split_once('=').expect("a row");
                it.ops.push(RwOp::Write { key: number(key).into(), value: number(value) });
            }
            "get" | "scan" if !refused.contains(&name) => {
                let read = reads.next().expect("each read is listed");
                let (asked, found) = read.split_once("->").expect("a read");
                assert_eq!(asked.split_whitespace().collect::<Vec<_>>(), words, "{read}");
                let found = found.replace(" = ", "=");
                let rows: BTreeMap<i64, i64> = found
                    .split_whitespace()
                    .filter_map(|row| row.split_once('='))
                    .map(|(key, value)| (number(key), number(value)))
                    .collect();
                let asked: Vec<i64> =
                    if verb == "get" { vec![number(words[2])] } else { vec![1, 2, 3] };
                for key in asked {
                    it.ops.push(RwOp::Read { key: key.into() });
                    it.found.push(rows.get(&key).copied());
                }
            }
            _ => {}
        }
    }
    let at = Instant::from_nanos;
    let mut history = History::new();
    let first = [(1, 10), (2, 20)].map(|(key, value)| RwOp::Write { key: key.into(), value });
    let process = history.start();
    let call = history.invoke(process, at(1), first.to_vec());
    _ = history.ok(call, at(2), Vec::new());
    for it in committed.into_values().filter(|it| it.end != 0) {
        let process = history.start();
        let call = history.invoke(process, at(it.begin), it.ops);
        _ = history.ok(call, at(it.end), it.found);
    }
    history
}

/// Returns the verdicts on the schedule, for each choice of the transaction that is refused.
fn verdicts(schedule: &str, shown: &Value) -> Vec<Verdict> {
    let strings = |value: &Value| -> Vec<String> {
        serde_json::from_value(value.clone()).expect("a list of texts")
    };
    let reads = strings(&shown["reads"]);
    let asked = strings(&shown["asked_to_commit"]);
    let choices: Vec<Vec<&str>> = match shown["refused"].as_u64() {
        Some(0) => vec![Vec::new()],
        Some(1) => asked.iter().map(|it| vec![&**it]).collect(),
        other => panic!("expected 0 or 1 refused transactions, found {other:?}"),
    };
    let check = |refused: &Vec<&str>| {
        // The reads of a refused transaction do not count, but may be listed.
        let counts = |read: &&str| !refused.contains(&read.split(' ').next().unwrap_or_default());
        let reads: Vec<&str> = reads.iter().map(|it| &**it).filter(counts).collect();
        let history = history(schedule, &reads, refused);
        RwRegister::default().check(&history).expect("each value is written once")
    };
    choices.iter().map(check).collect()
}

#[test]
fn published_schedules_have_the_expected_isolation_levels() {
    for (name, it) in schedules().unwrap_or_default() {
        let schedule = it["schedule"].as_str().expect("a text");
        for kind in ["both", "serializable"] {
            if it[kind].is_object() {
                let verdicts = verdicts(schedule, &it[kind]);
                let is_fine = |it: &Verdict| it.permits(ConsistencyModel::SERIALIZABLE);
                assert!(verdicts.iter().any(is_fine), "{name}: {verdicts:#?}");
            }
        }
        if it["snapshot"].is_object() {
            for verdict in verdicts(schedule, &it["snapshot"]) {
                assert!(verdict.permits(ConsistencyModel::SNAPSHOT), "{name}: {verdict:#}");
                assert_eq!(verdict.to_string(), "G2-item", "{name}: {verdict:#}");
            }
        }
    }
}
