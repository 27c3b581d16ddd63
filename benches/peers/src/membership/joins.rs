//! Thousands of nodes join at once, and then one crashes.

use std::convert::Infallible;
use std::time::{self, Duration};

use quorate_core::{FetchId, Instant, NodeId, Output, OutputOf, Protocol, WriteId};
use quorate_membership::Swim;

use super::foca::Foca;
use super::lan::Lan;
use super::{Library, SEED, row};
use crate::report::{Row, median};

pub fn rows(is_quick: bool) -> Vec<Row> {
    // Runs differ only in their wall time.
    let rounds = [(); 3].map(|()| [measure::<Swim>(1000), measure::<Foca>(1000)]);
    let runs = [0, 1].map(|side| {
        let wall_seconds = median(rounds.map(|round| round[side].wall_seconds).to_vec());
        Run { wall_seconds, ..rounds[0][side] }
    });
    assert_eq!(runs[0].noticed, 999, "all of our members notice the crash");
    let crash = runs.map(|it| it.crash_seconds);
    let crash = row("**crash noticed by all, 1,000 members**", "s", 0.9, crash);
    let note = format!("noticed by {} and {} of 999", runs[0].noticed, runs[1].noticed);
    let mut rows = vec![Row { note, ..crash }];
    rows.push(time_row("**join of 1,000, wall time**", 8.0, runs));
    rows.push(row("join of 1,000, bytes", "MB", 1.5, runs.map(|it| it.megabytes)));
    if !is_quick {
        let runs = [measure::<Swim>(3000), measure::<Foca>(3000)];
        rows.push(time_row("join of 3,000, wall time", 25.0, runs));
        rows.push(row("join of 3,000, bytes", "MB", 2.0, runs.map(|it| it.megabytes)));
    }
    rows
}

fn time_row(name: &str, target: f64, runs: [Run; 2]) -> Row {
    let note = format!("shortest list at the end: {} and {}", runs[0].shortest, runs[1].shortest);
    Row { note, ..row(name, "s", target, runs.map(|it| it.wall_seconds)) }
}

#[derive(Clone, Copy)]
struct Run {
    wall_seconds: f64,
    megabytes: f64,
    /// The virtual time from the crash to the last report of it.
    crash_seconds: f64,
    noticed: u64,
    shortest: usize,
}

fn measure<L: Library>(count: u64) -> Run {
    let began = time::Instant::now();
    let mut lan = L::cluster(count);
    lan.run(RUN / 3 - Duration::from_millis(count));
    lan.kill(count - 1);
    let killed_at = lan.now;
    let mut noticed_at = killed_at;
    let mut noticed = 0;
    lan.watch(RUN * 2 / 3, |now, _, output| {
        if matches!(output, Output::Deliver(it) if L::down(it) == Some(count - 1)) {
            noticed_at = now;
            noticed += 1;
        }
    });
    let elapsed = began.elapsed();
    Run {
        wall_seconds: elapsed.saturating_sub(empty_loop(count, lan.events)).as_secs_f64(),
        megabytes: lan.bytes as f64 / 1e6,
        crash_seconds: noticed_at.saturating_duration_since(killed_at).as_secs_f64(),
        noticed,
        shortest: lan.cores().map(|(_, core)| core.count()).min().unwrap_or_default(),
    }
}

/// Returns the time that the network alone needs for `events`.
fn empty_loop(count: u64, events: u64) -> Duration {
    let began = time::Instant::now();
    let mut lan = Lan::new(SEED);
    (0..count).for_each(|node| lan.start(node, Echo(Some(NodeId(node)))));
    while lan.events < events {
        lan.run(Duration::from_millis(1));
    }
    began.elapsed()
}

/// Answers each empty message with another one.
struct Echo(Option<NodeId>);

impl Protocol for Echo {
    type Message = ();
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, _: Instant, from: NodeId, (): ()) {
        self.0 = Some(from);
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, _: Instant) {}

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.0.take().map(|to| Output::Send { to, message: () })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
}

/// The virtual time of a run.
const RUN: Duration = Duration::from_secs(90);
