//! Cases for a [`TimeSource`]: its bounds must be consistent, and contain the true time.

use quorate_core::{ClockBound, TimeSource, Wall};

use super::{Checked, Report, Stop, ensure};

/// Checks that a time source is consistent. `make` returns a time source for each case.
///
/// If it has no bound, there is nothing to check, and all cases are skipped.
pub fn check<T: TimeSource>(mut make: impl FnMut() -> T) -> Report {
    let mut report = Report::new("time_source");
    let cases: [TimeSourceCase<T>; 3] = [
        ("earliest_is_not_after_latest", earliest_is_not_after_latest),
        ("the_bound_holds_the_wall", the_bound_holds_the_wall),
        ("bounds_do_not_contradict_each_other", bounds_do_not_contradict_each_other),
    ];
    for (name, case) in cases {
        report.run(name, || case(&make()));
    }
    report
}

/// Checks a time source against `truth`, which returns the true time or that of a reference clock.
///
/// # Examples
///
/// ```
/// use quorate_sim::{Clock, kit};
///
/// let clock = || {
///     let clock = Clock::new();
///     clock.set_error(-300, 500);
///     clock
/// };
/// kit::time_source::check_with_truth(clock, Clock::true_time).expect_passed();
/// ```
pub fn check_with_truth<T: TimeSource>(
    mut make: impl FnMut() -> T,
    mut truth: impl FnMut(&T) -> Wall,
) -> Report {
    let mut report = check(&mut make);
    report.run("the_bound_holds_the_true_time", || {
        let source = make();
        for _ in 0..READS {
            let before = truth(&source);
            let ClockBound { earliest, latest } = bound(&source)?;
            let after = truth(&source);
            ensure(earliest <= after && before <= latest, || {
                format!("{before:?} is not in {earliest:?}..={latest:?}")
            })?;
        }
        Ok(())
    });
    report
}

type TimeSourceCase<T> = (&'static str, fn(&T) -> Checked);

fn earliest_is_not_after_latest(source: &impl TimeSource) -> Checked {
    for _ in 0..READS {
        let ClockBound { earliest, latest } = bound(source)?;
        ensure(earliest <= latest, || format!("{earliest:?} is after {latest:?}"))?;
    }
    Ok(())
}

/// The wall clock may jump between two calls, so only repeated contradictions are failures.
fn the_bound_holds_the_wall(source: &impl TimeSource) -> Checked {
    let mut seen = String::new();
    for _ in 0..JUMPS {
        let before = source.wall();
        let ClockBound { earliest, latest } = bound(source)?;
        let after = source.wall();
        if earliest <= after && before <= latest {
            return Ok(());
        }
        seen = format!("{before:?} is not in {earliest:?}..={latest:?}");
    }
    Err(Stop::broken(seen))
}

/// True time never decreases, so a later bound must not end before an earlier one begins.
fn bounds_do_not_contradict_each_other(source: &impl TimeSource) -> Checked {
    let mut highest = bound(source)?.earliest;
    for _ in 0..READS {
        let ClockBound { earliest, latest } = bound(source)?;
        ensure(highest <= latest, || {
            format!("the true time was at least {highest:?}, and is at most {latest:?}")
        })?;
        highest = highest.max(earliest);
    }
    Ok(())
}

fn bound(source: &impl TimeSource) -> Checked<ClockBound> {
    source.bound().map_err(|unbounded| Stop::Nothing(unbounded.to_string()))
}

const READS: u32 = 1_000;

/// No clock jumps this often in a row.
const JUMPS: u32 = 10;
