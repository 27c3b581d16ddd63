//! Removes from the output of `etcdctl` the values that also differ between two clusters of etcd.

use std::collections::BTreeMap;

/// Names for known ids and ports. Each has its own name, so a wrong id remains a difference.
#[derive(Default)]
pub(super) struct Names {
    by_word: BTreeMap<String, String>,
}

impl Names {
    pub(super) fn add_id(&mut self, name: &str, id: u64) {
        for word in [format!("{id}"), format!("{id:x}"), format!("{id:016x}")] {
            self.by_word.insert(word, format!("<{name}>"));
        }
    }

    pub(super) fn add_port(&mut self, name: &str, port: u16) {
        self.by_word.insert(port.to_string(), format!("<{name}>"));
    }

    pub(super) fn add_version(&mut self, version: &str) {
        self.by_word.insert(version.to_owned(), "<version>".to_owned());
    }

    /// Replaces known ids and ports by their names, and the values of `VARYING` by `*`.
    pub(super) fn normalize(&self, text: &str) -> String {
        let is_separator = |it: char| !it.is_alphanumeric() && it != '.';
        let mut result = String::new();
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            if let Some(name) = self.by_word.get(word) {
                // Short ids are padded to 16 columns.
                while result.ends_with("  ") {
                    result.pop();
                }
                result += name;
            } else if VARYING.iter().any(|label| result.ends_with(label)) {
                result += mask(word);
            } else {
                result += word;
            }
            result += &piece[word.len()..];
        }
        result.split('\n').map(sort_initial_cluster).collect::<Vec<_>>().join("\n")
    }
}

/// Masks columns of lines with commas. The first column has the number 1.
pub(super) fn mask_columns(text: &str, columns: &[usize]) -> String {
    let lines = text.split('\n').map(|line| {
        let cells = line.split(", ").zip(1..);
        let cells = cells.map(|(cell, at)| if columns.contains(&at) { mask(cell) } else { cell });
        cells.collect::<Vec<_>>().join(", ")
    });
    lines.collect::<Vec<_>>().join("\n")
}

pub(super) fn sort_lines(text: &str) -> String {
    let mut lines: Vec<_> = text.split_inclusive('\n').collect();
    lines.sort_unstable();
    lines.concat()
}

/// Returns the standard error without the client's log, whose lines are JSON.
pub(super) fn error_lines(stderr: &str) -> String {
    let lines = stderr.split_inclusive('\n').filter(|line| !line.starts_with("{\"level\""));
    // `endpoint health` of 3.4 reports here, in the order of the answers.
    sort_lines(&lines.collect::<String>())
}

/// Keeps zero, which shows a field that the server has not set.
fn mask(value: &str) -> &str {
    if matches!(value, "" | "0" | "0s" | "0 B") { value } else { "*" }
}

/// Sorts by name the members that `member add` lists in the order of their ids.
fn sort_initial_cluster(line: &str) -> String {
    let Some(members) = line.strip_prefix("ETCD_INITIAL_CLUSTER=") else {
        return line.to_owned();
    };
    let mut members: Vec<_> = members.trim_matches('"').split(',').collect();
    members.sort_unstable();
    format!("ETCD_INITIAL_CLUSTER=\"{}\"", members.join(","))
}

/// The texts that precede a varying value.
const VARYING: &[&str] = &[
    // Terms.
    "\"raft_term\":",
    "\"raftTerm\":",
    "\"RaftTerm\" : ",
    // Sizes of the log and the store, and hashes.
    "\"raftIndex\":",
    "\"raftAppliedIndex\":",
    "\"dbSize\":",
    "\"dbSizeInUse\":",
    "\"hash\":",
    // Times.
    "took = ",
    "remaining(",
    // Ids of the leases that `lock` and `elect` grant.
    "mutex/",
    "election/",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_varying_values_are_replaced() {
        let mut names = Names::default();
        names.add_id("id", 0xabc);
        names.add_port("n1", 12345);
        for (text, expected) in [
            ("Member      abc added", "Member <id> added"),
            ("0000000000000abc 2748 abcd 27480\n", "<id> <id> abcd 27480\n"),
            ("127.0.0.1:12345, 127.0.0.1:12346", "127.0.0.1:<n1>, 127.0.0.1:12346"),
            (r#"{"revision":7,"raft_term":7}"#, r#"{"revision":7,"raft_term":*}"#),
            ("took = 812.5\u{b5}s\n", "took = *\n"),
            ("TTL(60s), remaining(59s)", "TTL(60s), remaining(*)"),
            ("remaining(-1s) \"hash\":0", "remaining(-1s) \"hash\":0"),
            ("mutex/694d\n\n", "mutex/*\n\n"),
            ("ETCD_INITIAL_CLUSTER=\"b=2,a=1\"", "ETCD_INITIAL_CLUSTER=\"a=1,b=2\""),
        ] {
            assert_eq!(names.normalize(text), expected);
        }
    }

    #[test]
    fn only_chosen_columns_above_zero_are_masked() {
        assert_eq!(mask_columns("a, 20 kB, 3\nb, 0 B, 4\n", &[2]), "a, *, 3\nb, 0 B, 4\n");
    }

    #[test]
    fn errors_are_kept_and_the_log_is_dropped() {
        assert_eq!(error_lines("{\"level\":\"warn\"}\nError: no leader\n"), "Error: no leader\n");
    }
}
