//! The lists of checks: that of each merge, that of a change in the systems, and the longer one
//! before a release.
//!
//! A step whose tool is missing fails, and `.ci/run` installs the tools.

use std::env;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use quorate_harness::Process;

use crate::metadata::Metadata;
use crate::shell;

/// Runs the checks of a merge in the workspace at `root`, and with `all` those of a release too.
/// Stops at the first step that fails.
///
/// # Errors
///
/// If a step fails. The error names it.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
pub fn run(root: &Path, all: bool) -> Result<(), String> {
    let metadata = Metadata::read(root)?;
    let mut steps = before_a_merge();
    if all || have_systems_changed(root, env::var("CI_BASE").ok().as_deref()) {
        steps.extend(for_systems());
    }
    if all {
        steps.extend(before_a_release());
    }

    let started = Instant::now();
    let logs = metadata.target_directory.join("ci");
    for group in steps.chunk_by(|_, next| next.runs_in_background) {
        run_group(root, group, &logs, HEAD_START)?;
    }
    println!("ci: {} steps passed ({:.1} s)", steps.len(), started.elapsed().as_secs_f64());
    Ok(())
}

/// Runs one step together with the background steps that follow it, and reports them in order.
#[expect(clippy::disallowed_methods, reason = "a person waits for this")]
fn run_group(root: &Path, group: &[Step], logs: &Path, head_start: Duration) -> Result<(), String> {
    let mut waiting_since = Instant::now();
    let mut running = Vec::new();
    for (number, step) in group.iter().enumerate() {
        if number == 1 {
            thread::sleep(head_start);
        }
        let started = step.start(root, &logs.join(format!("{number}.log")));
        running.push(started.map_err(|error| format!("ci: cannot start a step: {error}"))?);
    }

    for (step, running) in group.iter().zip(running) {
        let has_passed = running.finish();
        let mark = if has_passed { "ok" } else { "FAILED" };
        println!("{mark}: {} ({:.1} s)", step.line(), waiting_since.elapsed().as_secs_f64());
        if !has_passed {
            return Err(format!("ci: `{}` failed", step.line()));
        }
        waiting_since = Instant::now();
    }
    Ok(())
}

/// Tests and examples often wait for timers, so most compiling is done beside them. `tidy` is one
/// of the tests, and `kv` is one of the examples.
fn before_a_merge() -> Vec<Step> {
    vec![
        Step::new("fmt --all --check"),
        Step::new("fmt --manifest-path examples/systems/Cargo.toml --all --check"),
        Step::new("test --workspace --no-run"),
        Step::new("test --workspace"),
        Step::new("clippy --workspace --all-targets --all-features -- -D warnings").in_background(),
        Step::new("xtask test --examples"),
        Step::new(format!("clippy {SYSTEMS} --all-targets -- -D warnings")).in_background(),
        Step::new("xtask compat stored --without-systems"),
    ]
}

fn for_systems() -> Vec<Step> {
    vec![Step::new(format!("test {SYSTEMS}"))]
}

/// Returns whether a file of the systems differs from the commit `base`. The default is the commit
/// at which this branch has left `origin/main`, or on that branch itself the previous commit.
/// Without that commit, the systems count as changed.
fn have_systems_changed(root: &Path, base: Option<&str>) -> bool {
    let head = shell::git(root, &["rev-parse", "HEAD"]);
    let fork = shell::git(root, &["merge-base", "HEAD", "origin/main"]);
    let fork = fork.filter(|fork| Some(fork) != head.as_ref());
    let base = base.or_else(|| fork.as_deref().map(str::trim)).unwrap_or("HEAD^");

    let paths = ["examples/systems", "examples/resilience/http"];
    let diff = [&["diff", "--name-only", "--end-of-options", base, "--"][..], &paths].concat();
    shell::git(root, &diff).is_none_or(|files| !files.is_empty())
}

