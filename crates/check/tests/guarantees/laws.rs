//! Laws of the checkers of sessions, logs, watches, sets, counters and copies. Each is a function
//! that returns how the law is broken.

use std::fmt::Display;
use std::time::Duration;

use quorate_check::History;
use quorate_check::counter::{CounterVerdict, Counters};
use quorate_check::history::{Vocabulary, lines};
use quorate_check::log::Logs;
use quorate_check::models::{Counter, Set};
use quorate_check::session::Sessions;
use quorate_check::set::Sets;
use quorate_check::{converge, watch};

use crate::kept::Law;

pub(crate) const LAWS: &[(&str, Law)] = &[
    (
        "an_addition_of_unknown_outcome_may_be_counted",
        an_addition_of_unknown_outcome_may_be_counted,
    ),
    (
        "a_session_that_sees_a_write_sees_what_preceded_it",
        a_session_that_sees_a_write_sees_what_preceded_it,
    ),
    ("final_reads_have_all_acknowledged_elements", final_reads_have_all_acknowledged_elements),
    ("polls_skip_no_message", polls_skip_no_message),
    ("events_arrive_in_the_order_of_revisions", events_arrive_in_the_order_of_revisions),
    ("bookmarks_do_not_go_back", bookmarks_do_not_go_back),
    ("a_copy_that_was_not_observed_does_not_agree", a_copy_that_was_not_observed_does_not_agree),
];

/// Reads a history: a line has a process, a type, an operation, a key or `.`, and a value.
pub(crate) fn history<V: Vocabulary>(
    vocabulary: &V,
    text: &str,
) -> History<V::Operation, V::Return> {
    let mut json = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let mut words = line.splitn(5, ' ');
        let mut next = || words.next().unwrap_or("null");
        let process = next();
        let kind = next();
        let f = next();
        let key = next();
        let value = next();
        let key = if key == "." { "null".to_owned() } else { format!("\"{key}\"") };
        json += &format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":{key},\
             \"value\":{value}}}\n"
        );
    }
    lines::read(vocabulary, json.as_bytes()).expect("the histories of the laws are valid")
}

/// Reads a history of operations that follow each other: a line has a process, an operation, a key
/// or `.`, the argument or `.`, and the result.
pub(crate) fn in_turn<V: Vocabulary>(
    vocabulary: &V,
    text: &str,
) -> History<V::Operation, V::Return> {
    let mut both = String::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.splitn(5, ' ').collect();
        let [process, f, key, called, returned] = words[..] else { panic!("{line}: five words") };
        let called = if called == "." { "null" } else { called };
        both += &format!("{process} invoke {f} {key} {called}\n");
        both += &format!("{process} ok {f} {key} {returned}\n");
    }
    history(vocabulary, &both)
}

pub(crate) fn expect(verdict: &impl Display, names: &str) -> Result<(), String> {
    if verdict.to_string() == names { Ok(()) } else { Err(format!("not {names}: {verdict:#}")) }
}

pub(crate) fn counter(text: &str) -> CounterVerdict {
    Counters.check(&history(&Counter, text))
}

/// An addition with an unknown outcome may be counted, and a failed one may not.
pub(crate) fn an_addition_of_unknown_outcome_may_be_counted() -> Result<(), String> {
    let with = |end: &str, found: i64| {
        counter(&format!(
            "0 invoke add . 2
             1 invoke add . 3
             0 ok add . 2
             1 {end} add . 3
             2 invoke read
             2 ok read . {found}"
        ))
    };
    expect(&with("info", 5), "valid")?;
    expect(&with("info", 2), "valid")?;
    expect(&with("info", 4), "wrong-final, acceptable [2, 2] [5, 5]")?;
    expect(&with("fail", 2), "valid")?;
    expect(&with("fail", 5), "wrong-final impossible, acceptable [2, 2]")?;
    expect(&with("ok", 5), "valid")?;
    expect(&with("ok", 4), "wrong-final, acceptable [5, 5]")
}

/// Session 0 wrote or read x before it wrote y. Session 1 sees y, so it must see the same x or a
/// later one.
pub(crate) fn a_session_that_sees_a_write_sees_what_preceded_it() -> Result<(), String> {
    let with = |first: &str, x: u64| {
        Sessions.check(&in_turn(
            &Sessions,
            &format!(
                "0 {first} x . 5
                 0 write y . 7
                 1 read y . 7
                 1 read x . {x}"
            ),
        ))
    };
    expect(&with("write", 5), "valid")?;
    expect(&with("write", 4), "monotonic-writes")?;
    expect(&with("read", 5), "valid")?;
    expect(&with("read", 4), "writes-follow-reads")
}

