//! The checks of CI, which developers can run before they push.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::changes::{self, Changes};
use crate::metadata::Metadata;
use crate::shell;
use crate::tree::Tree;

/// Runs the steps in the workspace at `root`, up to the first one that fails: `all` of them, or
/// the shorter ones for files that have changed since everything passed.
///
/// # Errors
///
/// If a step fails. The error names it.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
pub fn run(root: &Path, all: bool) -> Result<(), String> {
    let commit = changes::commit(root);
    let changes = if all { Changes::ALL } else { Changes::read(root) };
    let steps = steps(root, &Metadata::read(root)?, &changes, all);
    let started = Instant::now();
    for step in &steps {
        println!("--- {}", step.line());
        let began = Instant::now();
        let status = step.command(root).status();
        let is_good = status.is_ok_and(|status| status.success());
        let mark = if is_good { "ok" } else { "FAILED" };
        println!("{mark}: {} ({:.1} s)", step.line(), began.elapsed().as_secs_f64());
        if !is_good {
            return Err(format!("ci: `{}` failed", step.line()));
        }
    }
    println!("ci: {} steps passed ({:.1} s)", steps.len(), started.elapsed().as_secs_f64());
    changes::note_passed(root, commit.as_deref())
}

/// A command of cargo.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
struct Step {
    /// Separated by spaces.
    arguments: String,
    /// An environment variable and its value.
    variable: Option<(&'static str, &'static str)>,
    /// Whether the first argument names a toolchain.
    names_toolchain: bool,
}

impl Step {
    fn new(arguments: impl Into<String>) -> Self {
        Self { arguments: arguments.into(), ..Self::default() }
    }

    fn with(self, name: &'static str, value: &'static str) -> Self {
        Self { variable: Some((name, value)), ..self }
    }

    /// Returns the command as it is typed in a shell.
    fn line(&self) -> String {
        let variable = self.variable.map(|(name, value)| format!("{name}={value:?} "));
        format!("{}cargo {}", variable.unwrap_or_default(), self.arguments)
    }

    fn command(&self, root: &Path) -> Command {
        let mut command = if self.names_toolchain {
            // The argument `+toolchain` is understood by rustup's cargo, which is found by the
            // path.
            let mut command = Command::new("cargo");
            command.current_dir(root);
            command
        } else {
            shell::cargo(root)
        };
        // Property tests draw the same cases each time, so that a merge does not fail by chance.
        command.env("PROPTEST_RNG_SEED", "20");
        command.args(self.arguments.split(' ')).envs(self.variable);
        // Examples that read their input must not wait for a terminal.
        command.stdin(Stdio::null());
        command
    }
}

fn steps(root: &Path, metadata: &Metadata, changes: &Changes, all: bool) -> Vec<Step> {
    let tree = Tree::read(root).unwrap_or_default();
    let concerned = changes.packages(root, &tree, metadata);
    let mut steps = always();
    if !all {
        steps.push(Step::new("xtask test --remaining"));
    }
    steps.extend(demo(root, &concerned));
    steps.extend(systems(changes));
    steps.extend(elsewhere(root, changes, all));
    if all {
        steps.extend(models(root));
        steps.extend(long(root));
    } else {
        println!(
            "only with --all: loom, compat, soak, benchmarks, seeds, fuzz, mutants, outside, peers"
        );
    }
    let has = |tool| shell::answers(shell::cargo(root).args([tool, "--version"]));
    if has("hack") {
        steps.push(Step::new("hack check --workspace --ignore-private --each-feature"));
    }
    if has("deny") {
        steps.push(Step::new("deny check"));
    }
    steps.extend(oldest_compiler(metadata).filter(|_| is_installed(&oldest(metadata))));
    steps
}

