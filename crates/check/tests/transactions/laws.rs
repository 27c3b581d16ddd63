//! Laws of the checkers of transactions. Each is a function that returns how the law is broken.

use quorate_check::transactions::{
    ListAppend, ListHistory, ListOp, RegisterHistory, RwOp, RwRegister, Verdict,
};
use quorate_check::{History, Instant};

use crate::kept::Law;

pub(crate) const LAWS: &[(&str, Law)] = &[
    (
        "a_transaction_of_unknown_outcome_may_have_committed",
        a_transaction_of_unknown_outcome_may_have_committed,
    ),
    (
        "a_read_comes_before_the_writes_that_it_missed",
        a_read_comes_before_the_writes_that_it_missed,
    ),
    ("reads_of_a_list_fit_one_order", reads_of_a_list_fit_one_order),
];

/// A transaction in short form, of which a text has several.
///
/// `ax1` appends 1 to x, `rx12` reads `[1,2]`, and `rx-` reads nothing. `wx1` writes 1 to the
/// register x. Transactions on both sides of `|` are concurrent, those before `;` end before those
/// after it begin. `!` marks a failed transaction, and `?` one with an unknown outcome. `3:` is the
/// number of the process. Without it, the transaction has its own process.
pub(crate) struct Short<'a> {
    process: Option<u64>,
    end: Option<char>,
    phase: u64,
    ops: Vec<(char, &'a str, &'a str)>,
}

pub(crate) fn short(text: &str) -> Vec<Short<'_>> {
    let mut all = Vec::new();
    for (phase, part) in (0..).zip(text.split(';')) {
        for mut part in part.split('|').map(str::trim) {
            let mut process = None;
            if let Some((number, rest)) = part.split_once(':') {
                process = number.parse().ok();
                part = rest.trim();
            }
            let end = part.chars().next().filter(|it| matches!(it, '!' | '?'));
            let mut rest = part.trim_start_matches(['!', '?']);
            let mut ops = Vec::new();
            while let Some(f) = rest.chars().next() {
                let digits = &rest[2..];
                let end = digits.find(|it: char| it.is_alphabetic()).unwrap_or(digits.len());
                ops.push((f, &rest[1..2], &digits[..end]));
                rest = &digits[end..];
            }
            all.push(Short { process, end, phase, ops });
        }
    }
    all
}

/// Records transactions. All of a phase are called at the same time, and return at the same later
/// time.
fn record<O, R>(text: &str, make: impl Fn(&Short<'_>) -> (O, R)) -> History<O, R> {
    let all = short(text);
    let mut history = History::new();
    let mut idle: Vec<_> = (0..10).map(|_| Some(history.start())).collect();
    for phase in 0..=all.last().map_or(0, |it| it.phase) {
        let at = |more| Instant::from_nanos(10 * phase + more);
        let mut open = Vec::new();
        for it in all.iter().filter(|it| it.phase == phase) {
            let slot =
                it.process.map(|number| usize::try_from(number).expect("the number is small"));
            let named = slot.and_then(|slot| idle[slot].take());
            let process = named.unwrap_or_else(|| history.start());
            let (operation, returned) = make(it);
            open.push((slot, it.end, history.invoke(process, at(1), operation), returned));
        }
        for (slot, end, call, returned) in open {
            let process = match end {
                Some('!') => history.fail(call, at(2)),
                Some(_) => {
                    history.info(call, at(2));
                    continue;
                }
                None => history.ok(call, at(2), returned),
            };
            if let Some(slot) = slot {
                idle[slot] = Some(process);
            }
        }
    }
    history
}

fn digits(text: &str) -> Vec<i64> {
    text.chars().filter_map(|it| it.to_digit(10)).map(i64::from).collect()
}

pub(crate) fn lists(text: &str) -> ListHistory {
    record(text, |short| {
        let op = |(f, key, digits): &(char, &str, &str)| match f {
            'a' => ListOp::Append {
                key: (*key).into(),
                element: digits.parse().expect("the text is a number"),
            },
            _ => ListOp::Read { key: (*key).into() },
        };
        let reads = short.ops.iter().filter(|(f, ..)| *f == 'r');
        (short.ops.iter().map(op).collect(), reads.map(|(_, _, it)| digits(it)).collect())
    })
}

pub(crate) fn registers(text: &str) -> RegisterHistory {
    record(text, |short| {
        let op = |(f, key, digits): &(char, &str, &str)| match f {
            'w' => RwOp::Write {
                key: (*key).into(),
                value: digits.parse().expect("the text is a number"),
            },
            _ => RwOp::Read { key: (*key).into() },
        };
        let reads = short.ops.iter().filter(|(f, ..)| *f == 'r');
        (short.ops.iter().map(op).collect(), reads.map(|(_, _, it)| it.parse().ok()).collect())
    })
}

pub(crate) fn check_lists(text: &str) -> Verdict {
    ListAppend.check(&lists(text)).expect("each element is appended once")
}

pub(crate) fn check_registers(text: &str) -> Verdict {
    RwRegister::default().check(&registers(text)).expect("each value is written once")
}

/// Returns an error if the anomalies are not `names`, which are separated by spaces.
pub(crate) fn expect(verdict: &Verdict, names: &str) -> Result<(), String> {
    if verdict.to_string() == names { Ok(()) } else { Err(format!("not {names}: {verdict:#}")) }
}

/// A transaction whose writes were read has committed, even if its client does not know it. Writes
/// of a failed transaction must not be read.
pub(crate) fn a_transaction_of_unknown_outcome_may_have_committed() -> Result<(), String> {
    expect(&check_lists("?ax1 | rx1"), "valid")?;
    expect(&check_lists("?ax1 ; rx-"), "valid")?;
    expect(&check_lists("?ax1 ; rx1 ; rx-"), "G-single-realtime")?;
    expect(&check_lists("!ax1 | rx1"), "G1a")?;
    expect(&check_registers("?wx1 | rx1"), "valid")?;
    expect(&check_registers("!wx1 | rx1"), "G1a")
}

pub(crate) fn a_read_comes_before_the_writes_that_it_missed() -> Result<(), String> {
    expect(&check_lists("ax1ry- | ay1rx-"), "G2-item")?;
    expect(&check_registers("wx1ry- | wy1rx-"), "G2-item")
}

pub(crate) fn reads_of_a_list_fit_one_order() -> Result<(), String> {
    expect(&check_lists("ax1 | ax2 | rx12 | rx2"), "incompatible-order")?;
    expect(&check_lists("ax1 | ax2 | rx12 | rx1"), "valid")
}
