//! Tests how a suite reports systems that break the contract, and how it reads plans.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_sim::{Delay, FaultKind, Plan, PlanError, Ratio, Setting, Suite, ViolationKind, World};

pub(crate) mod pulse;

use pulse::{Flaw, Pulse, Pulses};

const SECOND: Duration = Duration::from_secs(1);

fn world(flaw: Flaw) -> World<Pulses> {
    let mut plan = Plan::calm(3);
    if flaw == Flaw::InstantReplies {
        plan.knobs.delay = Delay::ZERO;
    }
    World::new(Pulses::new(flaw), plan)
}

#[test]
fn a_core_with_endless_outputs_is_a_livelock() {
    for flaw in [Flaw::EndlessOutputs, Flaw::InstantReplies] {
        let violation = world(flaw).run_for(SECOND).expect_err("it never ends");
        assert_eq!(violation.kind, ViolationKind::Livelock, "{violation}");
    }
}

#[test]
fn a_core_that_keeps_a_passed_deadline_breaks_the_contract() {
    let violation =
        world(Flaw::MissedDeadlines).run_for(SECOND).expect_err("the deadline was missed");
    assert_eq!(violation.kind, ViolationKind::Contract, "{violation}");
}

#[test]
fn a_panic_of_a_core_is_reported_with_its_plan_and_trace() {
    let suite = Suite::new("panics", Pulses::new(Flaw::Panics)).nodes(1..=3);
    let failure = suite.first_failure(0..1).expect("the run panics");
    assert_eq!(failure.violation.kind, ViolationKind::Panic);
    assert_eq!(failure.after.nodes, 1, "{failure}");
    let told = failure.to_string();
    assert!(told.contains("panicked: at the 7th pulse"), "{told}");
    let line = "PLAN=";
    assert!(told.lines().any(|it| it.starts_with(line) && it.contains("panics-0.json")), "{told}");
    let page = failure.page_path.expect("the target folder can be written to");
    let page = fs::read_to_string(page).expect("it was written");
    assert!(page.contains("at the 7th pulse"));
}

/// Runs a copy of this program at `path`, which fails. Returns the paths in its message.
fn paths_of_a_failure(path: &Path, temporary: &Path) -> Vec<PathBuf> {
    fs::create_dir_all(path.parent().expect("it is in a folder")).expect("a folder can be made");
    fs::copy(std::env::current_exe().expect("this program has a path"), path)
        .expect("a program can be copied");
    let mut command = Command::new(path);
    command.args(["--exact", FAILING, "--nocapture"]).env(FAILS, "1");
    command.envs(["TMPDIR", "TMP", "TEMP"].map(|name| (name, temporary)));
    // If another test starts a child process at this moment, the child keeps the copy open for
    // writing until it executes its own program.
    let is_busy = |outcome: &io::Result<Output>| {
        outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::ExecutableFileBusy)
    };
    let mut outcome = command.output();
    while is_busy(&outcome) {
        outcome = command.output();
    }
    let output = outcome.expect("the copy starts");
    let told = String::from_utf8_lossy(&output.stderr);
    let lines = told.lines().filter_map(|it| {
        it.strip_prefix("  plan: ").or_else(|| it.strip_prefix("  picture: ")).map(PathBuf::from)
    });
    let paths: Vec<_> = lines.collect();
    assert_eq!(paths.len(), 2, "{told}");
    let line = format!("PLAN={} ", paths[0].display());
    let command = told.lines().find_map(|it| it.strip_prefix(&line)).expect("a line to paste");
    let is_test = path.parent().is_some_and(|folder| folder.ends_with("out"));
    assert!(if is_test {
        command.starts_with("cargo test")
    } else {
        command == path.to_string_lossy()
    });
    paths
}

/// The environment variable that makes a copy of this program fail.
const FAILS: &str = "PROMISES_FAILS";

/// The test that a copied program runs.
const FAILING: &str = "promises::a_failure_message_has_the_paths_of_its_files";

