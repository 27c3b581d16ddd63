//! Sends `statements.txt` through a client. `drivers/README.md` describes the format.

use serde::Deserialize;

use super::cluster::{Cluster, SCRIPT_SECONDS};
use crate::process::Process;
use crate::report::{Report, ensure};

/// The result of a statement, as a client has decoded it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Answer {
    /// Each row has its cells, separated by ` | `.
    Rows(Vec<String>),
    /// Four hexadecimal digits, and the message.
    Error(String),
}

impl Answer {
    /// An expected error has the whole code, and a part of the message in lower case.
    fn matches(&self, expected: &Self) -> bool {
        match (self, expected) {
            (Self::Rows(found), Self::Rows(expected)) => found == expected,
            (Self::Error(found), Self::Error(expected)) => {
                let (code, part) = expected.split_once(' ').unwrap_or((expected, ""));
                found.starts_with(code) && found.to_lowercase().contains(part)
            }
            _ => false,
        }
    }
}

pub(super) fn check(
    cluster: &Cluster<'_>,
    script: &str,
    mode: &str,
    report: &mut Report,
) -> Result<(), String> {
    let steps = parse(include_str!("statements.txt"));
    let texts: Vec<_> = steps.iter().map(|step| step.text.as_str()).collect();
    let mut answers = answers(cluster.script(script, 1, mode)?, &texts)?.into_iter();
    for case in steps.chunk_by(|left, right| left.case == right.case) {
        let mut failures = Vec::new();
        for (Step { text, expected, .. }, found) in case.iter().zip(&mut answers) {
            if !found.matches(expected) {
                failures.push(format!("{text}\n  expected {expected:?}, found {found:?}"));
            }
        }
        let name = format!("{} ({mode})", case[0].case);
        report.case(&name, ensure(failures.is_empty(), &failures.join("\n")));
    }
    Ok(())
}

/// Returns the answer of `client` for each statement.
pub(super) fn answers(client: Process, texts: &[&str]) -> Result<Vec<Answer>, String> {
    client.send(&(texts.join("\n") + "\n"))?;
    let output = client.finish(SCRIPT_SECONDS)?.success()?;
    let count = output.lines().count();
    ensure(count == texts.len(), &format!("{count} answers for {} statements", texts.len()))?;
    let parse = |line| serde_json::from_str(line).map_err(|error| format!("{line}: {error}"));
    output.lines().map(parse).collect()
}

struct Step<'a> {
    case: &'a str,
    text: String,
    expected: Answer,
}

fn parse(script: &str) -> Vec<Step<'_>> {
    let mut steps: Vec<Step<'_>> = Vec::new();
    let mut case = "";
    for line in script.lines().filter(|line| !line.is_empty()) {
        match (line.split_once(' '), steps.last_mut()) {
            (Some(("#", name)), _) => case = name,
            (Some(("", continuation)), Some(step)) => step.text.push_str(continuation),
            (Some(("!", error)), Some(step)) => step.expected = Answer::Error(error.to_owned()),
            (Some(("=", row)), Some(Step { expected: Answer::Rows(rows), .. })) => {
                rows.push(row.to_owned());
            }
            _ => steps.push(Step { case, text: line.into(), expected: Answer::Rows(Vec::new()) }),
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stated_rows_or_error_match() {
        let steps = parse("# a\nSELECT v\n  FROM t\n= 1\n= 2\n\n# b\nBAD\n! 2200 counter\n");
        assert_eq!(steps[0].text, "SELECT v FROM t");
        for (answer, expected) in [
            (r#"{"rows": ["1", "2"]}"#, Some("a")),
            (r#"{"rows": ["2", "1"]}"#, None),
            (r#"{"rows": []}"#, None),
            (r#"{"error": "2200 no Counters"}"#, Some("b")),
            (r#"{"error": "2000 no counters"}"#, None),
            (r#"{"error": "2200 no views"}"#, None),
        ] {
            let answer: Answer = serde_json::from_str(answer).expect("the answer is valid");
            let step = steps.iter().find(|step| answer.matches(&step.expected));
            assert_eq!(step.map(|step| step.case), expected, "{answer:?}");
        }
    }
}