/// Returns the steps of every run. `tidy` is one of the tests.
fn always() -> Vec<Step> {
    let doc = Step::new("doc --workspace --no-deps --all-features");
    vec![
        Step::new("fmt --all --check"),
        Step::new("clippy --workspace --all-targets --all-features -- -D warnings"),
        Step::new("test --workspace"),
        doc.with("RUSTDOCFLAGS", "-D warnings"),
    ]
}

/// Runs the demo of the README, if its code has changed.
fn demo(root: &Path, concerned: &BTreeSet<&Path>) -> Option<Step> {
    let is_concerned = concerned.contains(&*root.join("examples/kv"));
    if !is_concerned {
        println!("kv: its demo is not run, because neither it nor a dependency has changed");
    }
    is_concerned.then(|| Step::new("run --release --example kv -- --json --writes 2000"))
}

/// Returns the steps that only `--all` runs: clippy without features, all tests with all features
/// and more seeds, the deliberate bugs that the simulator must find, a minute of each fuzz target
/// of the log, some mutants, the benchmarks, the releases, a short soak test, and the use of the
/// crates from outside.
fn long(root: &Path) -> Vec<Step> {
    let mut steps = vec![
        // The default members turn on no feature of `quorate`.
        Step::new("clippy --tests -- -D warnings"),
        Step::new("xtask test --all"),
        Step::new("test --workspace --all-features --doc"),
        Step::new("test -p quorate-sim --test zoo"),
        Step::new("test -p quorate-postgres --test main all_faults").with("SAGAS", "10000"),
        Step::new("run --release --example sharded_kv"),
        benches(),
        Step::new("xtask compat"),
        Step::new("xtask soak --minutes 1 --seed 20"),
        Step::new("xtask fuzz wal --seconds 60 --seed 20"),
        Step::new("xtask mutants --changed --minutes 5"),
    ];
    if shell::answers(shell::cargo(root).args(["update", "--dry-run"])) {
        steps.push(Step::new("xtask outside"));
    } else {
        println!("outside: not run, because the registry of cargo does not answer");
    }
    steps
}

/// Runs each benchmark once.
fn benches() -> Step {
    let chosen = BENCHES.map(|(name, _)| format!(" --bench {name}")).concat();
    // With the features of the whole workspace, the libraries of the tests need no second build.
    Step::new(format!("test --workspace{chosen}"))
}

/// Checks that all systems compile, and tests those whose code or topmost crates have changed. A
/// change further down has the tests of the crates, and those of the systems only with `--all`.
fn systems(changes: &Changes) -> Vec<Step> {
    let manifest = "--manifest-path systems/Cargo.toml";
    let place = format!("{manifest} --locked --target-dir target");
    let mut steps = vec![
        Step::new(format!("fmt {manifest} --all --check")),
        Step::new(format!("clippy {place} --all-targets -- -D warnings")),
    ];
    let concerns_all = changes.concern("systems/shared", "");
    for (name, crates) in SYSTEMS {
        let has_changed_crate = crates.iter().any(|dir| changes.concern(dir, ""));
        let directory = format!("systems/{}", name.trim_start_matches("mini-"));
        if concerns_all || has_changed_crate || changes.concern(&directory, "") {
            // Alone, the shared crate would be built once more, with other features.
            steps.push(Step::new(format!("test {place} -p quorate-systems -p {name}")));
        } else {
            println!("{name}: not tested, because it has not changed");
        }
    }
    steps
}

/// Checks the separate workspaces, if they have changed. `fuzz` also uses private parts of the
/// crates. The peers take long to build, so only `--all` checks them.
fn elsewhere(root: &Path, changes: &Changes, all: bool) -> Vec<Step> {
    let step = |Elsewhere { dir, flags, tool, .. }: &Elsewhere| {
        let manifest = format!("{dir}/Cargo.toml");
        let text = std::fs::read_to_string(root.join(&manifest)).ok()?;
        // Both include files of the examples or the systems as modules.
        let has_changed_module = ["examples", "systems"].iter().any(|it| changes.concern(it, ""));
        if !changes.concern(dir, &text) && !has_changed_module {
            println!("{dir}: not checked, because it has not changed");
            return None;
        }
        if tool.is_some_and(|tool| !shell::answers(Command::new(tool).arg("--version"))) {
            println!("{dir}: not checked, because {} is not installed", tool.unwrap_or_default());
            return None;
        }
        let step = Step::new(format!("check --manifest-path {manifest}"));
        Some(match flags {
            Some(flags) => step.with("RUSTFLAGS", flags),
            None => step,
        })
    };
    ELSEWHERE.iter().filter(|it| all || !it.is_long).filter_map(step).collect()
}