#[test]
fn a_failure_message_has_the_paths_of_its_files() {
    if std::env::var_os(FAILS).is_some() {
        return Suite::new("fails", Pulses::new(Flaw::Panics)).seeds(0..1).run();
    }
    let folder = tempfile::tempdir().expect("a folder can be made");
    let folder = folder.path().canonicalize().expect("the folder exists");
    let temporary = folder.join("temporary");
    fs::create_dir(&temporary).expect("a folder can be made");

    let profile = folder.join("work/target/debug");
    for program in ["build/package/0123/out/test-0123", "examples/program", "program"] {
        let program = profile.join(program);
        fs::create_dir_all(&profile).expect("a folder can be made");
        fs::write(profile.join(".cargo-lock"), "").expect("a file can be written");
        for path in paths_of_a_failure(&program, &temporary) {
            assert!(path.is_file());
            assert_eq!(path.parent(), Some(&*folder.join("work/target/sim")));
        }
    }
    assert_eq!(fs::read_dir(&temporary).expect("the folder exists").count(), 0);

    for count in 1..=2 {
        for path in paths_of_a_failure(&folder.join("home/tools/bin/program"), &temporary) {
            assert!(path.is_file() && path.starts_with(&temporary), "{}", path.display());
        }
        assert_eq!(fs::read_dir(&temporary).expect("the folder exists").count(), count);
    }
    for (home, entries) in [("home", 1), ("home/tools", 1), ("home/tools/bin", 1), ("", 3)] {
        let found = fs::read_dir(folder.join(home)).expect("the folder exists").count();
        assert_eq!(found, entries, "something else was written to {home:?}");
    }
}

#[test]
fn a_byte_order_mark_selects_the_encoding_of_a_plan() {
    let text = Plan::calm(3).to_json();
    let edited = format!("\u{feff}\n{}\n", text.replace('\n', " \r\n"));
    let wide: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let folder = tempfile::tempdir().expect("a folder can be made");
    let path = folder.path().join("plan.json");
    for (bytes, expected) in [
        (edited.as_bytes(), "panicked: at the 7th pulse"),
        (&wide, "panicked: at the 7th pulse"),
        (b"{\"name\": \"\xe9\"}", "plan.json: stream did not contain valid UTF-8"),
    ] {
        fs::write(&path, bytes).expect("a file can be written");
        let output = Command::new(std::env::current_exe().expect("this program has a path"))
            .args(["--exact", FAILING, "--nocapture"])
            .envs([(FAILS, "1".as_ref()), ("PLAN", path.as_os_str())])
            .output()
            .expect("this program starts again");
        let told = String::from_utf8_lossy(&output.stderr);
        assert!(told.contains(expected), "{expected}: {told}");
    }
}

#[test]
#[should_panic(expected = "is not deterministic, the first line that differs")]
fn an_undeterministic_system_is_reported_with_the_first_difference() {
    Suite::new("entropy", Pulses::new(Flaw::RandomMessages)).seeds(0..1).run();
}

/// A client may get its first request between two outputs of a starting node. That is before the
/// client would start one itself.
#[test]
fn a_request_to_a_starting_node_times_out() {
    let mut plan = Plan::calm(3).with_clients(2);
    plan.knobs.interleave = Ratio::percent(100);
    let mut world = World::new(Pulses::new(Flaw::NoReplies), plan).with_workload(|_| 0);
    world.run_for(Duration::ZERO).expect("nothing is wrong");
    assert_eq!(world.open_operations(), 2);
    world.stop_clients();
    world.run_for(3 * SECOND).expect("nothing is wrong");
    assert_eq!(world.open_operations(), 0);
}

/// Returns a different number each time, as a clock or a hash map would.
pub(crate) fn entropy() -> u64 {
    static USES: AtomicU64 = AtomicU64::new(0);
    USES.fetch_add(1, Ordering::Relaxed)
}

#[test]
#[should_panic(expected = "[\"the moon\"] never occurred")]
fn a_required_situation_that_never_occurs_is_a_failure() {
    let suite = Suite::new("moon", Pulses::new(Flaw::None)).time(SECOND);
    suite.seeds(0..50).must_see(["crash", "the moon"]).run();
}

