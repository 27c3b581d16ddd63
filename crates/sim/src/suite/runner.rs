//! Runs the plans of earlier failures, and then all seeds, on all cores.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fs;
use std::io::{ErrorKind, IsTerminal as _, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Failure, Suite};
use crate::decision::mix;
use crate::plan::Plan;
use crate::seeds::{Caught, command, number, range};
use crate::shrink::{Failed, shrink};
use crate::stories::read_text;
use crate::system::System;
use crate::violation::{Fingerprint, silently};

/// The settings in the environment variables.
struct Options {
    seeds: Range<u64>,
    /// Whether `SEED` is set. The trace is then printed.
    is_single: bool,
    plan: Option<PathBuf>,
    jobs: usize,
    trace: Option<PathBuf>,
    collects: bool,
    shrinks: bool,
}

impl Options {
    fn read(seeds: &Range<u64>) -> Self {
        let single = env::var("SEED").ok().map(|seed| number(&seed));
        let seeds = match single {
            Some(seed) => seed..seed + 1,
            None => env::var("SEEDS").map_or_else(|_| seeds.clone(), |seeds| range(&seeds)),
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let jobs = env::var("JOBS").map_or(cores, |jobs| jobs.parse().expect("JOBS is a number"));
        Self {
            seeds,
            is_single: single.is_some(),
            plan: env::var_os("PLAN").map(PathBuf::from),
            jobs: jobs.max(1),
            trace: env::var_os("TRACE").map(PathBuf::from),
            collects: env::var_os("COLLECT").is_some(),
            shrinks: env::var("SHRINK").map_or(true, |value| value != "0"),
        }
    }
}

/// The state that the threads of a suite share.
#[derive(Default)]
struct Shared {
    next: AtomicU64,
    done: AtomicU64,
    stop: AtomicBool,
    seen: Mutex<BTreeSet<&'static str>>,
    failed: Mutex<BTreeMap<Fingerprint, (u64, Box<Failed>)>>,
}

impl<S: System + Send> Suite<S> {
    /// Runs the plans in `tests/simulation/plans` whose name starts with that of the suite, and
    /// then all seeds.
    ///
    /// Environment variables change this:
    ///
    /// - `SEED=42` runs one seed, and prints its trace.
    /// - `SEEDS=0..2000` runs these seeds.
    /// - `PLAN=file.json` runs one plan.
    /// - `JOBS=1` sets the number of threads. Default: one for each core.
    /// - `TRACE=dir` writes the trace of every run to this folder.
    /// - `COLLECT=1` continues after a failure, and reports one failure for each fingerprint.
    /// - `SHRINK=0` reports failures without shrinking them.
    /// - `SHRINK_SECONDS=300` limits the time to shrink one failure. Default: 30.
    ///
    /// The plan and the picture of a failure are written to `target/sim` if the program is in a
    /// target folder of Cargo, as tests and examples are. Any other program writes them to a new
    /// folder in [`std::env::temp_dir`]. The message of the failure has their paths.
    ///
    /// # Panics
    ///
    /// If a run breaks a law; the message has the shortest plan that was found to break it for the
    /// same reason. Also if two runs of one seed differ, or if a situation that
    /// [`must_see`](Self::must_see) names never occurred.
    pub fn run(&self) {
        let options = Options::read(&self.seeds);
        let failures = match &options.plan {
            Some(path) => self.replay(path, options.trace.as_deref()).into_iter().collect(),
            None => {
                for path in self.kept_plans() {
                    if let Some(failure) = self.replay(&path, options.trace.as_deref()) {
                        panic!("{failure}\nthe plan is {}", path.display());
                    }
                }
                self.campaign(&options)
            }
        };
        let messages: Vec<String> = failures.iter().map(Failure::to_string).collect();
        assert!(messages.is_empty(), "{}", messages.join("\n"));
    }

    /// Runs `seeds` on the current thread until one fails. Returns that failure, shrunk.
    #[must_use]
    pub fn first_failure(&self, seeds: Range<u64>) -> Option<Failure> {
        let failed = seeds.into_iter().find_map(|seed| self.attempt(self.plan(seed)).err())?;
        Some(self.shrink(&failed))
    }