/// Runs the loom models. Their flag needs a build of its own.
fn models(root: &Path) -> Vec<Step> {
    let has_model = |dir: &&str| root.join(dir).join("tests/loom.rs").is_file();
    let step = |dir| Step::new(format!("test -p quorate-{dir} --release --test loom"));
    let dirs = ["clocks", "consensus", "resilience", "wal"].into_iter().filter(has_model);
    dirs.map(|dir| step(dir).with("RUSTFLAGS", "--cfg loom")).collect()
}

/// Returns a step that checks the libraries with the oldest supported compiler, unless they state
/// a newer one.
fn oldest_compiler(metadata: &Metadata) -> impl Iterator<Item = Step> {
    let packages = metadata.published().filter(|it| it.rust_version == Some(oldest(metadata)));
    let packages: String = packages.map(|it| format!(" -p {}", it.name)).collect();
    let line = format!("+{} check --lib --bins --all-features{packages}", oldest(metadata));
    [Step { names_toolchain: true, ..Step::new(line) }].into_iter()
}

fn oldest(metadata: &Metadata) -> String {
    metadata.published().find_map(|it| it.rust_version.clone()).unwrap_or_default()
}

/// Asks rustup for its list, because using a missing toolchain could download it.
fn is_installed(version: &str) -> bool {
    let output = Command::new("rustup").args(["toolchain", "list"]).output();
    let list = output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
    list.is_ok_and(|list| names(&list, version))
}

/// Returns whether rustup's `list` has the toolchain that `+version` names.
fn names(list: &str, version: &str) -> bool {
    let rest = |line: &str| line.strip_prefix(version)?.chars().next();
    !version.is_empty() && list.lines().filter_map(rest).any(|next| next == '-')
}

/// The benchmarks, each with the directory of the crate that it measures.
const BENCHES: [(&str, &str); 24] = [
    ("check", "check"),
    ("clocks", "clocks"),
    ("codec", "codec"),
    ("consensus", "consensus"),
    ("coordination", "coordination"),
    ("core", "core"),
    ("crdt", "crdt"),
    ("host", "host"),
    ("large_state", "redb"),
    ("ranges", "shards"),
    ("membership", "membership"),
    ("million_keys", "coordination"),
    ("node", "quorate"),
    ("partitioning", "partitioning"),
    ("pool", "pool"),
    ("postgres", "postgres"),
    ("raft_store", "raft-store"),
    ("replication", "replication"),
    ("resilience", "resilience"),
    ("sim", "sim"),
    ("testing", "testing"),
    ("transactions", "transactions"),
    ("transport", "transport"),
    ("wal", "wal"),
];

/// The packages of the systems, each with the directories of the topmost crates that it uses.
const SYSTEMS: [(&str, &[&str]); 6] = [
    ("mini-cassandra", &["check", "membership", "partitioning", "quorate", "replication"]),
    ("mini-etcd", &["check", "coordination"]),
    ("mini-kafka", &["check", "partitioning", "quorate", "replication", "transactions"]),
    ("mini-sql", &["check", "redb", "shards"]),
    ("mini-zookeeper", &["check", "coordination", "quorate"]),
    ("shop", &["coordination", "pool", "replication", "resilience", "transactions"]),
];