fn before_a_release() -> Vec<Step> {
    let mut steps = vec![
        // The default members turn on no feature of `quorate`.
        Step::new("clippy --tests -- -D warnings"),
        Step::new("xtask test --all"),
        Step::new("doc --workspace --no-deps --all-features")
            .with("RUSTDOCFLAGS", "-D warnings")
            .in_background(),
        Step::new("check --locked --manifest-path xtask/fuzz/Cargo.toml")
            .with("RUSTFLAGS", "--cfg fuzzing")
            .in_background(),
        Step::new("xtask platforms").in_background(),
        Step::new("xtask wasm"),
        Step::new("xtask book --check"),
        Step::new("test -p quorate-sim --test zoo"),
        Step::new("test -p quorate-postgres --test main all_faults -- --include-ignored")
            .with("SAGAS", "10000"),
        Step::new("test -p quorate-object-store --test main -- --include-ignored")
            .with("S3_SERVER", "seaweedfs"),
        Step::new("test -p quorate-object-store --test main -- --include-ignored")
            .with("S3_SERVER", "hardened"),
        Step::new("run --release --example kv -- --json --writes 2000"),
        Step::new("example sharded_kv"),
        benches(),
        Step::new("xtask compat"),
        Step::new("xtask soak --minutes 1 --seed 20"),
        Step::new("xtask kubernetes"),
        Step::new("xtask fuzz wal --seconds 60 --seed 20"),
        Step::new("xtask outside"),
        Step::new("check --locked --manifest-path benches/peers/Cargo.toml"),
    ];
    steps.extend(MODELS.map(model));
    steps.extend([
        Step::new("hack check --workspace --ignore-private --each-feature"),
        Step::new("deny check bans licenses sources"),
        // Last, because a package mirror is not enough: it fetches the database of RustSec.
        Step::new("deny check advisories"),
    ]);
    steps
}

/// A command of cargo.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Step {
    /// Separated by spaces.
    arguments: String,
    /// An environment variable and its value.
    variable: Option<(&'static str, String)>,
    runs_in_background: bool,
}

impl Step {
    fn new(arguments: impl Into<String>) -> Self {
        Self { arguments: arguments.into(), variable: None, runs_in_background: false }
    }

    fn with(self, name: &'static str, value: &str) -> Self {
        Self { variable: Some((name, value.to_owned())), ..self }
    }

    /// Lets the step run beside the preceding one, with the lowest priority. It must only compile.
    fn in_background(self) -> Self {
        Self { runs_in_background: true, ..self }
    }

    /// Starts the step. A background step writes to `log`, so that outputs do not interleave.
    fn start(&self, root: &Path, log: &Path) -> io::Result<Running> {
        println!("--- {}", self.line());
        if !self.runs_in_background {
            return Ok(Running { process: Process::spawn(&mut self.command(root))?, log: None });
        }

        if let Some(directory) = log.parent() {
            fs::create_dir_all(directory)?;
        }
        let output = File::create(log)?;
        let mut command = shell::nice(self.command(root));
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        Ok(Running { process: Process::spawn(&mut command)?, log: Some(log.to_owned()) })
    }

    /// Returns the command as it is typed in a shell.
    fn line(&self) -> String {
        let variable = self.variable.as_ref().map(|(name, value)| format!("{name}={value:?} "));
        format!("{}cargo {}", variable.unwrap_or_default(), self.arguments)
    }

    fn command(&self, root: &Path) -> Command {
        let mut command = shell::cargo(root);
        command.args(self.arguments.split(' ')).envs(self.variable.clone());

        // Property tests draw the same cases each time, so that a merge does not fail by chance.
        command.env("PROPTEST_RNG_SEED", "20");
        // Elsewhere, a test whose outside program is missing is skipped.
        command
            .env("REQUIRE_POSTGRES", "1")
            .env("REQUIRE_STORES", "1")
            .env("REQUIRE_BROWSER", "1")
            .env("REQUIRE_NGINX", "1")
            .env("REQUIRE_PROMTOOL", "1");
        // Examples that read their input must not wait for a terminal.
        command.stdin(Stdio::null());
        command
    }
}

/// A step that has started. Dropping it kills its process.
struct Running {
    process: Process,
    /// The file with the output of a background step.
    log: Option<PathBuf>,
}

impl Running {
    /// Waits for the step, shows its log, and returns whether it has passed.
    fn finish(mut self) -> bool {
        let has_passed = self.process.wait().is_ok_and(|status| status.success());
        if let Some(log) = &self.log {
            print!("{}", String::from_utf8_lossy(&fs::read(log).unwrap_or_default()));
        }
        has_passed
    }
}

/// Runs each benchmark once.
fn benches() -> Step {
    let chosen = BENCHES.map(|(name, _)| format!(" --bench {name}")).concat();
    // With the features of the whole workspace, the libraries of the tests need no second build.
    Step::new(format!("test --workspace --features quorate-benches/service{chosen}"))
}

/// Runs the loom model of a package. Its flag needs a build of its own.
fn model(package: &str) -> Step {
    Step::new(format!("test -p {package} --release --test loom")).with("RUSTFLAGS", "--cfg loom")
}