    /// Runs a plan. Returns its failure, shrunk, or `None` if it succeeds.
    #[must_use]
    pub fn failure_of(&self, plan: Plan) -> Option<Failure> {
        self.attempt(plan).err().map(|failed| self.shrink(&failed))
    }

    /// Runs `seeds` on the current thread, and counts the runs that break a law.
    ///
    /// Use this to check that a suite detects a deliberate mistake.
    #[must_use]
    pub fn count_caught(&self, seeds: Range<u64>) -> Caught {
        crate::seeds::count_caught(seeds, |seed| {
            self.attempt(self.plan(seed)).map(|_| ()).map_err(|failed| failed.violation)
        })
    }

    /// Runs a plan without a trace. If it fails, runs it again with a trace.
    fn attempt(&self, plan: Plan) -> Result<(u64, Vec<&'static str>), Box<Failed>> {
        if !self.is_deterministic {
            // The failure may never occur again, so the first run needs the trace.
            let world = silently(|| self.run_world(self.world(plan)))?;
            return Ok((world.trace().digest(), world.seen()));
        }
        match silently(|| self.run_world(self.world(plan.clone()).without_story())) {
            Ok(world) => Ok((world.trace().digest(), world.seen())),
            Err(_) => match silently(|| self.run_world(self.world(plan))) {
                Err(failed) => Err(failed),
                Ok(_) => panic!("a run failed, but its repetition with a trace did not"),
            },
        }
    }

    /// Runs a plan that has failed before. Returns its failure, with a trace.
    fn reproduce(&self, plan: &Plan) -> Option<Box<Failed>> {
        let runs = if self.is_deterministic { 1 } else { REPEATS_MAX };
        (0..runs).find_map(|_| self.attempt(plan.clone()).err())
    }

    fn shrink(&self, failed: &Failed) -> Failure {
        self.shrink_within(failed, self.max_shrink_runs)
    }

    fn shrink_within(&self, failed: &Failed, max_runs: u32) -> Failure {
        let mut run = |plan: &Plan| {
            silently(|| self.run_world(self.world(plan.clone()).without_story()))
                .err()
                .map(|it| *it)
        };
        let max_time = env::var("SHRINK_SECONDS").map_or(SHRINK_TIME_MAX, |seconds| {
            Duration::from_secs(seconds.parse().expect("SHRINK_SECONDS is a number"))
        });
        #[expect(clippy::disallowed_methods, reason = "a user waits for this")]
        let started = std::time::Instant::now();
        let may_go_on = || started.elapsed() < max_time;
        let limits = (*self.setting.nodes.start(), max_runs);
        let (shortest, runs) = shrink(failed.clone(), limits, &mut run, &may_go_on);
        let mut failure = match self.reproduce(&shortest.plan) {
            Some(shrunk) => Failure::new(self.name, failed, &shrunk, runs),
            None => Failure::new(self.name, failed, failed, runs),
        };
        self.write(&mut failure);
        failure
    }

    fn campaign(&self, options: &Options) -> Vec<Failure> {
        let shared = Shared { next: AtomicU64::new(options.seeds.start), ..Shared::default() };
        std::thread::scope(|scope| {
            let jobs: Vec<_> =
                (0..options.jobs).map(|_| scope.spawn(|| self.work(options, &shared))).collect();
            for job in jobs {
                job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            }
        });
        let failed = shared.failed.into_inner();
        let failures: Vec<Failure> = failed
            .into_values()
            .map(|(count, failed)| {
                let runs = if options.shrinks { self.max_shrink_runs } else { 0 };
                Failure { count, ..self.shrink_within(&failed, runs) }
            })
            .collect();
        let seen = shared.seen.into_inner();
        let count = options.seeds.end.saturating_sub(options.seeds.start);
        if failures.is_empty() && SEEDS_TO_SEE <= count {
            let missing: Vec<_> = self.must_see.iter().filter(|it| !seen.contains(*it)).collect();
            assert!(missing.is_empty(), "{}: {missing:?} never occurred; {seen:?} did", self.name);
        }
        failures
    }

