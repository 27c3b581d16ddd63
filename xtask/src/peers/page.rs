//! Turns the recorded measurements into the page for readers.

use super::row::{Row, cells, quantity};
use super::summary::Summary;

/// Returns the summary and all recorded sections, with readable units and without our targets.
pub(super) fn render(recorded: &str) -> String {
    let mut out = format!("{HEAD}\n{}\n", Summary::of(recorded).table());
    let lines: Vec<_> = recorded.lines().skip_while(|it| !it.starts_with("## ")).collect();
    for block in lines.chunk_by(|above, below| above.starts_with('|') && below.starts_with('|')) {
        for line in render_block(block) {
            out.push_str(&line);
            out.push('\n');
        }
    }
    out
}

/// Returns the lines for one table, or for one line of text.
fn render_block(block: &[&str]) -> Vec<String> {
    let body = block.iter().copied().skip(2);
    let table = |header: &str, row: fn(&str) -> String| {
        [header.to_owned()].into_iter().chain(body.map(row)).collect()
    };
    match cells(block[0])[..] {
        ["family", .., "target", "note"] => table(COMPARISON, comparison),
        [name, value, "at most", ""] => {
            table(&format!("| {name} | {value} |\n|---|---:|"), without_bound)
        }
        [name, value] if value.ends_with(", ns") => {
            table(&format!("| {name} | {} |\n|---|---:|", value.trim_end_matches(", ns")), time)
        }
        _ => block.iter().copied().map(str::to_owned).collect(),
    }
}

fn comparison(line: &str) -> String {
    let Some(row) = Row::parse(line) else {
        return line.to_owned();
    };
    format!("| {} | {} | {} |", row.operation.replace("**", ""), row.figures(), row.remarks())
}

fn without_bound(line: &str) -> String {
    match cells(line)[..] {
        [name, value, _bound, _verdict] => format!("| {name} | {value} |"),
        _ => line.to_owned(),
    }
}

fn time(line: &str) -> String {
    match cells(line)[..] {
        [name, value] => format!("| {name} | {} |", quantity(value, "ns")),
        _ => line.to_owned(),
    }
}

const COMPARISON: &str =
    "| operation | compared with | ours | theirs | ratio | note |\n|---|---|---:|---:|---:|---|";

const HEAD: &str = "\
# Comparison with other libraries

Values are costs, and medians of interleaved rounds unless a note says otherwise. The ratio is the
cost of the peer divided by ours: above 1, ours is better. With concurrent callers, a time is that
of the run divided by its operations: the inverse of the throughput, and not a latency.

In a note, `rounds` are the lowest and the highest ratio of two values from the same round. A row
with `measured` ran apart from its family: on that date, or with that machine or compiler.

Each operation is compared with the fastest peer and with the most used one. If an operation has
several sizes, the fastest peer is the one that wins the majority of them. Any other peer stays only
in the rows that we lose. Some rows also have a baseline, such as a bare loop. The tests of disk
errors run on all logs that have a row.

`cargo xtask peers [family]` measures into [recorded.txt](recorded.txt), and makes this page from
that file. `cargo xtask peers --render` only makes the page.

## Summary

A selection of wins and losses. Each links to all rows of its family, with the machine and the
method. Where the work differs, the ratio compares two designs, and does not rank two
implementations of the same thing.

![The ratios of the table below, as bars](summary.svg)
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_lose_their_targets_and_keep_their_figures() {
        let header = "| family | target | note |\n|---|\n";
        let encoded = "our messages are encoded, theirs are not";
        for (recorded, expected) in [
            (
                format!("{header}| a | **b** | c 1 | ms | 2 | 3000 | 1500 | 9 met | d |"),
                "| b | c 1 | 2.00 ms | 3.00 s | 1,500 | d |\n",
            ),
            (
                format!("{header}| a | b | c 1 | s | 2 | - | - | - | 33 (at most 40: met), 35 |"),
                "| b | c 1 | 2.00 s | - | - | 33, 35 |\n",
            ),
            (
                format!("{header}| a | b | c 1 | s | 1 | 2 | 2 | 3 missed | d (floor 1.0 met) |"),
                "| 2.00 | d |\n",
            ),
            (
                format!("{header}| a | b | tonic 9 | s | 1 | 2 | 2 | - | d |"),
                "| **The work differs:** tonic speaks gRPC over HTTP/2; d |\n",
            ),
            (
                format!("{header}| a | b | openraft 9 | s | 1 | 2 | 2 | - | {encoded} |"),
                "| **The work differs:** our messages are encoded, theirs are not |\n",
            ),
            ("| a | b | at most | |\n|---|\n| c | 3.21 | 2 | missed |".into(), "| c | 3.21 |\n"),
            ("| a | b, ns |\n|---|\n| c | 2000000 |".into(), "| c | 2.00 ms |\n"),
            ("| a |\n|---|\n| 12864 |\n\ntext".into(), "| a |\n|---|\n| 12864 |\n\ntext\n"),
        ] {
            let page = render(&format!("## a\n\n{recorded}\n"));
            assert!(page.ends_with(expected), "{page}");
            assert!(!page.contains("target") && !page.contains("at most"), "{page}");
        }
    }
}