#[test]
fn errors_of_plans_name_the_line_and_the_field() {
    let plan = |change: &dyn Fn(&str) -> String| {
        let mut plan = Plan::calm(3);
        let at = SECOND;
        let lasts = SECOND;
        let kind = FaultKind::Crash { node: NodeId(2) };
        plan.faults.push(quorate_sim::Fault { at, lasts, kind });
        Plan::from_json(&change(&plan.to_json())).expect_err("the input is invalid").to_string()
    };
    let replaced = |from: &str, to: &str| plan(&|text| text.replace(from, to));
    // The line numbers are those of the current format.
    let error = replaced("\"version\": 1", "\"version\": 2");
    assert_eq!(error, "line 2, version: expected 1, found 2");
    let error = replaced("\"nodes\": 3", "\"nodes\": 0");
    assert_eq!(error, "line 5, plan.nodes: from 1 to 512");
    let error = replaced("\"clients\": 0", "\"clients\": 9999999");
    assert_eq!(error, "line 6, plan.clients: at most 1048576");
    let text = Plan::calm(3).to_json();
    let time = format!("\"time\": {}", 20 * SECOND.as_nanos());
    assert!(text.contains(&time), "{text}");
    let error = replaced(&time, "\"time\": -1");
    let line = 1 + text[..text.find(&time).expect("the plan has a time")].matches('\n').count();
    let expected = "invalid value: integer `-1`, expected u64";
    assert_eq!(error, format!("line {line}, plan.time: {expected}"));
    let lines = text.lines().collect::<Vec<_>>();
    // The first fault begins one line after its list.
    let fault = lines.iter().position(|it| it.contains("\"faults\"")).expect("it is a field") + 2;
    let error = replaced("\"at\": 1000000000", "\"at\": -1");
    assert_eq!(error, format!("line {}, plan.faults[0].at: {expected}", fault + 1));
    let error = replaced("\"crash\"", "\"meteor\"");
    let start = format!("line {}, plan.faults[0].kind: unknown variant `meteor`", fault + 4);
    assert!(error.starts_with(&start), "{error}");
    let error = replaced("\"node\": 2", "\"node\": 4");
    let expected = format!("line {}, plan.faults[0].kind: a node from 1 to 3, not 4", fault + 5);
    assert_eq!(error, expected);
    let error = replaced("\"families\": []", "\"families\": [\n\"\\u001b[31m\"]");
    let start = "plan.families[0]: unknown variant `\\u{1b}[31m`, expected one of";
    assert!(error.starts_with("line ") && error.contains(start), "{error}");
    let error = replaced("\"seed\"", "\"sead\"");
    assert!(error.starts_with("line 4, plan.sead: unknown field `sead`"), "{error}");
    assert!(!error.contains(" at line "), "{error}");
    assert!(matches!(Plan::from_json(""), Err(PlanError::Malformed { line: 0 | 1, .. })));
}

#[test]
fn equal_seeds_draw_equal_plans() {
    let suite = Suite::new("again", Pulses::new(Flaw::None)).time(SECOND);
    for seed in 0..20 {
        let plan = suite.plan(seed);
        let again = Plan::from_json(&plan.to_json()).expect("it was just written");
        let digest = |plan| suite.play(plan).map(|world| world.trace().digest());
        assert_eq!(digest(plan).ok(), digest(again).ok());
    }
    assert_eq!(Plan::draw(1, &Setting::new(3..=3)), Plan::draw(1, &Setting::new(3..=3)));
}

#[test]
fn an_isolated_node_receives_messages_again_after_the_fault() {
    let mut world = world(Flaw::None);
    world.after(SECOND, SECOND, FaultKind::Isolate { node: NodeId(2) });
    let heard = |world: &World<Pulses>| world.node(NodeId(2)).map_or(0, Pulse::received);
    world.run_for(SECOND).expect("the run has no laws to break");
    let before = heard(&world);
    world.run_for(SECOND).expect("the run has no laws to break");
    assert!(heard(&world) - before < 5, "what was under way may arrive");
    world.run_for(SECOND).expect("the run has no laws to break");
    assert!(before + 100 < heard(&world));
}
