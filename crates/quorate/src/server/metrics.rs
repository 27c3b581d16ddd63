//! Merges the metrics of all parts into one page, in the Prometheus text format 0.0.4.
//!
//! Prometheus allows only one `HELP` and one `TYPE` line for a metric, followed by all its samples.
//! Nested registries of `prometheus-client` would emit these lines once for each part, so this
//! module regroups the text instead.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use futures::future::{join, join_all};

use super::status::LIVE_WITHIN;
use super::{HostStatus, PartStatus, Shared};

/// The metrics by their names.
#[derive(Default)]
struct Exposition(BTreeMap<String, Metric>);

#[derive(Default)]
struct Metric {
    /// The comment lines, keyed by `HELP` or `TYPE`.
    comments: BTreeMap<String, String>,
    samples: Vec<String>,
}

impl Shared {
    pub(super) async fn metrics(&self) -> String {
        let attached = self.attached();
        let runtime = &self.context.runtime;
        let texts =
            attached.iter().map(|entry| runtime.within(LIVE_WITHIN, entry.operations.metrics()));
        let (status, texts) = join(self.status(), join_all(texts)).await;

        let mut parts = Exposition::default();
        for part in &status.parts {
            parts.add(Some(&part.name), &part_metrics(part));
        }
        for (attached, text) in attached.iter().zip(texts) {
            // A custom part chooses its own labels.
            let is_unlabeled = attached.operations.custom().is_some();
            let label = if is_unlabeled { None } else { Some(attached.part.name()) };
            parts.add(label, &text.unwrap_or_default());
        }
        self.host_metrics(&status) + &parts.into_text()
    }

    fn host_metrics(&self, status: &HostStatus) -> String {
        let unreachable = status.unreachable.len() as u64;
        let mut text = gauge("host_unreachable_peers", "Hosts that do not answer", unreachable);
        text += &gauge("host_warnings", WARNINGS_HELP, status.warnings.len() as u64);
        let changes = status.changes.len() as u64;
        text += &gauge("host_changes", "Hosts whose addition or removal is unfinished", changes);
        text += &counter("host_refused", "Connections and calls that were refused", status.refused);

        if let (Some(age), Some(schedule)) = (self.backup_age(), &self.context.config.backup) {
            let help = "Time since the last complete backup, or since the start without one";
            text += &gauge("host_backup_age_seconds", help, age.as_secs());
            let help = "Time between two scheduled backups";
            text += &gauge("host_backup_interval_seconds", help, schedule.every.as_secs());
        }
        if let Some(time) = self.context.security.expires_at() {
            let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            let help = "Time since 1970 at which the certificate of this host expires";
            text += &gauge("host_certificate_expiry_timestamp_seconds", help, seconds);
        }
        text
    }
}

impl Exposition {
    /// Adds the metrics in `text`, and labels each sample with `part`. Part names need no escaping.
    fn add(&mut self, part: Option<&str>, text: &str) {
        // Group each sample under the preceding comment, because the samples of a histogram have
        // suffixes such as `_bucket`.
        let mut metric_name = "";
        for line in text.lines() {
            if let Some(comment) = line.strip_prefix("# ") {
                let mut words = comment.split(' ');
                if let (Some(word @ ("HELP" | "TYPE")), Some(name)) = (words.next(), words.next()) {
                    metric_name = name;
                    self.metric(name).comments.insert(word.to_owned(), line.to_owned());
                }
            } else if let Some(end) = line.find(['{', ' ']) {
                let (name, rest) = line.split_at(end);
                let sample = match (part, rest.strip_prefix('{')) {
                    (Some(part), Some(labels)) => format!("{name}{{part=\"{part}\",{labels}"),
                    (Some(part), None) => format!("{name}{{part=\"{part}\"}}{rest}"),
                    (None, _) => line.to_owned(),
                };
                self.metric(metric_name).samples.push(sample);
            }
        }
    }

    fn metric(&mut self, name: &str) -> &mut Metric {
        self.0.entry(name.to_owned()).or_default()
    }

    fn into_text(self) -> String {
        let lines = self
            .0
            .into_values()
            .flat_map(|metric| metric.comments.into_values().chain(metric.samples));
        lines.map(|line| line + "\n").collect()
    }
}

fn part_metrics(part: &PartStatus) -> String {
    let gauges = [
        ("part_is_live", "Whether the part runs, and does not hang", part.is_live.into()),
        ("part_is_ready", "Whether the part can serve requests", part.is_ready.into()),
        ("part_members", "Members of the part", part.members.len() as u64),
        ("part_unreachable_peers", "Members without a connection", part.unreachable.len() as u64),
        ("part_warnings", WARNINGS_HELP, part.warnings.len() as u64),
    ];
    gauges.map(|(name, help, value)| gauge(name, help, value)).concat()
}

/// Returns the lines of the gauge `quorate_NAME`.
#[doc(hidden)]
#[must_use]
pub fn gauge(name: &str, help: &str, value: u64) -> String {
    lines(&format!("quorate_{name}"), "gauge", help, value)
}

/// Returns the lines of the counter `quorate_NAME_total`.
pub(crate) fn counter(name: &str, help: &str, value: u64) -> String {
    lines(&format!("quorate_{name}_total"), "counter", help, value)
}

fn lines(name: &str, kind: &str, help: &str, value: u64) -> String {
    format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n{name} {value}\n")
}

const WARNINGS_HELP: &str = "Problems that need an operator, which the status names";
