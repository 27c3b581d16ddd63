//! The main rows of all families, as a table and as a chart.

use std::fmt::Write as _;

use super::row::{Row, Spread, rounded};

/// A selection of the recorded rows.
pub(super) struct Summary<'a> {
    bars: Vec<Bar<'a>>,
}

impl<'a> Summary<'a> {
    /// Returns the rows that `CHOICES` names, by falling ratio.
    pub(super) fn of(recorded: &'a str) -> Self {
        let mut summary = Self::select(recorded, CHOICES.iter().copied());
        summary.bars.sort_by(|left, right| right.ratio.total_cmp(&left.ratio));
        summary
    }

    /// Leaves out a choice that has no ratio, for example because its peer was not installed.
    pub(super) fn select(recorded: &'a str, choices: impl Iterator<Item = Choice>) -> Self {
        Self { bars: choices.filter_map(|it| it.find(recorded)).collect() }
    }

    pub(super) fn table(&self) -> String {
        let mut out = String::from(
            "| operation | compared with | ours | theirs | ratio | disk | the work differs |\n\
             |---|---|---:|---:|---:|---|---|\n",
        );
        for bar in &self.bars {
            let link = format!("[{}](#{})", bar.label, bar.row.family);
            _ = writeln!(out, "| {link} | {} | {} |", bar.row.figures(), bar.conditions());
        }
        out
    }

    /// Returns a table with the spreads in place of the costs.
    pub(super) fn ratios(&self) -> String {
        let mut out = String::from(
            "| operation | compared with | ratio | rounds | disk | the work differs |\n\
             |---|---|---:|---:|---|---|\n",
        );
        for bar in &self.bars {
            let spread = bar.row.spread().map_or_else(
                || "-".to_owned(),
                |it| format!("{} to {}", rounded(it.lowest), rounded(it.highest)),
            );
            let figures = format!("{} | {} | {spread}", bar.row.peer, rounded(bar.ratio));
            _ = writeln!(out, "| {} | {figures} | {} |", bar.label, bar.conditions());
        }
        out
    }

    /// Returns an SVG picture. Its own background keeps it legible on light and dark pages.
    pub(super) fn chart(&self) -> String {
        let bottom = TOP + self.bars.len() * ROW_HEIGHT;
        let height = bottom + 52;
        let mut out = format!(
            "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 880 {height}' width='880' \
             font-family='sans-serif' font-size='13' fill='#1f2328'>\n\
             <title>{AXIS}</title>\n\
             <rect width='880' height='{height}' rx='8' fill='#fff'/>\n"
        );
        out += &text(16.0, bottom + 40, "start", "* the work differs: see the table");
        if self.bars.iter().any(|bar| bar.row.spread().is_some()) {
            out += &whisker(236.0, 260.0, bottom + 36);
            out += &text(268.0, bottom + 40, "start", "lowest to highest round");
        }
        out += &text(position(1.0) - 10.0, 24, "end", "the peer is faster");
        out += &text(position(1.0) + 10.0, 24, "start", "Quorate is faster");
        out += &text(position(1.0), bottom + 40, "middle", AXIS);
        for ratio in [0.1, 0.3, 1.0, 3.0, 10.0] {
            let x = position(ratio);
            _ = writeln!(out, "<path d='M{x:.0} {TOP}V{bottom}' stroke='#e1e4e8'/>");
            out += &text(x, bottom + 18, "middle", &ratio.to_string());
        }
        for (index, bar) in self.bars.iter().enumerate() {
            out += &bar.draw(TOP + index * ROW_HEIGHT + ROW_HEIGHT / 2);
        }
        out + "</svg>\n"
    }
}

pub(super) struct Bar<'a> {
    label: &'static str,
    uses_disk: bool,
    pub(super) row: Row<'a>,
    ratio: f64,
}

