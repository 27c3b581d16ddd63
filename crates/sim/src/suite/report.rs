//! The report of a failed run.

use std::fmt;
use std::path::PathBuf;

use crate::recording::Recording;
use crate::shrink::{Failed, Size};
use crate::violation::Violation;

/// A failed run, with the shortest plan that was found to fail for the same reason.
///
/// `Display` writes the message of a test: the end of the trace, the law, the sizes before and
/// after shrinking, the plan, the paths of the files, and the command that replays the run.
/// [`Suite::run`](crate::Suite::run) says which folder the files are in.
///
/// # Shrinking
///
/// ```text
/// cut the time after the failure -> whole families -> faults -> sooner -> clients, operations
///        ^                                                                        |
///        |  until no step succeeds, or the budget is used up                      v
///        +------------------------------------- delays to constants, halves <- nodes
/// ```
///
/// A shorter plan counts only if its run has the same [`Fingerprint`](crate::Fingerprint).
/// Otherwise, shrinking could end at another mistake. Because each decision has a key of its own,
/// removing a part of a plan changes few other decisions. If the failure depended on one of these,
/// another seed may cause it again.
///
/// Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input" (2002), for
/// removing smaller and smaller parts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Failure {
    /// The name of the suite.
    pub suite: &'static str,
    /// The violation in the run of the shortest plan.
    pub violation: Violation,
    /// The size of the run that failed first.
    pub before: Size,
    /// The size of the shortest run.
    pub after: Size,
    /// The number of runs that shrinking took.
    pub runs: u32,
    /// The number of runs that failed with this fingerprint.
    pub count: u64,
    /// The lowest seed that failed with this fingerprint.
    pub seed: u64,
    /// The path of the shortest plan, if it could be written.
    pub plan_path: Option<PathBuf>,
    /// The path of the picture of the shortest run, an HTML page, if it could be written. The
    /// recording that it shows is in the same folder.
    pub page_path: Option<PathBuf>,
    /// The recording of the shortest run.
    pub recording: Option<Box<Recording>>,
    pub(crate) paste: String,
}

impl Failure {
    pub(crate) fn new(suite: &'static str, first: &Failed, shrunk: &Failed, runs: u32) -> Self {
        Self {
            suite,
            violation: shrunk.violation.clone(),
            before: first.size(),
            after: shrunk.size(),
            runs,
            count: 1,
            seed: first.plan.seed,
            plan_path: None,
            page_path: None,
            recording: shrunk.recording.clone(),
            paste: String::new(),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}", self.suite, self.violation)?;
        writeln!(f, "{}: {}", self.suite, self.violation.headline())?;
        writeln!(f, "  {}, at {}", self.violation.fingerprint(), self.violation.at)?;
        if 1 < self.count {
            writeln!(f, "  {} seeds fail so, {} is the first", self.count, self.seed)?;
        }
        writeln!(f, "  seed {}: {}", self.seed, self.before)?;
        writeln!(f, "  shrunk in {} runs to: {}", self.runs, self.after)?;
        for fault in &self.violation.plan.faults {
            writeln!(f, "    {fault}")?;
        }
        if let Some(path) = &self.plan_path {
            writeln!(f, "  plan: {}", path.display())?;
        }
        if let Some(path) = &self.page_path {
            writeln!(f, "  picture: {}", path.display())?;
        }
        write!(f, "{}", self.paste)
    }
}
