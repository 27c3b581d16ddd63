//! Single changes of counters and maps.

use std::hint::black_box;

use crdt_kit::{Crdt as _, PNCounter};
use crdts::CmRDT as _;
use quorate_crdt::{Crdt as _, OrMap, PnCounter, ReplicaId};

use super::FAMILY;
use crate::report::{Row, peer, time};

pub fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = counters(rounds);
    rows.push(map(rounds));
    for row in &mut rows {
        row.note = "ours also names the change, so that a peer is sent only what it lacks".into();
        if row.peer == "crdt-kit" {
            row.note_floor(0.5);
        }
    }
    rows
}

fn counters(rounds: usize) -> Vec<Row> {
    const ADDS: u32 = 10_000;
    let mut ours = PnCounter::new(ReplicaId(1));
    let mut crdts = crdts::PNCounter::new();
    let mut kit = PNCounter::new(1);
    for id in 2..=100 {
        let mut other = PnCounter::new(ReplicaId(id));
        other.add(1);
        ours.merge(&other);
        crdts.apply(crdts.inc(id));
        let mut other = PNCounter::new(id);
        other.increment();
        kit.merge(&other);
    }
    assert_eq!((ours.value(), kit.value()), (99, 99));
    let mut add = || time(ADDS, || black_box(&mut ours).add(1));
    let name = "counter add, 100 replicas";
    vec![
        FAMILY.row(name, peer("crdts", "7.3.2", 2.0), rounds, &mut add, || {
            time(ADDS, || crdts.apply(crdts.inc(1_u64)))
        }),
        FAMILY.row(name, peer("crdt-kit", "0.5.1", 1.0), rounds, &mut add, || {
            time(ADDS, || black_box(&mut kit).increment())
        }),
    ]
}

fn map(rounds: usize) -> Row {
    const KEYS: u32 = 1000;
    let keys: Vec<String> = (0..KEYS).map(|key| format!("key-{key}")).collect();
    let mut ours: OrMap = OrMap::new(ReplicaId(1));
    let count = || {
        let mut keys = keys.iter();
        time(KEYS, || keys.next().into_iter().for_each(|key| ours.count([key.as_str()], 1)))
    };
    let mut crdts: crdts::Map<String, crdts::PNCounter<u64>, u64> = crdts::Map::new();
    FAMILY.row("map count, 1,000 keys", peer("crdts", "7.3.2", 3.0), rounds, count, || {
        let mut keys = keys.iter();
        time(KEYS, || {
            if let Some(key) = keys.next() {
                let context = crdts.read_ctx().derive_add_ctx(1);
                let op = crdts.update(key.clone(), context, |counter, _| counter.inc(1));
                crdts.apply(op);
            }
        })
    })
}
