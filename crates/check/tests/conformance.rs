//! Published histories with known verdicts. They are not part of this repository: the environment
//! variable `QUORATE_VECTORS` names their folder. Without it, these tests are skipped.

use std::env;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use quorate_check::History;
use quorate_check::history::{Outcome, Value, jepsen, kv};
use quorate_check::models::{Kv, KvOp, KvReturn, Register};
use quorate_check::{At, Each, Linearizable, Verdict, Whole};
use quorate_core::SplitMix64;

/// Returns the path of the published file or folder `name`, if `QUORATE_VECTORS` is set.
#[expect(clippy::print_stdout, reason = "a skipped test must say so")]
pub(crate) fn vectors(name: &str) -> Option<PathBuf> {
    let Some(folder) = env::var_os("QUORATE_VECTORS") else {
        println!("skipped: QUORATE_VECTORS is not set");
        return None;
    };
    // A relative path begins at the workspace, where cargo is run.
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    Some(root.join(folder).join(name))
}

fn open(path: &Path) -> BufReader<File> {
    BufReader::new(File::open(path).unwrap_or_else(|why| panic!("{}: {why}", path.display())))
}

#[test]
fn jepsen_logs_of_etcd_have_the_known_verdicts() {
    let Some(folder) = vectors("jepsen") else { return };
    for number in 0..50 {
        let path = folder.join(format!("etcd_{number:03}.log"));
        let history = jepsen::read(&Each(Register), open(&path)).expect("the log is valid");
        let verdict = Linearizable::by_key(Each(Register)).check(&history);
        let expected = LINEARIZABLE.contains(&number);
        assert!(!matches!(verdict, Verdict::Unknown { .. }), "{number}: {verdict}");
        assert_eq!(verdict.is_linearizable(), expected, "{number}: {verdict:#}");
    }
}

fn read_kv(folder: &Path, name: &str) -> History<At<KvOp>, KvReturn> {
    kv::read(&Each(Kv), open(&folder.join(name))).expect("the log is valid")
}

#[test]
fn key_value_logs_have_the_verdict_in_their_names() {
    let Some(folder) = vectors("kv") else { return };
    for clients in ["c01", "c10", "c50"] {
        for expected in ["ok", "bad"] {
            let history = read_kv(&folder, &format!("{clients}-{expected}.txt"));
            let verdict = Linearizable::by_key(Each(Kv)).check(&history);
            let found = if verdict.is_linearizable() { "ok" } else { "bad" };
            assert!(!matches!(verdict, Verdict::Unknown { .. }), "{clients}: {verdict}");
            assert_eq!(found, expected, "{clients}: {verdict:#}");
        }
    }
}

#[test]
fn a_violation_is_found_in_any_order_of_the_keys() {
    let Some(folder) = vectors("kv") else { return };
    let history = read_kv(&folder, "c50-bad.txt");
    for seed in 0..8 {
        let shuffled = renamed(&history, |key| {
            let Value::Text(text) = key else { panic!("{key} is a text") };
            let number = text.bytes().fold(0, |sum, byte| sum * 256 + u64::from(byte));
            format!("{:016x}", SplitMix64::new(seed ^ number).next_u64())
        });
        let verdict = Linearizable::by_key(Each(Kv)).max_steps(2_000_000).check(&shuffled);
        assert!(verdict.is_violation(), "seed {seed}: {verdict}");
    }
}

/// Returns the history with other keys.
fn renamed(
    history: &History<At<KvOp>, KvReturn>,
    name: impl Fn(&Value) -> String,
) -> History<At<KvOp>, KvReturn> {
    let mut renamed = History::new();
    let mut idle = Vec::new();
    let mut open = Vec::new();
    for event in history.events() {
        let span = event.span;
        if !event.is_return {
            let process = idle.pop().unwrap_or_else(|| renamed.start());
            let at = At::new(&*name(&span.operation.key), span.operation.operation.clone());
            open.push((event.index, renamed.invoke(process, event.at, at)));
            continue;
        }
        let place = open.iter().position(|(index, _)| *index == event.index);
        let place = place.expect("a call comes before its return");
        let (_, call) = open.swap_remove(place);
        let Outcome::Ok { at, returned } = &span.outcome else {
            panic!("all operations in these logs return")
        };
        idle.push(renamed.ok(call, *at, returned.clone()));
    }
    renamed
}

#[test]
fn a_check_without_splitting_by_key_stays_within_its_budget() {
    let Some(folder) = vectors("kv") else { return };
    for name in ["c10-ok.txt", "c50-ok.txt", "c50-bad.txt"] {
        let history = read_kv(&folder, name);
        let checker = Linearizable::whole(Whole(Each(Kv))).max_steps(50_000).max_bytes(64 << 20);
        let verdict = checker.check(&history);
        println!("{name}: {verdict}");
        assert!(!verdict.is_violation() || name.contains("bad"), "{name}: {verdict:#}");
        assert!(!verdict.is_linearizable() || name.contains("ok"), "{name}");
    }
}

/// The numbers of the linearizable logs.
const LINEARIZABLE: [u32; 10] = [2, 5, 7, 18, 25, 31, 38, 45, 48, 49];