impl Bar<'_> {
    /// Returns the cells for the disk and for the difference in the work.
    fn conditions(&self) -> String {
        let disk = if self.uses_disk { "yes" } else { "no" };
        let work = self.row.difference().map_or_else(|| "no".to_owned(), |it| format!("yes: {it}"));
        format!("{disk} | {work}")
    }

    fn draw(&self, y: usize) -> String {
        let start = position(1.0);
        let end = position(self.ratio);
        let baseline = y + 4;
        let ratio = rounded(self.ratio);
        let is_loss = self.ratio < 1.0;
        let color = if is_loss { LOSS } else { WIN };
        let mut out =
            format!("<path d='M{start:.0} {y}H{end:.0}' stroke='{color}' stroke-width='14'/>\n");
        let mark = if self.row.difference().is_some() { " *" } else { "" };
        out += &text(16.0, baseline, "start", &format!("{}{mark}", self.label.replace('`', "")));
        if self.uses_disk {
            out += &text(318.0, baseline, "end", "disk");
        }
        out += &text(330.0, baseline, "start", self.row.peer);

        let mut label_at = end;
        if let Some(Spread { lowest, highest }) = self.row.spread() {
            out += &whisker(position(lowest), position(highest), y);
            label_at = position(if is_loss { lowest } else { highest });
        }
        if is_loss {
            out + &text(label_at - 6.0, baseline, "end", &ratio)
        } else {
            out + &text(label_at + 6.0, baseline, "start", &ratio)
        }
    }
}

/// Returns the x coordinate of a ratio. Extreme bars are cut, so that their labels stay visible.
fn position(ratio: f64) -> f64 {
    ratio.clamp(0.1, 20.0).log10().mul_add(145.0, 640.0)
}

/// Returns a horizontal line with a tick at each end.
fn whisker(left: f64, right: f64, y: usize) -> String {
    let path = format!("M{left:.0} {y}m0 -4v8m0 -4H{right:.0}m0 -4v8");
    format!("<path d='{path}' stroke='#1f2328' stroke-width='1.5'/>\n")
}

fn text(x: f64, y: usize, anchor: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x:.0}' y='{y}' text-anchor='{anchor}'>{content}</text>\n")
}

#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) label: &'static str,
    operation: &'static str,
    peer: &'static str,
    /// Whether both sides write to a disk during the measurement.
    uses_disk: bool,
}

impl Choice {
    pub(super) fn find<'a>(&self, recorded: &'a str) -> Option<Bar<'a>> {
        let mut rows = recorded.lines().filter_map(Row::parse).filter(|it| it.has_peer(self.peer));
        let row = rows.find(|it| it.operation.trim_matches('*') == self.operation)?;
        let ratio = row.ratio.parse().ok()?;
        Some(Bar { label: self.label, uses_disk: self.uses_disk, row, ratio })
    }
}

pub(super) const fn on_disk(
    label: &'static str,
    operation: &'static str,
    peer: &'static str,
) -> Choice {
    Choice { label, operation, peer, uses_disk: true }
}

pub(super) const fn in_memory(
    label: &'static str,
    operation: &'static str,
    peer: &'static str,
) -> Choice {
    Choice { label, operation, peer, uses_disk: false }
}

