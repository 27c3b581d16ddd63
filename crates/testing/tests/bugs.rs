//! Each typical bug of a state is found, explained, shrunk, drawn and replayed.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use quorate::StateMachine;
use quorate_testing::{Failure, Simulation};
use serde::{Deserialize, Serialize};

/// A state whose commands choose the bug.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Buggy {
    total: u64,
    set: HashSet<u64>,
    list: Vec<u64>,
    part: Option<Partial>,
    shared: Shared,
    #[serde(skip)]
    hidden: u64,
}

#[derive(Clone, Deserialize, Serialize)]
enum Bug {
    NoChange,
    Counts,
    AnswersHidden,
    NeedsHidden,
    ListsASet,
    Clock,
    Random,
    Static,
    OnlyOnce,
    Panics,
    Shares,
    Skips {
        #[serde(skip)]
        amount: u64,
    },
    UnreadableCommand(Partial),
    UnreadableState,
    UnreadableAnswer,
}

/// Needs a field that it does not write.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Partial {
    #[serde(skip_serializing_if = "String::is_empty")]
    note: String,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(from = "u64", into = "u64")]
struct Shared(Arc<AtomicU64>);

impl From<u64> for Shared {
    fn from(number: u64) -> Self {
        Self(Arc::new(number.into()))
    }
}

impl From<Shared> for u64 {
    fn from(shared: Shared) -> Self {
        shared.0.load(Ordering::Relaxed)
    }
}

impl StateMachine for Buggy {
    type Command = Bug;
    type Answer = Result<u64, Partial>;

    fn apply(&mut self, bug: Bug) -> Self::Answer {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        static IS_FIRST: AtomicBool = AtomicBool::new(true);
        self.hidden += 1;
        match bug {
            Bug::NoChange | Bug::UnreadableCommand(_) => {}
            Bug::Counts => self.total += 1,
            Bug::AnswersHidden => return Ok(self.hidden),
            Bug::NeedsHidden => {
                self.total += 1;
                assert!(self.total == self.hidden, "the index is incomplete");
            }
            Bug::ListsASet => {
                self.set.extend(0..4);
                self.list = self.set.iter().copied().collect();
            }
            Bug::Clock => self.total = UNIX_EPOCH.elapsed().unwrap().as_secs(),
            Bug::Random => return Ok(RandomState::new().hash_one(0) % 2),
            Bug::Static => self.total = NEXT.fetch_add(1, Ordering::Relaxed),
            Bug::OnlyOnce => self.total = IS_FIRST.swap(false, Ordering::Relaxed).into(),
            Bug::Panics => self.total = self.list[0],
            Bug::Shares => return Ok(self.shared.0.fetch_add(1, Ordering::Relaxed)),
            Bug::Skips { amount } => self.total += amount,
            Bug::UnreadableState => self.part = Some(Partial::default()),
            Bug::UnreadableAnswer => return Err(Partial::default()),
        }
        Ok(0)
    }
}

fn with(name: &'static str, bug: Bug) -> Simulation<Buggy> {
    Simulation::new(name, move |_, _| bug.clone()).time(Duration::from_secs(2))
}

#[track_caller]
fn expect(simulation: Simulation<Buggy>, law: &str, words: &str) -> Failure {
    let failure = simulation.first_failure().expect("the bug is found");
    let headline = failure.violation.headline();
    assert!(failure.violation.law == law && headline.contains(words), "{headline}");
    let page = std::fs::read_to_string(failure.page_path.as_ref().unwrap()).unwrap();
    assert!(page.contains("<svg") && page.contains(law));
    failure
}

#[test]
fn a_field_that_snapshots_lose_is_found_and_shrunk() {
    let failure =
        expect(with("lost_field", Bug::AnswersHidden), SNAPSHOTS, "`answer` is 1 instead");
    assert!(failure.after.faults <= 2 && failure.after.operations <= 10, "{failure}");
    assert!(failure.after.events < failure.before.events, "{failure}");
    let picture = failure.recording.unwrap().to_svg();
    assert!(picture.contains("reads the snapshot") && picture.contains("applies command"));
    assert!(!picture.contains("AppendReply"));
}

#[test]
#[ignore = "campaign"]
fn a_lost_index_is_found_by_a_query() {
    let simulation = with("lost_index", Bug::Counts).query("index", |state| state.hidden);
    expect(simulation, SNAPSHOTS, "`index` is 0 instead");
}

#[test]
#[ignore = "campaign"]
fn a_panic_after_a_snapshot_names_the_snapshot() {
    expect(with("needs_hidden", Bug::NeedsHidden), SNAPSHOTS, "the index is incomplete");
}

#[test]
fn bugs_that_need_no_fault_are_shrunk_to_none() {
    for (name, bug, law, words) in [
        ("order", Bug::ListsASet, DETERMINISTIC, "`state.list["),
        ("static", Bug::Static, DETERMINISTIC, "`state.total` is"),
        ("panic", Bug::Panics, "no panic", "bugs.rs:"),
        ("clone", Bug::Shares, SNAPSHOTS, "`state.shared` is 1 instead of 0"),
        ("skip", Bug::Skips { amount: 5 }, READ_BACK, "`state.total` is 5 instead of 0"),
        ("command", Bug::UnreadableCommand(Partial::default()), READ_BACK, "note"),
        ("answer", Bug::UnreadableAnswer, READ_BACK, "note"),
        ("state", Bug::UnreadableState, SNAPSHOTS, "note"),
    ] {
        let failure = expect(with(name, bug), law, words);
        assert!(failure.after.faults == 0 && failure.after.operations <= 5, "{failure}");
    }
}

#[test]
#[ignore = "campaign"]
fn failures_that_do_not_repeat_are_drawn() {
    expect(with("random", Bug::Random), DETERMINISTIC, "a random number");
    expect(with("once", Bug::OnlyOnce), DETERMINISTIC, "`state.total` is 0 instead of 1");
}

#[test]
fn a_broken_invariant_is_shown_with_its_commands() {
    let simulation = with("invariant", Bug::Counts).invariant("few", |state| state.total < 3);
    expect(simulation, "few", "command 3: Counts -> Ok(0)");
    expect(with("default", Bug::Counts).invariant("never", |_| false), "never", "default state");
}

#[test]
fn a_clock_in_seconds_is_found_and_replayed() {
    let name = "a_clock_in_seconds_is_found_and_replayed";
    if std::env::var_os("PLAN").is_some() {
        return with(name, Bug::Clock).run();
    }
    let failure = expect(with(name, Bug::Clock).seeds(0..3), DETERMINISTIC, "a clock");
    let mut replay = Command::new(std::env::current_exe().unwrap());
    let output = replay.arg(name).env("PLAN", failure.plan_path.unwrap()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success() && text.contains(DETERMINISTIC), "{text}");
}

#[test]
#[should_panic = "the range of seeds is empty"]
fn a_test_without_seeds_fails() {
    _ = with("no_seeds", Bug::Counts).seeds(0..0).first_failure();
}

#[test]
#[should_panic = "no command has changed the stored state"]
fn a_test_without_changes_fails() {
    _ = with("no_changes", Bug::NoChange).seeds(0..1).first_failure();
}

#[test]
#[should_panic = "no node has read a snapshot"]
fn a_test_without_snapshots_fails() {
    _ = with("no_time", Bug::Counts).seeds(0..1).time(Duration::ZERO).first_failure();
}

const DETERMINISTIC: &str = "apply is deterministic";
const READ_BACK: &str = "commands and answers read back";
const SNAPSHOTS: &str = "snapshots keep the state";