pub(crate) fn final_reads_have_all_acknowledged_elements() -> Result<(), String> {
    let with = |end: &str, found: &str| {
        Sets::default().check(&history(
            &Set,
            &format!(
                "0 invoke add . 1
                 0 ok add
                 1 invoke add . 2
                 1 {end} add . 2
                 2 invoke read
                 2 ok read . {found}"
            ),
        ))
    };
    expect(&with("ok", "[1,2]"), "valid")?;
    expect(&with("ok", "[1]"), "lost")?;
    expect(&with("info", "[1]"), "valid")?;
    expect(&with("info", "[1,2]"), "valid")?;
    expect(&with("fail", "[1,2]"), "invented")
}

pub(crate) fn polls_skip_no_message() -> Result<(), String> {
    let with = |polls: &str| {
        let text = format!(
            "0 send a 7 0
             0 send a 8 1
             0 send a 9 2
             2 poll . . [[\"a\",[[0,7],[1,8],[2,9]]]]
             {polls}"
        );
        Logs::default().check(&in_turn(&Logs::default(), &text)).expect("the message is sent once")
    };
    expect(&with("1 poll . . [[\"a\",[[0,7],[1,8]]]]"), "valid")?;
    expect(&with("1 poll . . [[\"a\",[[0,7],[2,9]]]]"), "poll-skips")?;
    expect(
        &with(
            "1 poll . . [[\"a\",[[0,7]]]]
             1 poll . . [[\"a\",[[2,9]]]]",
        ),
        "polls-skip",
    )
}

pub(crate) fn watched(text: &str) -> Result<String, String> {
    let changes = r#"
        {"type":"change","revision":5,"key":"a","value":"1"}
        {"type":"change","revision":6,"key":"a"}
        {"type":"change","revision":6,"key":"b","value":"2"}
        {"type":"change","revision":7,"key":"b","value":"3"}
        {"type":"change","revision":8,"key":"c","value":"4"}"#;
    let text = format!("{changes}\n{text}");
    let (changes, watches) =
        watch::read(text.as_bytes()).map_err(|error| format!("{error}: {text}"))?;
    Ok(watch::check(&changes, &watches).to_string())
}

pub(crate) fn events_arrive_in_the_order_of_revisions() -> Result<(), String> {
    let with = |events: [&str; 4]| {
        let all = [
            ("5a", r#""revision":5,"key":"a","value":"1""#),
            ("6a", r#""revision":6,"key":"a""#),
            ("6b", r#""revision":6,"key":"b","value":"2""#),
            ("7b", r#""revision":7,"key":"b","value":"3""#),
        ];
        let mut text = r#"{"type":"watch","watch":1,"from":5,"prefix":""}"#.to_owned();
        for event in events {
            let (_, fields) =
                all.iter().find(|(name, _)| *name == event).expect("the event is in the list");
            text += &format!("\n{{\"type\":\"event\",\"watch\":1,{fields}}}");
        }
        watched(&text)
    };
    expect(&with(["5a", "6a", "6b", "7b"])?, "valid")?;
    expect(&with(["5a", "6b", "6a", "7b"])?, "valid")?;
    expect(&with(["6a", "6b", "5a", "7b"])?, "unordered")?;
    expect(&with(["5a", "6a", "7b", "6b"])?, "unordered")
}

pub(crate) fn bookmarks_do_not_go_back() -> Result<(), String> {
    let with = |bookmark: u64| {
        watched(&format!(
            r#"{{"type":"watch","watch":1,"from":5,"key":"a"}}
            {{"type":"event","watch":1,"revision":5,"key":"a","value":"1"}}
            {{"type":"event","watch":1,"revision":6,"key":"a"}}
            {{"type":"bookmark","watch":1,"revision":{bookmark}}}"#
        ))
    };
    expect(&with(6)?, "valid")?;
    expect(&with(5)?, "late-bookmark")
}

pub(crate) fn a_copy_that_was_not_observed_does_not_agree() -> Result<(), String> {
    let with = |text: &str| {
        let text = format!("{{\"heal\":1000,\"nodes\":[1,2]}}\n{text}");
        let copies = converge::read(text.as_bytes()).expect("the file is valid");
        copies.check(Duration::from_secs(1))
    };
    let one = r#"{"node":1,"time":1200,"value":"ab"}"#;
    expect(&with(one), "diverged: nothing on 2; \"ab\" on 1")?;
    let both = format!("{one}\n{{\"node\":2,\"time\":1500,\"value\":\"ab\"}}");
    expect(&with(&both), "converged after 500ns")
}