const CHOICES: &[Choice] = &[
    on_disk("Replicated store: write, 64 clients", "64 clients write", "etcd"),
    on_disk("Replicated store: write, 1 client", "1 client writes", "etcd"),
    on_disk("mini-etcd: put, 64 streams", "put 256 B, 64 streams", "etcd"),
    on_disk("mini-sql: TPC-B, 1 node, 1 client", "TPC-B, 1 client, scale 10, 1 node", "PostgreSQL"),
    on_disk(
        "mini-zookeeper: set, 1,000 in flight",
        "set 100 B, 1,000 in flight, 10 sessions",
        "ZooKeeper",
    ),
    on_disk("mini-zookeeper: set, one at a time", "set 100 B, one at a time", "ZooKeeper"),
    in_memory("shop: request through the proxy", "proxy, 64 connections", "HAProxy"),
    in_memory("Raft: commit 128 B, 64 at a time", "commit 128 B, depth 64", "raft"),
    in_memory("Raft: commit 16 B, 64 at a time", "commit 16 B, depth 64", "omnipaxos"),
    in_memory("Raft: async commit, 64 clients", "async commit 128 B, 64 clients", "openraft"),
    on_disk("Raft: durable commit, one at a time", "durable commit 128 B, depth 1", "raft"),
    on_disk("Raft: durable commit, 64 at a time", "durable commit 128 B, depth 64", "raft"),
    on_disk("Multi-Raft: commit in 64 groups", "commit, 64 groups", "raft"),
    on_disk("Multi-Raft: commit in 1,000 groups", "commit, 1,000 groups", "raft"),
    on_disk("Log: durable append, 1 writer", "durable 128 B, 1 writer", "raft-engine"),
    on_disk("Log: durable append, 64 writers", "durable 128 B, 64 writers", "raft-engine"),
    on_disk("Log: p99.9 latency", "durable 16384 B, segments of 4 MiB, p99.9", "raft-engine"),
    in_memory("RPC: one call at a time", "64 bytes, 1 call at a time", "tarpc"),
    in_memory("RPC: 128 calls at a time", "64 bytes, 128 at a time", "tarpc"),
    in_memory("Hybrid clock: issue a timestamp", "now, 1 thread", "uhlc"),
    in_memory("Version vectors: compare 10 replicas", "compare, n = 10, concurrent", "crdts"),
    in_memory("OR-set: merge 10,000 elements", "set merge, 2 x 10,000, 1 % apart", "crdt-kit"),
    in_memory("PN-counter: add", "counter add, 100 replicas", "crdt-kit"),
    in_memory("SWIM: 1,000 members notice a crash", "crash noticed by all, 1,000 members", "foca"),
    in_memory("SWIM: simulate a join of 1,000", "join of 1,000, wall time", "foca"),
    in_memory("Hash ring: lookup, same hash", "Ring, 100,000 keys, same hash", "hashring"),
    in_memory(
        "Jump hashing: lookup, same hash",
        "jump nodes, 100,000 keys, same hash",
        "anchorhash",
    ),
    in_memory(
        "Circuit breaker: successful call",
        "closed, success, rate of 48 calls, ours has a clock, 1 thread",
        "recloser",
    ),
    in_memory("Circuit breaker: rejected call", "open, rejected, ours has a clock", "recloser"),
    on_disk("PostgreSQL: saga of 3 steps", "saga of 3 steps, 64 callers, inline", "dtmrs"),
    on_disk("PostgreSQL: outbox event", "outbox event, 16 writers", "pgmq"),
    on_disk("PostgreSQL: guarded request", "guarded request, 16 clients", "pgbench"),
];

const AXIS: &str = "time of the peer divided by ours (logarithmic)";

/// Blue and orange, which differ for color-blind readers too. Both are light behind a whisker.
const WIN: &str = "#54aeff";
const LOSS: &str = "#fb8f44";

/// In pixels: the room for the legend, and that for one bar.
const TOP: usize = 36;
const ROW_HEIGHT: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_choice_is_recorded() {
        let summary = Summary::of(include_str!("../../../benches/peers/recorded.txt"));
        for Choice { label, .. } in CHOICES {
            assert!(summary.bars.iter().any(|it| it.label == *label), "{label}");
        }
    }

    #[test]
    fn a_row_shows_its_disk_and_a_difference_in_the_work() {
        let summary = Summary::of("| node | 1 client writes | etcd 3 | us | 1 | 2 | 2.00 | - | |");
        assert!(summary.table().contains("| 2.00 | yes | yes: both sync a log, but `kv` is a map"));
        assert!(summary.chart().contains(">Replicated store: write, 1 client *<"));
        assert!(summary.chart().contains(">disk<"));
    }

    #[test]
    fn a_loss_against_any_version_points_left() {
        let summary =
            Summary::of("| clocks | now, 1 thread | uhlc <7 | ns | 50 | 5 | 0.10 | - | |");
        assert!(summary.table().ends_with("| uhlc <7 | 50.0 ns | 5.00 ns | 0.10 | no | no |\n"));
        assert!(summary.chart().contains(&format!("d='M640 48H495' stroke='{LOSS}'")));
        assert!(summary.chart().contains(">uhlc &lt;7<"));
    }
}