/// A workspace below this one, with the flags and the tool that it needs.
struct Elsewhere {
    dir: &'static str,
    flags: Option<&'static str>,
    tool: Option<&'static str>,
    is_long: bool,
}

const ELSEWHERE: &[Elsewhere] = &[
    Elsewhere { dir: "benches/peers", flags: None, tool: Some("cmake"), is_long: true },
    Elsewhere { dir: "fuzz", flags: Some("--cfg fuzzing"), tool: None, is_long: false },
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Package;

    fn package(name: &str, publish: Option<Vec<String>>) -> Package {
        Package {
            name: name.into(),
            rust_version: Some("1.88".into()),
            publish,
            ..Package::default()
        }
    }

    fn lines(steps: impl IntoIterator<Item = Step>) -> Vec<String> {
        steps.into_iter().map(|it| it.line()).collect()
    }

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder is in the workspace")
    }

    #[test]
    fn the_commands_of_the_readme_are_steps() {
        let always = lines(always());
        assert!(always.contains(&"cargo test --workspace".to_owned()), "{always:?}");

        let kv = root().join("examples/kv");
        let demo = lines(demo(root(), &BTreeSet::from([&*kv])));
        assert!(demo[0].starts_with("cargo run --release --example kv"), "{demo:?}");
    }

    #[test]
    fn every_published_library_has_a_benchmark() {
        let metadata = Metadata::read(root()).expect("cargo runs");
        for package in metadata.published().filter(|it| it.folder().join("src/lib.rs").exists()) {
            let is_measured = BENCHES.iter().any(|(_, dir)| root().join(dir) == package.folder());
            assert!(is_measured, "{}", package.name);
        }
    }

    #[test]
    fn only_a_full_run_builds_the_peers() {
        let lines = lines(elsewhere(root(), &Changes::ALL, false));
        assert_eq!(
            lines,
            ["RUSTFLAGS=\"--cfg fuzzing\" cargo check --manifest-path fuzz/Cargo.toml"]
        );
    }

    #[test]
    fn a_system_is_tested_if_it_or_one_of_its_crates_has_changed() {
        let is_tested = |file| {
            let steps = systems(&Changes::of(&[file]));
            lines(steps).iter().any(|line| line.ends_with("-p mini-etcd"))
        };
        assert!(is_tested("systems/etcd/etcd.proto"));
        assert!(is_tested("coordination/src/store.rs"));
        assert!(!is_tested("wal/src/log.rs"));
    }

    #[test]
    fn every_loom_model_is_a_step() {
        let metadata = Metadata::read(root()).expect("cargo runs");
        let has_model = |it: &&Package| it.folder().join("tests/loom.rs").is_file();
        let line = |it: &Package| {
            format!("RUSTFLAGS=\"--cfg loom\" cargo test -p {} --release --test loom", it.name)
        };
        let expected: BTreeSet<_> = metadata.published().filter(has_model).map(line).collect();
        assert!(!expected.is_empty());
        assert_eq!(BTreeSet::from_iter(lines(models(root()))), expected);
    }

    #[test]
    fn the_oldest_compiler_checks_published_crates() {
        let newer = Package { rust_version: Some("1.94".into()), ..package("c", None) };
        let packages = vec![package("a", None), package("b", Some(Vec::new())), newer];
        let metadata = Metadata { packages, target_directory: "/t".into() };
        assert_eq!(
            lines(oldest_compiler(&metadata)),
            ["cargo +1.88 check --lib --bins --all-features -p a"]
        );
        let list = "stable-x86_64-unknown-linux-gnu (active, default)\n1.88-x86_64-linux-gnu\n";
        assert!(names(list, "1.88"));
        assert!(!names(list, "1.8") && !names(list, "1.89") && !names(list, ""));
    }

    #[test]
    fn a_failed_command_is_reported() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert!(shell::answers(&mut Step::new("--version").command(root)));
        assert!(!shell::answers(&mut Step::new("no-such-command").command(root)));
    }
}
