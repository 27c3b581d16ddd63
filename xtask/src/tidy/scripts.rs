//! Every output and every message of a protocol must occur in a script test.

use crate::patterns::has_word;
use crate::tree::{Package, Tree};

/// Returns the outputs and messages that occur in no script.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for package in tree.packages().filter(Package::is_published) {
        let sources: Vec<_> = tree.below(&format!("{}/src", package.dir)).collect();
        let protocols = sources
            .iter()
            .filter(|(path, text)| super::is_protocol(path, text) && !HIDDEN.contains(path));
        let scripts: String =
            tree.below(&format!("{}/tests/scripts", package.dir)).map(|(_, text)| text).collect();
        for (path, text) in protocols {
            check_duties(path, text, &scripts, &mut findings);
            let kinds = sources.iter().filter(|(_, text)| text.lines().any(is_kinds));
            for (path, text) in kinds {
                check_messages(path, text, &scripts, &mut findings);
            }
        }
    }
    findings
}

/// A script prints an output of a core as `n1 persist #1 term=1` or `n1: persist`.
fn check_duties(path: &str, text: &str, scripts: &str, findings: &mut Vec<String>) {
    for (kind, word) in DUTIES {
        let is_unused = text.contains(&format!("type {kind} = Infallible;"));
        let shows = |line: &str| {
            let rest = line.split_once(' ').map_or("", |(_, rest)| rest);
            !line.starts_with(['>', '#'])
                && [line, rest]
                    .iter()
                    .any(|it| it.strip_prefix(word).is_some_and(|it| it.starts_with(' ')))
        };
        if !is_unused && !scripts.lines().any(shows) {
            findings.push(format!("{path}:1: no script shows `{word}`, add one"));
        }
    }
}

/// A script prints a message by the name of its variant.
fn check_messages(path: &str, text: &str, scripts: &str, findings: &mut Vec<String>) {
    let lines = text.lines().enumerate().skip_while(|(_, line)| !is_kinds(line)).skip(1);
    for (index, line) in lines.take_while(|(_, line)| *line != "}") {
        let Some(name) = variant(line) else { continue };
        if !has_word(scripts, name) {
            let at = index + 1;
            findings.push(format!("{path}:{at}: no script shows `{name}`, add one"));
        }
    }
}

/// Returns whether the line begins the enum of all messages.
fn is_kinds(line: &str) -> bool {
    let name = line.strip_prefix("pub enum ").and_then(|it| it.split([' ', '<']).next());
    matches!(name, Some("Body" | "Message"))
}

fn variant(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("    ").filter(|rest| rest.starts_with(char::is_uppercase))?;
    rest.split([' ', '(', ',', '{']).next()
}

/// Protocols that users do not see. The scripts of their crates have what callers ask and get.
const HIDDEN: &[&str] = &[
    "crates/quorate/src/engine/protocol/relay.rs",
    "crates/quorate/src/replication/combined.rs",
    "crates/shards/src/relay.rs",
    "crates/shards/src/simulated.rs",
];

/// The associated types of `Protocol`, and the words for their outputs in scripts.
const DUTIES: &[(&str, &str)] = &[
    ("Message", "->"),
    ("Record", "persist"),
    ("Query", "fetch"),
    ("Delivery", "deliver"),
    ("Event", "event"),
];

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    const CORE: &str = "//! R.\n\nimpl Protocol for Raft {\n    type Message = Message;\n    \
        type Query = Infallible;\n}\n";
    const KINDS: &str = "//! M.\n\npub enum Body {\n    /// Doc.\n    Vote {\n        granted: \
        bool,\n    },\n    Beat(u64),\n}\n";
    const STORY: &str = "deliver\n---\nn1: -> n2 Vote granted=true\nn1: persist #1 term=1\n\
        n1: -> n2 Beat round=1\nn1: deliver Committed\nn1: event RoleChanged\n";

    #[test]
    fn each_missing_output_and_message_is_found() {
        let finds = |story: &str, rules: &[&str]| {
            let files = [
                ("a/Cargo.toml", "[package]\n"),
                ("a/src/message.rs", KINDS),
                ("a/src/raft.rs", CORE),
                ("a/tests/scripts/votes", story),
            ];
            expect(check, &files, rules);
        };
        finds(STORY, &[]);
        finds(&STORY.replace("Vote", "PreVote"), &["a/src/message.rs:5: no script shows `Vote`"]);
        finds(&STORY.replace("Beat", "BeatReply"), &["no script shows `Beat`"]);
        finds(&STORY.replace("persist", "keep"), &["no script shows `persist`"]);
        finds(&STORY.replace(": deliver ", ": "), &["no script shows `deliver`"]);
        finds(&STORY.replace("event", "news"), &["no script shows `event`"]);
        finds(&STORY.replace("->", "to"), &["no script shows `->`"]);
    }

    #[test]
    fn a_protocol_may_have_parameters() {
        let core = CORE.replace("impl Protocol for Raft", "impl<T: Clone> Protocol for Raft<T>");
        let kinds = KINDS.replace("pub enum Body {", "pub enum Message<T> {");
        let files = [
            ("a/Cargo.toml", "[package]\n"),
            ("a/src/message.rs", kinds.as_str()),
            ("a/src/raft.rs", core.as_str()),
            ("a/tests/scripts/votes", &STORY.replace("Beat", "BeatReply")),
        ];
        expect(check, &files, &["no script shows `Beat`"]);
    }

    #[test]
    fn messages_without_a_protocol_need_no_script() {
        expect(check, &[("a/Cargo.toml", "[package]\n"), ("a/src/message.rs", KINDS)], &[]);
    }
}
