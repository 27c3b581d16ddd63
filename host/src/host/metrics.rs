//! Joins the metrics of all parts into one text, in the format 0.0.4 of Prometheus.
//!
//! Prometheus allows one `HELP` and one `TYPE` line for a name, with all its samples after them.
//! The registries of `prometheus-client` repeat these lines when they are nested.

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
    /// The lines `HELP` and `TYPE`, by these words.
    comments: BTreeMap<String, String>,
    samples: Vec<String>,
}

impl Shared {
    pub(super) async fn metrics(&self) -> String {
        let attached = self.attached();
        let runtime = &self.context.runtime;
        let texts = attached.iter().map(|it| runtime.within(LIVE_WITHIN, it.operations.metrics()));
        let (status, texts) = join(self.status(), join_all(texts)).await;

        let mut parts = Exposition::default();
        for part in &status.parts {
            parts.add(&part.name, &of_part(part));
        }
        for (attached, text) in attached.iter().zip(texts) {
            parts.add(attached.part.name(), &text.unwrap_or_default());
        }
        self.of_host(&status) + &parts.into_text()
    }

    fn of_host(&self, status: &HostStatus) -> String {
        let unreachable = status.unreachable.len() as u64;
        let mut text = gauge("host_unreachable_peers", "Hosts that do not answer", unreachable);
        text += &gauge("host_warnings", WARNINGS_HELP, status.warnings.len() as u64);
        text += &counter("host_refused", "Connections and calls that were refused", status.refused);

        if let Some(time) = self.context.security.expires_at() {
            let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            let help = "Time since 1970 at which the certificate of this host expires";
            text += &gauge("host_certificate_expiry_timestamp_seconds", help, seconds);
        }
        text
    }
}

impl Exposition {
    /// Adds the metrics in `text`, with the label of `part`. Its name needs no escapes.
    fn add(&mut self, part: &str, text: &str) {
        // The samples of a histogram have other names than its comments.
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
                let sample = match rest.strip_prefix('{') {
                    Some(labels) => format!("{name}{{part=\"{part}\",{labels}"),
                    None => format!("{name}{{part=\"{part}\"}}{rest}"),
                };
                self.metric(metric_name).samples.push(sample);
            }
        }
    }

    fn metric(&mut self, name: &str) -> &mut Metric {
        self.0.entry(name.to_owned()).or_default()
    }

    fn into_text(self) -> String {
        let lines = self.0.into_values().flat_map(|it| it.comments.into_values().chain(it.samples));
        lines.map(|line| line + "\n").collect()
    }
}

fn of_part(part: &PartStatus) -> String {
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
#[doc(hidden)]
#[must_use]
pub fn counter(name: &str, help: &str, value: u64) -> String {
    lines(&format!("quorate_{name}_total"), "counter", help, value)
}

fn lines(name: &str, kind: &str, help: &str, value: u64) -> String {
    format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n{name} {value}\n")
}

const WARNINGS_HELP: &str = "Problems that need an operator, which the status names";
