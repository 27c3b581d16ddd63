//! Reports of broken laws.

use std::any::Any;
use std::cell::Cell;
use std::error::Error;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use quorate_core::Instant;

use crate::law::{Broken, ViolationKind};
use crate::plan::Plan;

/// A law that a run broke, with the events that led to it.
///
/// `Display` shows the last 200 lines of the trace, and `{:#}` shows all of them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Violation {
    /// The kind of the law.
    pub kind: ViolationKind,
    /// The name of the law.
    pub law: String,
    /// How the law was broken.
    pub why: String,
    /// Whether the run was still subject to faults.
    pub phase: Phase,
    /// The time of the violation, on the world's clock.
    pub at: Instant,
    /// The plan of the run.
    pub plan: Box<Plan>,
    /// The trace of the run up to the violation, with one event per line.
    pub story: Box<str>,
}

/// The part of a run.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Phase {
    /// Faults occur. Safety is checked.
    #[default]
    Faulty,
    /// The faults have ended. Liveness is checked, too.
    Healed,
}

/// Identifies the likely cause of a violation. Violations with equal fingerprints probably have the
/// same cause.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub struct Fingerprint {
    /// The kind of the law.
    pub kind: ViolationKind,
    /// The name of the law. For a panic, its message without digits.
    pub law: String,
    /// Whether the law was broken before or after the faults ended.
    pub phase: Phase,
}

impl Violation {
    pub(crate) fn new(
        broken: Broken,
        phase: Phase,
        at: Instant,
        plan: &Plan,
        story: String,
    ) -> Self {
        let Broken { kind, law, why } = broken;
        let plan = Box::new(plan.clone());
        Self { kind, law, why, phase, at, plan, story: story.into() }
    }

    /// Returns the fingerprint, which is equal for violations that probably have the same cause.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let law = match self.kind {
            ViolationKind::Panic => {
                self.why.chars().filter(|letter| !letter.is_ascii_digit()).collect()
            }
            _ => self.law.clone(),
        };
        Fingerprint { kind: self.kind, law, phase: self.phase }
    }

    /// Returns the name of the law and how it was broken, in one line.
    #[must_use]
    pub fn headline(&self) -> String {
        format!("{}: {}", self.law, self.why)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, plan, story, .. } = self;
        writeln!(f, "{}\nseed {}, at {at}\nplan {plan}", self.headline(), plan.seed)?;
        let count = story.lines().count();
        let skipped = if f.alternate() { 0 } else { count.saturating_sub(LINES_SHOWN) };
        if 0 < skipped {
            writeln!(f, "... {skipped} lines before")?;
        }
        story.lines().skip(skipped).try_for_each(|line| writeln!(f, "{line}"))
    }
}

impl Error for Violation {}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Faulty => "under faults",
            Self::Healed => "after the faults",
        })
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.kind, self.law, self.phase)
    }
}

/// Returns the message of a panic.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("a value that is not text")
}

/// Runs `run` without printing panic messages. The caller catches the panic and reports it as a
/// failure.
pub(crate) fn silently<T>(run: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_SILENT.get() {
                usual(info);
            }
        }));
    });
    IS_SILENT.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    IS_SILENT.set(false);
    result.unwrap_or_else(|panic| panic::resume_unwind(panic))
}

thread_local! {
    static IS_SILENT: Cell<bool> = const { Cell::new(false) };
}

/// Enough to show the cause, and short enough for the scrollback of a terminal.
const LINES_SHOWN: usize = 200;
