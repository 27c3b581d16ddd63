//! Judges the history of lightweight transactions that `registers.py` prints.

use quorate_check::history::lines;
use quorate_check::models::Register;
use quorate_check::{Each, Linearizable, Verdict};

use crate::report::{Report, ensure};

pub(super) fn judge(history: &str, report: &mut Report) {
    let applied = history.matches(APPLIED).count();
    let calls = history.matches(r#""type": "invoke""#).count();
    let unknown = history.matches(r#""type": "info""#).count();
    let name = format!(
        "conditional writes and serial reads of 16 clients are linearizable: {calls} calls, \
         {applied} applied, {unknown} unknown outcomes"
    );
    let result =
        check(history).and_then(|it| ensure(matches!(it, Verdict::Linearizable), &it.to_string()));
    report.case(&name, result);

    // A control: the same history must be rejected if its applied writes had no effect.
    let forged = history.replace(APPLIED, r#""type": "fail", "f": "cas""#);
    let result =
        check(&forged).and_then(|it| ensure(matches!(it, Verdict::Violation(_)), &it.to_string()));
    report.case("the checker rejects that history with false outcomes", result);
}

fn check(history: &str) -> Result<Verdict, String> {
    // A call is printed with its outcome, but the reader needs the order of time.
    let mut events: Vec<_> = history.lines().collect();
    events.sort_by_cached_key(|line| time_of(line));

    let history = lines::read(&Each(Register), events.join("\n").as_bytes());
    let history = history.map_err(|error| error.to_string())?;
    Ok(Linearizable::by_key(Each(Register)).check(&history))
}

fn time_of(line: &str) -> Option<u64> {
    line.strip_suffix('}')?.rsplit_once(r#""time": "#)?.1.parse().ok()
}

/// Occurs once for each conditional write that was applied.
pub(super) const APPLIED: &str = r#""type": "ok", "f": "cas""#;