    /// Runs one seed after the other, until none is left or one has failed.
    fn work(&self, options: &Options, shared: &Shared) {
        loop {
            let seed = shared.next.fetch_add(1, Ordering::Relaxed);
            if options.seeds.end <= seed || shared.stop.load(Ordering::Relaxed) {
                return;
            }
            match self.attempt(self.plan(seed)) {
                Ok((digest, seen)) => {
                    shared.seen.lock().extend(seen);
                    let is_first = seed == options.seeds.start;
                    if is_first || mix(seed, TWICE, 0).is_multiple_of(100) {
                        self.compare(seed, digest, is_first && options.is_single);
                    }
                }
                Err(failed) => {
                    let mut all = shared.failed.lock();
                    let entry = all.entry(failed.violation.fingerprint());
                    let (count, first) = entry.or_insert_with(|| (0, failed.clone()));
                    *count += 1;
                    if seed < first.plan.seed {
                        *first = failed;
                    }
                    shared.stop.fetch_or(!options.collects, Ordering::Relaxed);
                }
            }
            if let Some(dir) = &options.trace {
                self.write_trace(dir, seed);
            }
            self.show_progress(shared, options);
        }
    }

    /// Runs a seed twice more, and compares the traces.
    #[expect(clippy::print_stdout, reason = "users replay a seed to read its trace")]
    fn compare(&self, seed: u64, digest: u64, is_shown: bool) {
        let tell = || match self.play(self.plan(seed)) {
            Ok(world) => (world.trace().digest(), world.trace().to_string()),
            Err(violation) => (0, violation.story.to_string()),
        };
        if !self.is_deterministic {
            if is_shown {
                println!("{}", tell().1);
            }
            return;
        }
        let first = tell();
        let second = tell();
        if is_shown {
            println!("{}", first.1);
        }
        let differing = first.1.lines().zip(second.1.lines()).find(|(a, b)| a != b);
        assert!(
            first == second && first.0 == digest,
            "{}: seed {seed} is not deterministic, {}",
            self.name,
            match differing {
                Some((a, b)) => format!("the first line that differs:\n{a}\n{b}"),
                None => format!("its digests are {digest:x}, {:x}, {:x}", first.0, second.0),
            }
        );
    }

    /// Runs a plan from a file, and writes its trace if `TRACE` is set.
    #[expect(clippy::print_stdout, reason = "a successful replay must be visible")]
    fn replay(&self, path: &Path, trace: Option<&Path>) -> Option<Failure> {
        let text = read_text(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let plan =
            Plan::from_json(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        match self.reproduce(&plan) {
            None => {
                println!("{}: {} holds", self.name, path.display());
                if let (Some(dir), Ok(world)) = (trace, self.play(plan)) {
                    self.write_text(dir, world.plan().seed, &world.trace().to_string());
                }
                None
            }
            Some(failed) => {
                let mut failure = Failure::new(self.name, &failed, &failed, 0);
                self.write(&mut failure);
                Some(failure)
            }
        }
    }

    /// Returns the plans of earlier failures in `tests/simulation/plans`.
    fn kept_plans(&self) -> Vec<PathBuf> {
        let Some(root) = env::var_os("CARGO_MANIFEST_DIR") else { return Vec::new() };
        let folder = Path::new(&root).join("tests/simulation/plans");
        let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
        let start = format!("{}-", self.name);
        let is_ours = |path: &PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            name.starts_with(&start) && path.extension().is_some_and(|it| it == "json")
        };
        let mut plans: Vec<PathBuf> =
            entries.flatten().map(|entry| entry.path()).filter(is_ours).collect();
        plans.sort();
        plans
    }

    /// Writes the plan and the picture of a failure, and sets the command that replays it.
    fn write(&self, failure: &mut Failure) {
        let folder = folder();
        let stem = folder.join(format!("{}-{}", self.name, failure.seed));
        failure.paste = format!("SEED={} {}", failure.seed, self.command());
        let plan_path = stem.with_extension("json");
        let plan = failure.violation.plan.to_json();
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&plan_path, plan));
        if written.is_err() {
            return;
        }
        failure.paste = format!("PLAN={} {}", plan_path.display(), self.command());
        failure.plan_path = Some(plan_path);
        let Some(recording) = &failure.recording else { return };
        let mut lines = Vec::new();
        let page_path = stem.with_extension("html");
        let written = recording
            .write(&mut lines)
            .and_then(|()| fs::write(stem.with_extension("jsonl"), lines))
            .and_then(|()| fs::write(&page_path, recording.to_html()));
        failure.page_path = written.is_ok().then_some(page_path);
    }

