//! Runs simulations with many seeds, and reports the first one that fails.

use std::env;
use std::fmt::{self, Display};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::violation::panic_message;

/// Runs `run` with each of `seeds`, and panics at the first failure. Use it for simulations without
/// a [`World`](crate::World), such as that of a storage.
///
/// `name` is the name of the test function, and `package` that of its crate:
/// `env!("CARGO_PKG_NAME")`. A run returns its trace. The first seed runs twice, and both traces
/// must be equal.
///
/// The environment variable `SEED=42` runs only one seed, and prints its trace. `SEEDS=0..2000`
/// runs these seeds.
///
/// # Panics
///
/// If a run fails or panics. The message has the seed, the error and, unless the run panicked, the
/// command that replays it. Also if two runs of the first seed have different traces.
#[expect(clippy::print_stdout, reason = "users replay a seed to read its trace")]
pub fn check_seeds<T: Display, E: Display>(
    package: &str,
    name: &str,
    seeds: Range<u64>,
    run: impl Fn(u64) -> Result<T, E>,
) {
    let only = env::var("SEED").ok().map(|seed| number(&seed));
    let seeds = match only {
        Some(seed) => seed..seed + 1,
        None => env::var("SEEDS").map_or(seeds, |seeds| range(&seeds)),
    };
    let first = seeds.start;
    let tell = |seed| {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(seed)));
        outcome.unwrap_or_else(|panic| panic!("seed {seed} panicked: {}", panic_message(&*panic)))
    };
    for seed in seeds {
        let story = tell(seed)
            .unwrap_or_else(|why| panic!("{why}\nSEED={seed} {}", command(package, name)));
        if seed == first {
            let story = story.to_string();
            let again = tell(seed).ok().map(|it| it.to_string());
            assert_eq!(Some(&story), again.as_ref(), "two runs of seed {seed} differ");
            if only.is_some() {
                println!("{story}");
            }
        }
    }
}

/// Returns the command that runs a test of this program.
pub(crate) fn command(package: &str, test: &str) -> String {
    let program = env::current_exe().unwrap_or_default();
    let stem = program.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    let program = stem.rsplit_once('-').map_or("simulation", |(name, _)| name);
    // Unit tests have the name of their library or program, which `--test` does not accept.
    if program == package.replace('-', "_") {
        return format!("cargo test -p {package} {test} -- --nocapture");
    }
    format!("cargo test -p {package} --test {program} {test} -- --nocapture")
}

/// Runs `run` with each of `seeds`, and counts the runs that fail or panic.
///
/// Use this to check that a simulation detects a deliberate mistake.
#[must_use]
pub fn count_caught<T, E: Display>(seeds: Range<u64>, run: impl Fn(u64) -> Result<T, E>) -> Caught {
    let runs = seeds.end.saturating_sub(seeds.start);
    let mut caught = Caught { runs, count: 0, first: None };
    for seed in seeds {
        let why = match catch_unwind(AssertUnwindSafe(|| run(seed))) {
            Ok(Ok(_)) => continue,
            Ok(Err(why)) => why.to_string(),
            Err(panic) => format!("panicked: {}", panic_message(&*panic)),
        };
        caught.count += 1;
        let headline = why.lines().next().unwrap_or_default().to_owned();
        caught.first.get_or_insert((seed, headline));
    }
    caught
}

/// How many runs detected a mistake.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Caught {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that failed.
    pub count: u64,
    /// The first seed that failed, and the first line of its error.
    pub first: Option<(u64, String)>,
}

impl Display for Caught {
    /// Writes one line, such as `caught in 199 of 200 seeds, first in 0 as: two votes in term 4`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "caught in {} of {} seeds", self.count, self.runs)?;
        let Some((seed, law)) = &self.first else { return Ok(()) };
        write!(f, ", first in {seed} as: {law}")
    }
}

pub(crate) fn range(seeds: &str) -> Range<u64> {
    let (start, end) = seeds.split_once("..").expect("SEEDS is a range such as 0..2000");
    number(start)..number(end)
}

pub(crate) fn number(seed: &str) -> u64 {
    seed.parse().expect("a seed is a number")
}
