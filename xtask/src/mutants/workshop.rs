//! A copy of the workspace to which mistakes are applied.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::list::{Edit, Mutant, is_unit_test};
use crate::programs::{self, Program};
use crate::shell;
use crate::tree::Tree;

/// Whether the tests detected a mistake.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    /// All of these tests failed.
    Caught(Vec<String>),
    /// This test did not fail.
    Survived(String),
    /// The code does not build, or lacks a test, for this reason.
    Untried(String),
}

pub(super) struct Workshop {
    /// The root of the copy.
    copy: PathBuf,
    /// The target folder of the copy.
    target: PathBuf,
    tree: Tree,
}

impl Workshop {
    /// Creates or updates the copy. Unchanged files keep their times, so they are not built again.
    pub(super) fn new(root: &Path, target: &Path) -> Result<Self, String> {
        let place = target.join("mutants");
        let tree = Tree::read(root).map_err(|error| error.to_string())?;
        let workshop = Self { copy: place.join("copy"), target: place.join("target"), tree };
        let copied = workshop.tree.copy_to(root, &workshop.copy);
        copied.map_err(|error| format!("{}: {error}", place.display()))?;
        Ok(workshop)
    }

    /// Runs the tests of these mistakes on the correct code.
    ///
    /// # Errors
    ///
    /// If a test fails.
    pub(super) fn expect_sound<'a>(
        &mut self,
        dir: &str,
        mutants: impl Iterator<Item = &'a Mutant>,
    ) -> Result<(), String> {
        let tests: BTreeSet<(&str, Option<u64>)> =
            mutants.flat_map(|it| it.tests.iter().map(|test| (test.as_str(), it.seeds))).collect();
        let programs = self.build_for(dir, tests.iter().map(|(test, _)| *test))?;
        for (test, seeds) in tests {
            if let Some(output) = self.fails(dir, &programs[&is_unit_test(test)], test, seeds)? {
                return Err(format!("{dir}: {test} fails without any mistake:\n{output}"));
            }
        }
        Ok(())
    }

    /// Applies a mistake, runs its tests, and restores the correct code.
    pub(super) fn plant(&mut self, mutant: &Mutant) -> Result<Verdict, String> {
        let edits: Vec<Edit> = mutant.edits().collect();
        let files: BTreeSet<&str> = edits.iter().map(|edit| edit.file.as_str()).collect();
        for file in &files {
            let path = mutant.path_of(file);
            let mut text = self.tree.text(&path).unwrap_or_default().to_owned();
            for edit in edits.iter().filter(|edit| edit.file == *file) {
                text = text.replacen(&edit.old, &edit.new, 1);
            }
            self.write(&path, &text)?;
        }
        // One outdated mistake must not end a run of hours.
        let verdict = self.judge(mutant).unwrap_or_else(Verdict::Untried);
        for file in files {
            let path = mutant.path_of(file);
            self.write(&path, self.tree.text(&path).unwrap_or_default())?;
        }
        Ok(verdict)
    }

    fn judge(&self, mutant: &Mutant) -> Result<Verdict, String> {
        let programs = self.build_for(&mutant.dir, mutant.tests.iter().map(String::as_str))?;
        for test in &mutant.tests {
            let program = &programs[&is_unit_test(test)];
            let output = self.fails(&mutant.dir, program, test, mutant.seeds)?;
            let says = mutant.says.as_deref().unwrap_or_default();
            if !output.is_some_and(|output| output.contains(says)) {
                return Ok(Verdict::Survived(test.clone()));
            }
        }
        Ok(Verdict::Caught(mutant.tests.clone()))
    }

    fn write(&self, path: &str, text: &str) -> Result<(), String> {
        let path = self.copy.join(path);
        fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Builds the programs that have `tests`. The key says whether one has the unit tests.
    fn build_for<'a>(
        &self,
        dir: &str,
        tests: impl Iterator<Item = &'a str>,
    ) -> Result<BTreeMap<bool, Program>, String> {
        let kinds: BTreeSet<bool> = tests.map(is_unit_test).collect();
        kinds.into_iter().map(|is_unit| Ok((is_unit, self.build(dir, is_unit)?))).collect()
    }

    /// Builds the unit tests of a crate, or its `tests/main.rs`, and returns their program.
    fn build(&self, dir: &str, is_unit: bool) -> Result<Program, String> {
        let packages = self.tree.packages().find(|package| package.dir == dir);
        let package = packages.ok_or_else(|| format!("{dir} has no package"))?.name();
        let cargo = |arguments: &[&str]| {
            let mut command = shell::cargo(&self.copy.join(dir));
            // Each build only differs in a few functions.
            command.args(arguments).args(["-p", package]).env("CARGO_INCREMENTAL", "1");
            command.env("CARGO_TARGET_DIR", &self.target).env("RUSTFLAGS", "--cap-lints allow");
            // Building takes longer than the few tests of a mistake do.
            command.args(["--config", &format!("profile.dev.package.{package}.opt-level=0")]);
            command
        };
        let target = if is_unit { "--lib" } else { "--test=main" };
        let tests = ["test", "--no-run", "--quiet", target, "--all-features"];
        let mut built = programs::build(&mut cargo(&tests));
        if dir.starts_with("examples") {
            // Their tests start them as processes.
            let examples = programs::build(&mut cargo(&["build", "--quiet", "--examples"]));
            built = examples.and(built);
        }
        let built = built.map_err(|why| format!("{dir} does not build:\n{why}"))?;
        let is_wanted =
            |it: &Program| if is_unit { it.has_unit_tests() } else { it.name() == "main" };
        built
            .into_iter()
            .find(is_wanted)
            .ok_or_else(|| format!("{dir} builds nothing for {target}"))
    }

    /// Runs one test. Returns its output if it fails.
    #[expect(clippy::disallowed_methods, reason = "a process takes its time")]
    fn fails(
        &self,
        dir: &str,
        program: &Program,
        test: &str,
        seeds: Option<u64>,
    ) -> Result<Option<String>, String> {
        let log = self.target.join("output");
        let text = |error: io::Error| error.to_string();
        let out = File::create(&log).map_err(text)?;
        let mut command = program.command();
        command.args(["--exact", test, "--include-ignored"]);
        command.stdout(out.try_clone().map_err(text)?).stderr(out);
        // The first failure is enough; do not search for a smaller one.
        command.envs([
            ("SHRINK", "0"),
            ("PROPTEST_MAX_SHRINK_ITERS", "0"),
            ("RUST_BACKTRACE", "0"),
        ]);
        // A skipped test would let each mistake survive.
        command.env("REQUIRE_POSTGRES", "1");
        if let Some(seeds) = seeds {
            command.env("SEEDS", format!("0..{seeds}"));
        }
        let mut child = command.spawn().map_err(text)?;
        let began = Instant::now();
        let status = loop {
            if let Some(status) = child.try_wait().map_err(text)? {
                break status;
            }
            if TIME_MAX < began.elapsed() {
                child.kill().and_then(|()| child.wait()).map_err(text)?;
                return Ok(Some(format!("{test} had not ended after {TIME_MAX:?}")));
            }
            sleep(Duration::from_millis(10));
        };
        let output = String::from_utf8_lossy(&fs::read(&log).map_err(text)?).into_owned();
        if status.success() && shell::tests_run(&output) != 1 {
            return Err(format!("{dir}: there is no test {test}"));
        }
        Ok((!status.success()).then_some(output))
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Caught(tests) => write!(f, "caught by {}", tests.join(", ")),
            Self::Survived(test) => write!(f, "SURVIVES {test}"),
            Self::Untried(why) => write!(f, "NOT TRIED: {why}"),
        }
    }
}

/// If a test takes longer, the mistake counts as detected.
const TIME_MAX: Duration = Duration::from_secs(300);