    /// Returns the command that runs the suite: a test command, or the path of any other program.
    fn command(&self) -> String {
        let program = env::current_exe().unwrap_or_default();
        if profile_of_test(&program).is_none() {
            return program.display().to_string();
        }
        let package = env::var("CARGO_PKG_NAME").unwrap_or_else(|_| "PACKAGE".into());
        command(&package, self.name)
    }

    fn write_trace(&self, dir: &Path, seed: u64) {
        let story = match silently(|| self.play(self.plan(seed))) {
            Ok(world) => world.trace().to_string(),
            Err(violation) => format!("{violation:#}"),
        };
        self.write_text(dir, seed, &story);
    }

    fn write_text(&self, dir: &Path, seed: u64, story: &str) {
        let path = dir.join(format!("{}-{seed}.txt", self.name));
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, story));
        written.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }

    fn show_progress(&self, shared: &Shared, options: &Options) {
        let done = shared.done.fetch_add(1, Ordering::Relaxed) + 1;
        let all = options.seeds.end - options.seeds.start;
        let mut out = std::io::stderr();
        if !out.is_terminal() || all < SEEDS_TO_SHOW {
            return;
        }
        let width = usize::try_from(done * 30 / all).unwrap_or(30);
        let end = if done == all { "\n" } else { "" };
        _ = write!(out, "\r{} [{:30}] {done}/{all} seeds{end}", self.name, "#".repeat(width));
        _ = out.flush();
    }
}

/// Returns the folder for the plans and pictures of failures: `sim` in the target folder that has
/// the program, or a new temporary folder if the program is somewhere else.
fn folder() -> &'static Path {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        let program = env::current_exe().unwrap_or_default();
        if let Some(target) = target(&program) {
            return target.join("sim");
        }
        // Other users can write to the folder for temporary files, so a folder with a known name
        // may belong to one of them.
        let numbered = |number| format!("quorate-sim-{}-{number}", std::process::id());
        let is_new = |folder: &PathBuf| {
            let made = fs::create_dir(folder);
            made.map_or_else(|error| error.kind() != ErrorKind::AlreadyExists, |()| true)
        };
        let mut folders = (0_u32..).map(|number| env::temp_dir().join(numbered(number)));
        folders.find(is_new).unwrap_or_default()
    })
}

/// Returns Cargo's target folder, if `program` is a test, `target/debug/examples/program` or
/// `target/debug/program`.
fn target(program: &Path) -> Option<&Path> {
    // An archive of tests that runs on another machine has no lock file.
    let locked = || program.ancestors().find(|folder| folder.join(".cargo-lock").exists());
    profile_of_test(program).or_else(locked)?.parent()
}

/// Returns `target/debug`, if `program` is `target/debug/build/PACKAGE/HASH/out/test-0123`.
fn profile_of_test(program: &Path) -> Option<&Path> {
    let out = program.parent()?;
    let build = out.ancestors().nth(3)?;
    if out.ends_with("out") && build.ends_with("build") { build.parent() } else { None }
}

/// The random stream that decides which seeds run twice.
const TWICE: u64 = 0x7477_6963;

/// So many runs miss a failure that occurs in every second one once in a million times.
const REPEATS_MAX: u32 = 20;

/// The maximum time that a user should wait for a shorter plan.
const SHRINK_TIME_MAX: Duration = Duration::from_secs(30);

/// With fewer seeds, situations that must occur may be missing by chance.
const SEEDS_TO_SEE: u64 = 50;

/// With fewer seeds, a run ends before a progress bar is useful.
const SEEDS_TO_SHOW: u64 = 20;
