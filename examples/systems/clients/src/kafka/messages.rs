//! Generates messages, and compares them with the output of consumers.

use std::collections::BTreeMap;
use std::ops::Range;

use super::cluster::{Cluster, RECOVERY_SECONDS};
use crate::report::ensure;

/// One line of a consumer.
#[derive(Debug, PartialEq)]
pub(super) struct Consumed {
    pub(super) partition: u64,
    pub(super) offset: u64,
    /// `KEY:VALUE`.
    pub(super) text: String,
}

/// Returns distinct messages in ascending order. Each codec can shrink even a single one, because
/// producers send other batches without compression.
pub(super) fn numbered(numbers: Range<u64>) -> Vec<String> {
    numbers.map(|number| format!("{number:08}:{number:0200}")).collect()
}

/// Parses the complete lines of a consumer, which may still be writing.
pub(super) fn parse(output: &str) -> Result<Vec<Consumed>, String> {
    let lines = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    lines.map(|line| parse_line(line).ok_or_else(|| format!("no message: {line:?}"))).collect()
}

/// Reads all partitions of `topic` with `kcat`.
pub(super) fn read_all(cluster: &Cluster<'_>, topic: &str) -> Result<Vec<Consumed>, String> {
    read_with(cluster, topic, "")
}

/// Like `read_all`, with further options of `kcat`.
pub(super) fn read_with(
    cluster: &Cluster<'_>,
    topic: &str,
    options: &str,
) -> Result<Vec<Consumed>, String> {
    let line = format!(
        "-C -t {topic} -o beginning -e -X check.crcs=true -X fetch.wait.max.ms=50 {options}"
    );
    parse(&cluster.kcat(&line)?.finish(RECOVERY_SECONDS)?.success()?)
}

/// Fails unless each of `sent` was consumed, and nothing else. Returns the repeated messages.
pub(super) fn ensure_at_least_once<'a>(
    consumed: &[Consumed],
    sent: &'a [String],
) -> Result<Vec<&'a String>, String> {
    let mut counts: BTreeMap<_, _> = sent.iter().map(|text| (text, 0)).collect();
    for message in consumed {
        *counts.get_mut(&message.text).ok_or_else(|| format!("never sent: {message:?}"))? += 1;
    }
    let lost = counts.values().filter(|count| **count == 0).count();
    ensure(lost == 0, &format!("{lost} of {} messages are missing", sent.len()))?;
    Ok(sent.iter().filter(|text| counts[text] > 1).collect())
}

/// Fails unless each of `sent` was consumed once, in order and at the next offset of its partition.
pub(super) fn ensure_exactly_once(consumed: &[Consumed], sent: &[String]) -> Result<(), String> {
    let repeated = ensure_at_least_once(consumed, sent)?.len();
    ensure(repeated == 0, &format!("{repeated} messages are repeated"))?;
    let mut latest = BTreeMap::new();
    for message in consumed {
        let previous = latest.insert(message.partition, message);
        let next_offset = previous.map_or(0, |it| it.offset + 1);
        if message.offset != next_offset || previous.is_some_and(|it| it.text > message.text) {
            return Err(format!("out of order: {message:?}\nafter {previous:?}"));
        }
    }
    Ok(())
}

fn parse_line(line: &str) -> Option<Consumed> {
    let mut words = line.splitn(3, ' ');
    Some(Consumed {
        partition: words.next()?.parse().ok()?,
        offset: words.next()?.parse().ok()?,
        text: words.next()?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_repeated_foreign_and_reordered_messages_are_found() {
        let sent = ["a:1".to_owned(), "b:2".to_owned()];
        let judge = |output| ensure_exactly_once(&parse(output)?, &sent);
        assert_eq!(judge("1 0 b:2\n0 0 a:1\n"), Ok(()));
        for (output, reason) in [
            ("0 0 a:1\n0 1 b:2", "missing"),
            ("0 0 a:1\n0 1 b:2\n0 2 b:2\n", "repeated"),
            ("0 0 a:1\n0 1 b:3\n", "never sent"),
            ("0 0 b:2\n0 1 a:1\n", "out of order"),
            ("0 0 a:1\n0 2 b:2\n", "out of order"),
            ("error\n", "no message"),
        ] {
            assert!(judge(output).is_err_and(|why| why.contains(reason)), "{output}");
        }
    }
}