/// Cargo locks the target directory while it builds, but not while it runs tests. In this time, a
/// step with nothing to build gets past the lock. A slower one merely waits for the background.
const HEAD_START: Duration = Duration::from_secs(10);

/// Selects the workspace of the systems. It shares built dependencies with this one.
const SYSTEMS: &str =
    "--manifest-path examples/systems/Cargo.toml --workspace --locked --target-dir target";

/// The packages with a loom model.
const MODELS: [&str; 4] =
    ["quorate-clocks", "quorate-consensus", "quorate-resilience", "quorate-wal"];

/// The benchmarks, each with the directory of the crate that it measures.
const BENCHES: [(&str, &str); 26] = [
    ("check", "crates/check"),
    ("clocks", "clocks"),
    ("codec", "crates/codec"),
    ("consensus", "consensus"),
    ("coordination", "crates/quorate"),
    ("core", "crates/core"),
    ("crdt", "crdt"),
    ("host", "crates/quorate"),
    ("large_state", "crates/redb"),
    ("ranges", "crates/shards"),
    ("operations", "crates/shards"),
    ("membership", "membership"),
    ("million_keys", "crates/quorate"),
    ("node", "crates/quorate"),
    ("object_store", "crates/object-store"),
    ("partitioning", "partitioning"),
    ("pool", "crates/pool"),
    ("postgres", "crates/postgres"),
    ("raft_store", "crates/raft-store"),
    ("replication", "crates/replication"),
    ("resilience", "resilience"),
    ("sim", "crates/sim"),
    ("testing", "crates/testing"),
    ("transactions", "transactions"),
    ("transport", "crates/transport"),
    ("wal", "wal"),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::metadata::Package;

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder is in the workspace")
    }

    #[test]
    fn the_commands_of_the_readme_are_steps() {
        let lines: Vec<String> = before_a_merge().iter().map(Step::line).collect();
        assert!(lines.iter().any(|line| line == "cargo test --workspace"), "{lines:?}");

        let lines: Vec<String> = before_a_release().iter().map(Step::line).collect();
        assert!(lines.iter().any(|line| line.starts_with("cargo run --release --example kv")));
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
    fn every_loom_model_is_a_step() {
        let metadata = Metadata::read(root()).expect("cargo runs");
        let has_model = |it: &&Package| it.folder().join("tests/loom.rs").is_file();
        let found = metadata.published().filter(has_model).map(|it| it.name.as_str());
        assert_eq!(BTreeSet::from_iter(found), BTreeSet::from(MODELS));
    }

    #[test]
    fn a_background_step_keeps_its_verdict_and_its_variable() {
        let logs = tempfile::tempdir().expect("there is room");
        let beside_another = |step: Step| {
            let group = [Step::new("--version"), step.in_background()];
            run_group(root(), &group, logs.path(), Duration::ZERO)
        };
        assert_eq!(beside_another(Step::new("mine")), Err("ci: `cargo mine` failed".to_owned()));
        assert_eq!(beside_another(Step::new("mine").with("CARGO_ALIAS_MINE", "version")), Ok(()));
    }

    #[test]
    fn the_systems_are_tested_only_after_a_change_of_their_files() {
        let clone = tempfile::tempdir().expect("there is room");
        let root = clone.path();
        let git = |command: &str| {
            let as_author = format!("-c user.name=CI -c user.email=ci@example.org {command}");
            shell::git(root, &Vec::from_iter(as_author.split(' '))).expect(command);
        };
        let commit = |file: &str| {
            fs::create_dir_all(root.join("examples/systems")).expect("there is room");
            fs::write(root.join(file), file).expect("there is room");
            git("add --all");
            git("commit --no-gpg-sign --message change");
        };

        git("init");
        commit("a");
        assert!(have_systems_changed(root, None), "there is no earlier commit");
        git("update-ref refs/remotes/origin/main HEAD");
        commit("b");
        assert!(!have_systems_changed(root, None));

        commit("examples/systems/c");
        commit("d");
        assert!(have_systems_changed(root, None), "an earlier commit of the branch counts");
        git("update-ref refs/remotes/origin/main HEAD");
        assert!(!have_systems_changed(root, None));
        assert!(have_systems_changed(root, Some("HEAD~2")));
        assert!(have_systems_changed(root, Some("no-such-commit")));
    }

    #[test]
    fn a_step_without_its_tool_fails() {
        assert!(shell::answers(&mut Step::new("--version").command(root())));
        assert!(!shell::answers(&mut Step::new("no-such-tool").command(root())));
    }
}
