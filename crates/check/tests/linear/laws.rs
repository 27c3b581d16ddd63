//! Laws of the checker of linearizability. Each is a function that returns how the law is broken.

use quorate_check::history::{Value, lines};
use quorate_check::models::{Register, RegisterOp, RegisterReturn};
use quorate_check::{At, Each, Linearizable, Verdict};
use quorate_check::{History, Instant};

use crate::kept::Law;

pub(crate) const LAWS: &[(&str, Law)] = &[
    (
        "a_write_of_unknown_outcome_may_explain_a_read",
        a_write_of_unknown_outcome_may_explain_a_read,
    ),
    ("a_cas_of_unknown_outcome_may_explain_a_read", a_cas_of_unknown_outcome_may_explain_a_read),
    (
        "a_write_of_the_current_value_may_be_needed_later",
        a_write_of_the_current_value_may_be_needed_later,
    ),
    (
        "a_hard_key_does_not_hide_a_violation_of_another",
        a_hard_key_does_not_hide_a_violation_of_another,
    ),
    ("equal_writes_are_tried_once_for_each_set", equal_writes_are_tried_once_for_each_set),
    ("operations_at_equal_times_are_concurrent", operations_at_equal_times_are_concurrent),
    ("sets_with_equal_hashes_are_told_apart", sets_with_equal_hashes_are_told_apart),
];

type Registers = History<At<RegisterOp>, RegisterReturn>;

/// Reads the history of a register: a line has a process, a type, an operation and a value.
fn register(text: &str) -> Registers {
    let mut json = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let mut words = line.splitn(4, ' ');
        let mut next = || words.next().unwrap_or("null");
        let process = next();
        let kind = next();
        let f = next();
        let value = next();
        json += &format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n"
        );
    }
    lines::read(&Each(Register), json.as_bytes()).expect("the histories of the laws are valid")
}

fn check(text: &str) -> Verdict {
    Linearizable::by_key(Each(Register)).check(&register(text))
}

fn expect(verdict: &Verdict, is_linearizable: bool) -> Result<(), String> {
    let is_right = match verdict {
        Verdict::Linearizable => is_linearizable,
        Verdict::Violation(_) => !is_linearizable,
        Verdict::Unknown { .. } => false,
    };
    if is_right { Ok(()) } else { Err(format!("{verdict:#}")) }
}

/// A write with an unknown outcome may have taken effect, and a failed one has not.
pub(crate) fn a_write_of_unknown_outcome_may_explain_a_read() -> Result<(), String> {
    let history = |end: &str| {
        check(&format!(
            "1 invoke write 5
             1 {end} write 5
             2 invoke read
             2 ok read 5"
        ))
    };
    expect(&history("info"), true)?;
    expect(&history("fail"), false)
}

pub(crate) fn a_cas_of_unknown_outcome_may_explain_a_read() -> Result<(), String> {
    let verdict = check(
        "1 invoke write 1
         1 ok write 1
         2 invoke cas [1,2]
         2 info cas [1,2]
         1 invoke read
         1 ok read 1
         1 invoke read
         1 ok read 2",
    );
    expect(&verdict, true)
}

/// Process 1 writes 1 while the register holds 1. The last read needs this write after that of 2.
pub(crate) fn a_write_of_the_current_value_may_be_needed_later() -> Result<(), String> {
    let verdict = check(
        "3 invoke write 1
         3 ok write 1
         1 invoke write 1
         2 invoke write 2
         2 ok write 2
         3 invoke read
         3 ok read 1
         1 ok write 1",
    );
    expect(&verdict, true)
}

/// Key 0 has so many concurrent writes that no budget is enough. Key 1 has an obvious violation.
pub(crate) fn a_hard_key_does_not_hide_a_violation_of_another() -> Result<(), String> {
    let mut history = hard(24, 0);
    let at = Instant::from_nanos;
    let process = history.start();
    let read = history.invoke(process, at(1), At::new(1, RegisterOp::Read));
    _ = history.ok(read, at(2), RegisterReturn::Found(7.into()));
    let checker = Linearizable::by_key(Each(Register)).max_steps(100_000).max_bytes(32 << 20);
    expect(&checker.check(&history), false)
}

/// Returns `count` concurrent writes of different values, and a concurrent read that nothing
/// explains. There are 2^`count` sets of these writes, and each can lead to as many states as it
/// has members.
fn hard(count: i64, key: i64) -> Registers {
    let mut history = History::new();
    let at = Instant::from_nanos;
    let mut calls = Vec::new();
    for number in 0..count {
        let process = history.start();
        let write = At::new(key, RegisterOp::Write(number.into()));
        calls.push(history.invoke(process, at(1), write));
    }
    let process = history.start();
    let read = history.invoke(process, at(1), At::new(key, RegisterOp::Read));
    _ = history.ok(read, at(2), RegisterReturn::Found(Value::from("never written")));
    for call in calls {
        _ = history.ok(call, at(3), RegisterReturn::Done);
    }
    history
}

/// Twelve writes of the same value come before a read that nothing explains. There are 4,096 sets
/// of them, but 479,001,600 orders.
pub(crate) fn equal_writes_are_tried_once_for_each_set() -> Result<(), String> {
    let mut text = String::new();
    for process in 0..12 {
        text += &format!("{process} invoke write 1\n");
    }
    text += "12 invoke read\n12 ok read 2\n";
    for process in 0..12 {
        text += &format!("{process} ok write 1\n");
    }
    let checker = Linearizable::by_key(Each(Register)).max_steps(100_000);
    expect(&checker.check(&register(&text)), false)
}

/// The read is called at the time at which the second write returns.
pub(crate) fn operations_at_equal_times_are_concurrent() -> Result<(), String> {
    let found = |read_at: u64| {
        let mut history = History::new();
        let at = Instant::from_nanos;
        let writer = history.start();
        let reader = history.start();
        let first = history.invoke(writer, at(1), RegisterOp::Write(1.into()));
        let writer = history.ok(first, at(2), RegisterReturn::Done);
        let second = history.invoke(writer, at(3), RegisterOp::Write(2.into()));
        _ = history.ok(second, at(4), RegisterReturn::Done);
        let read = history.invoke(reader, at(read_at), RegisterOp::Read);
        _ = history.ok(read, at(6), RegisterReturn::Found(1.into()));
        Linearizable::whole(Register).check(&history)
    };
    expect(&found(4), true)?;
    expect(&found(5), false)
}

/// Ten concurrent operations have a single order in which each finds the value that it expects.
pub(crate) fn sets_with_equal_hashes_are_told_apart() -> Result<(), String> {
    for seed in 0..20 {
        let mut history = History::new();
        let at = Instant::from_nanos;
        let mut calls = Vec::new();
        for number in 0..10 {
            let process = history.start();
            let operation = match (number + seed) % 10 {
                0 => RegisterOp::Write(0.into()),
                it => RegisterOp::Cas { old: ((it - 1) / 2).into(), new: (it / 2).into() },
            };
            calls.push(history.invoke(process, at(1), operation));
        }
        for call in calls {
            _ = history.ok(call, at(2), RegisterReturn::Done);
        }
        expect(&Linearizable::whole(Register).check(&history), true)?;
    }
    expect(&Linearizable::by_key(Each(Register)).check(&hard(12, 0)), false)
}
