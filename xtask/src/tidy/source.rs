//! Rules for Rust files.

use crate::tree::Tree;

/// Returns violations in sources.
pub(super) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, text) in tree.files().filter(|(name, _)| name.ends_with(".rs")) {
        check_file(name, text, &mut findings);
    }
    findings
}

fn check_file(name: &str, text: &str, findings: &mut Vec<String>) {
    let code_lines = code_lines(text);
    if code_lines > FILE_LINES_MAX {
        findings.push(format!("{name}:1: {code_lines} lines of code, split it by task"));
    }
    if !text.starts_with("//!") && !text.starts_with("#![doc") {
        findings.push(format!("{name}:1: say what the file is, in `//!`"));
    }
    // Comparisons only wrap the protocols of other libraries.
    let is_ours = name.contains("/src/") && !name.starts_with("benches/peers/");
    if is_ours && super::is_protocol(name, text) && !text.contains("Source:") {
        findings.push(format!("{name}:1: name the paper of the protocol in a `Source:` line"));
    }
    for (index, line) in text.lines().enumerate() {
        check_line(name, index + 1, line, findings);
    }
}

/// Counts the lines before the tests. Comments and blank lines are free, because they help readers.
fn code_lines(text: &str) -> usize {
    let before_tests = text.lines().take_while(|line| *line != "mod tests {");
    before_tests.map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count()
}

fn check_line(name: &str, at: usize, line: &str, findings: &mut Vec<String>) {
    if LINE_WIDTH_MAX < line.chars().count() && !line.contains("https://") {
        findings.push(format!("{name}:{at}: longer than {LINE_WIDTH_MAX} columns"));
    }
    if !line.is_ascii() {
        findings.push(format!("{name}:{at}: not ASCII"));
    }
    // PostgreSQL has named this function.
    let line = line.replace("pg_postmaster_start_time", "");
    // Comparisons implement traits of other libraries, whose names may have these words.
    let is_free = name.ends_with("tidy/source.rs") || name.starts_with("benches/peers/");
    for (word, instead) in BANNED_WORDS {
        if line.contains(word) && !is_free {
            findings.push(format!("{name}:{at}: `{word}`: {instead}"));
        }
    }
}

const LINE_WIDTH_MAX: usize = 100;

/// The number of lines of code before the tests.
const FILE_LINES_MAX: usize = 500;

/// Forbidden words, and what to write instead.
const BANNED_WORDS: &[(&str, &str)] = &[
    ("Manager", "name the one thing it does"),
    ("Helper", "name the one thing it does"),
    ("Processor", "name the one thing it does"),
    ("mod utils", "put the item next to its user"),
    ("mod types", "put the type next to its user"),
    ("master", "say leader or primary"),
    ("slave", "say follower or backup"),
    ("FIXME", "fix it before the merge"),
];

#[cfg(test)]
mod tests {
    use super::super::expect;
    use super::*;

    #[test]
    fn each_violation_is_found() {
        finds("a.rs", "//! A.\n", &[]);
        finds("a/src/lib.rs", "#![doc = include_str!(\"../README.md\")]\n", &[]);
        finds("a.md", "\u{2192} Helper\n", &[]);
        finds("a.rs", "fn f() {}\n", &["say what the file is"]);
        finds("a/src/b.rs", "//! B.\n\nimpl Protocol for B {}\n", &["`Source:`"]);
        finds("a.rs", &format!("//! {}\n", "x".repeat(LINE_WIDTH_MAX)), &["longer than"]);
        finds("a.rs", "//! \u{2192}\n", &["not ASCII"]);
        finds("a.rs", "//! A.\n\nstruct LockManager;\n", &["a.rs:3: `Manager`"]);
    }

    #[test]
    fn only_code_counts_towards_the_length_of_a_file() {
        let function = "\n/// Does nothing.\nfn f() {} // For now.\n    // A remark.\n";
        let full = format!("//! A.\n{}", function.repeat(FILE_LINES_MAX));
        finds("a.rs", &full, &[]);
        finds("a.rs", &format!("{full}{function}"), &["501 lines of code, split it by task"]);
    }

    #[test]
    fn tests_and_addresses_may_be_longer() {
        let tests = "    fn f() {}\n".repeat(FILE_LINES_MAX);
        finds("a.rs", &format!("//! A.\n\nmod tests {{\n{tests}}}\n"), &[]);
        finds("a.rs", &format!("//! https://{}\n", "x".repeat(LINE_WIDTH_MAX)), &[]);
    }

    fn finds(name: &str, text: &str, rules: &[&str]) {
        expect(check, &[(name, text)], rules);
    }
}
