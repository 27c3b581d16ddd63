//! Rows of appends: durable appends of one or several writers, and batches with one sync at the
//! end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use super::comparison::{Comparison, Remarks};
use super::log::{Peer, peers};
use super::syncs::{self, Counted};
use super::work::Work;
use crate::folder::folder;
use crate::report::Row;

/// Runs all rows.
pub fn rows(is_quick: bool) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (record_bytes, writers) in [(128, 1), (1_024, 1), (16_384, 1), (128, 8), (128, 64)] {
        rows.extend(durable(record_bytes, writers, is_quick)?);
    }
    for batch in [1, 10, 1_000] {
        let appends = if is_quick { 100_000 } else { 300_000 };
        let work = Work::Unsynced { record_bytes: 128, batch, appends };
        rows.extend(compare(work, if is_quick { 3 } else { 9 })?);
    }
    Ok(rows)
}

/// Runs the rows of durable appends of one size.
pub fn durable(record_bytes: usize, writers: usize, is_quick: bool) -> io::Result<Vec<Row>> {
    // There are many short rounds, because a shared disk can be slow for minutes.
    let (appends, rounds) = match (is_quick, writers) {
        (true, _) => (20, 5),
        (false, 64) => (100, 15),
        (false, _) => (100, 45),
    };
    let mut rows = compare(Work::Durable { record_bytes, writers, appends }, rounds)?;

    for row in rows.iter_mut().filter(|row| row.peer == "raft-engine") {
        row.note_floor(0.9);
    }
    Ok(rows)
}

fn compare(work: Work, rounds: usize) -> io::Result<Vec<Row>> {
    let (row, unit, scale) = match work {
        Work::Durable { record_bytes, writers: 1, .. } => {
            (format!("durable {record_bytes} B, 1 writer"), "us/append", 1e6)
        }
        Work::Durable { record_bytes, writers, .. } => {
            (format!("durable {record_bytes} B, {writers} writers"), "us/append", 1e6)
        }
        Work::Unsynced { record_bytes, batch, .. } => {
            let row = format!("unsynced {record_bytes} B, batches of {batch}, one sync");
            (row, "ns/record", 1e9)
        }
    };
    let comparison = Comparison { row, unit, rounds, peers: peers(names(work)) };
    // Our log counts its syncs during the measured rounds.
    let ours = RefCell::new(Counted::default());
    let measure = |peer: &'static Peer| {
        let folder = folder()?;
        let log = (peer.open)(folder.path(), work.options())?;
        work.warm(&*log)?;
        let before = log.syncs();
        let elapsed = work.run(&*log)?;
        if let (Some(before), Some(after)) = (before, log.syncs()) {
            let mut ours = ours.borrow_mut();
            ours.syncs += after - before;
            ours.appends += work.appends();
        }
        log.close()?;
        Ok(elapsed.as_secs_f64() * scale / work.appends() as f64)
    };
    let counted: BTreeMap<&str, Option<Counted>> = comparison
        .peers
        .iter()
        .map(|peer| Ok((peer.name, syncs::count(peer, short(work))?)))
        .collect::<io::Result<_>>()?;
    comparison.run(measure, |peer| {
        let theirs = counted[peer.name];
        let excluded = theirs.and_then(|it| it.exclusion(groups(short(work))));
        Remarks { target: target(work, peer), note: note(work, *ours.borrow(), theirs), excluded }
    })
}

/// Returns the logs that are compared. Ours is the first.
fn names(work: Work) -> &'static [&'static str] {
    match work {
        Work::Durable { writers: 1, .. } => &["ours", "raft-engine", "okaywal", "raw"],
        Work::Durable { writers: 8, .. } => &["ours", "raft-engine", "okaywal"],
        Work::Durable { .. } | Work::Unsynced { .. } => &["ours", "raft-engine", "logdb"],
    }
}

/// Returns the same work with fewer appends.
fn short(work: Work) -> Work {
    match work {
        Work::Durable { record_bytes, writers, appends } => {
            Work::Durable { record_bytes, writers, appends: appends.min(40) }
        }
        Work::Unsynced { record_bytes, batch, appends } => {
            Work::Unsynced { record_bytes, batch, appends: appends.min(10_000) }
        }
    }
}

/// Returns the smallest number of syncs that makes all appends durable. Several writers can share a
/// sync, but each writer needs one for each of its appends.
fn groups(work: Work) -> u64 {
    match work {
        Work::Durable { appends, .. } => appends,
        Work::Unsynced { .. } => 1,
    }
}

fn note(work: Work, ours: Counted, theirs: Option<Counted>) -> String {
    let theirs = |format: fn(Counted) -> String| theirs.map_or("not counted".into(), format);
    match work {
        Work::Durable { writers: 64, .. } => {
            let per_1000 = ours.per_append() * 1e3;
            let verdict = if per_1000 <= 40.0 { "met" } else { "missed" };
            let theirs = theirs(|it| format!("{:.0}", it.per_append() * 1e3));
            format!(
                "syncs per 1000 appends: ours {per_1000:.0} (at most 40: {verdict}), \
                 theirs {theirs}"
            )
        }
        Work::Durable { .. } => {
            let theirs = theirs(|it| format!("{:.2}", it.per_append()));
            format!("syncs per append: ours {:.2}, theirs {theirs}", ours.per_append())
        }
        Work::Unsynced { .. } => {
            let theirs = theirs(|it| it.syncs.to_string());
            format!("syncs in total: theirs {theirs}")
        }
    }
}

/// Returns the smallest ratio that is good enough, if one is set.
fn target(work: Work, peer: &Peer) -> Option<f64> {
    match (work, peer.name) {
        (Work::Durable { .. }, "logdb") => None,
        (Work::Durable { .. }, "raw") => Some(0.9),
        (Work::Durable { writers: 1, .. }, _) => Some(1.0),
        (Work::Durable { .. }, _) => Some(1.2),
        (Work::Unsynced { batch: 1_000, .. }, "raft-engine") => Some(2.0),
        (Work::Unsynced { .. }, _) => None,
    }
}
