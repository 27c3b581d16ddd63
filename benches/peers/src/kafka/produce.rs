//! Produce requests with acks -1, against a bare loop that writes and syncs the same batches.

use std::io::{self, Seek as _, Write as _};
use std::time::Instant;

use super::batch;
use super::brokers::{self, Brokers};
use super::connection::{Connection, produce_request};
use crate::node::cluster::{FOLDER, patiently};
use crate::report::{Results, Row, median};

/// Runs each load with one replica and with three.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let program = brokers::program()?;
    let rounds = if is_quick { 3 } else { 7 };
    let mut rows = Vec::new();
    for target in TARGETS {
        for load in LOADS {
            let brokers = Brokers::ours(&program, target.replicas, 1)?;
            rows.push(row(&mut brokers.leader(0)?, target, load, rounds)?);
        }
    }
    Ok(Results { rows, ..Results::default() })
}

#[derive(Clone, Copy)]
struct Target {
    name: &'static str,
    replicas: usize,
    floor: f64,
    aim: f64,
}

#[derive(Clone, Copy)]
struct Load {
    /// The records in a batch.
    records: usize,
    /// The requests in flight. The bare loop syncs once for so many batches.
    depth: usize,
    /// The batches in a round, a multiple of `depth`.
    batches: usize,
}

fn row(leader: &mut Connection, target: Target, load: Load, rounds: usize) -> io::Result<Row> {
    let Load { records, depth, .. } = load;
    let name = format!("**produce {records} x 100 B, {depth} in flight, {}**", target.name);
    eprintln!("kafka: {name}");
    let batch = batch::random(records);
    let request = produce_request(&batch);
    // Appends are refused until all replicas are in sync.
    patiently(|| leader.send(&request).and_then(|()| leader.receive_offset()))?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..rounds {
        ours.push(produce(leader, &request, load)?);
        theirs.push(write_and_sync(&batch, load)?);
    }
    let ours = median(ours);
    let mut row = Row {
        family: "kafka",
        row: name,
        peer: "raw",
        version: "std",
        unit: "us",
        ours,
        peer_value: median(theirs),
        spread: None,
        target: Some(target.aim),
        note: format!("{:.1} MB/s", batch.len() as f64 / ours),
    };
    row.note_floor(target.floor);
    Ok(row)
}

/// Returns the microseconds for each batch.
fn produce(leader: &mut Connection, request: &[u8], load: Load) -> io::Result<f64> {
    let first_offset = leader.end_offset(0)?;
    let start = Instant::now();
    for _ in 0..load.depth {
        leader.send(request)?;
    }
    for answered in 0..load.batches {
        assert_eq!(leader.receive_offset()?, first_offset + (answered * load.records) as u64);
        if answered + load.depth < load.batches {
            leader.send(request)?;
        }
    }
    Ok(start.elapsed().as_secs_f64() * 1e6 / load.batches as f64)
}

/// Returns the microseconds for each batch.
fn write_and_sync(batch: &[u8], load: Load) -> io::Result<f64> {
    let group = batch.repeat(load.depth);
    let syncs = load.batches / load.depth;
    // In a file that is filled already, a sync has no metadata to write.
    let mut file = tempfile::tempfile_in(FOLDER)?;
    let zeros = vec![0; group.len()];
    for _ in 0..syncs {
        file.write_all(&zeros)?;
    }
    file.sync_all()?;
    file.rewind()?;

    let start = Instant::now();
    for _ in 0..syncs {
        file.write_all(&group)?;
        file.sync_data()?;
    }
    let microseconds = start.elapsed().as_secs_f64() * 1e6 / load.batches as f64;

    // The brokers must not pay for freeing the blocks.
    file.set_len(0)?;
    file.sync_all()?;
    Ok(microseconds)
}

const TARGETS: [Target; 2] = [
    Target { name: "one replica", replicas: 1, floor: 0.25, aim: 0.7 },
    Target { name: "three replicas", replicas: 3, floor: 0.1, aim: 0.3 },
];

/// A single message, and full batches of kafka-python (16 KiB) and of librdkafka (1 MB). Five is
/// the greatest depth of an idempotent producer.
const LOADS: [Load; 3] = [
    Load { records: 1, depth: 1, batches: 1000 },
    Load { records: 148, depth: 5, batches: 2500 },
    Load { records: 9000, depth: 5, batches: 150 },
];
