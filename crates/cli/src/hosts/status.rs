//! The commands that read the status of each part at each host.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate::host::{HostStatus, PartStatus};
use quorate::{ClientConfig, ClusterId, NodeId};
use serde_json::{Value, json};

use super::Hosts;
use crate::can_stop;
use crate::report::{Outcome, Report, group, table};

/// The status of each host, or the reason why it has given none.
struct Overview(BTreeMap<NodeId, Result<HostStatus, String>>);

impl Hosts {
    pub(crate) async fn status(self) -> Outcome {
        let overview = self.overview().await?;
        let mut problems = overview.failures();
        problems.extend(overview.warnings());
        let mut report = overview.report(problems);

        // A forced removal is no problem that an operator could still fix.
        let losses = overview.hosts().next().map(|host| host.losses.clone()).unwrap_or_default();
        for loss in &losses {
            report.text = format!("{}\ngiven up with {loss}", report.text.trim_end());
        }

        // Each part with Raft gets a table of its own, with the roles and the lags.
        let parts = overview.parts().into_iter().map(|(_, part)| part);
        let with_raft = parts.filter(|part| RAFT_KINDS.contains(&&*part.kind));
        let with_raft: BTreeMap<&str, &PartStatus> = with_raft.map(|it| (&*it.name, it)).collect();
        let configs = Vec::from_iter(with_raft.values().map(|part| self.config_of(part)));
        let details = try_join_all(configs.iter().map(crate::status::run)).await?;
        for (name, detail) in with_raft.keys().zip(details) {
            report.text = format!("{}\n\n{name}: {}", report.text.trim_end(), detail.text);
            report.json["parts"][name] = detail.json;
            report.is_good &= detail.is_good;
        }
        Ok(report)
    }

    /// Unlike `status`, this passes in spite of warnings.
    pub(crate) async fn health(self) -> Outcome {
        let overview = self.overview().await?;
        Ok(overview.report(overview.failures()))
    }

    /// Judges the parts with Raft by their progress, and the others by their readiness.
    pub(crate) async fn can_stop(self, node: NodeId) -> Outcome {
        let overview = self.overview().await?;
        let own = overview.0.get(&node).ok_or_else(|| format!("{node} is not a member"))?;
        let own = own.as_ref().map_err(|why| format!("{node} does not answer: {why}"))?;

        let parts = own.parts.iter().filter(|it| it.members.contains(&node) && !it.awaits_upgrade);
        let objections = try_join_all(parts.map(async |part| {
            let objection = if RAFT_KINDS.contains(&&*part.kind) {
                can_stop::objection(&self.config_of(part), node).await?
            } else {
                overview
                    .unready_member(part, node)
                    .map(|other| format!("it is not ready at {other}"))
            };
            Outcome::Ok(objection.map(|why| format!("{}: {why}", part.name)))
        }));
        Ok(can_stop::report(node, &Vec::from_iter(objections.await?.into_iter().flatten())))
    }

    /// Returns the settings for a client of the only selected part that is sharded.
    pub(crate) async fn sharded_part(self) -> Outcome<ClientConfig> {
        self.only_part(&["shards"], "sharded").await
    }

    /// Returns the settings for a client of the only selected part that has Raft.
    pub(super) async fn raft_part(self) -> Outcome<ClientConfig> {
        self.only_part(&RAFT_KINDS, "replicated by Raft").await
    }

    async fn only_part(self, kinds: &[&str], property: &str) -> Outcome<ClientConfig> {
        let overview = self.overview().await?;
        let parts = overview.parts().into_iter().map(|(_, part)| part);
        let mut parts = parts.filter(|part| kinds.contains(&&*part.kind));

        let first = parts.next().ok_or_else(|| format!("no part is {property}"))?;
        if parts.any(|part| part.name != first.name) {
            return Err(format!("several parts are {property}: pass --part").into());
        }
        Ok(self.config_of(first))
    }

    async fn overview(&self) -> Outcome<Overview> {
        let mut overview = Overview(self.client.statuses().await?);
        self.selection.check(overview.parts().iter().map(|(_, part)| &part.name))?;
        for host in overview.0.values_mut().flatten() {
            host.parts.retain(|part| self.selection.includes(&part.name));
        }
        Ok(overview)
    }

    fn config_of(&self, part: &PartStatus) -> ClientConfig {
        let mut config = self.config.clone();
        config.part = Some(part.name.clone());
        config
    }
}

impl Overview {
    /// Returns a member of `part`, other than `except`, at which the part does not serve.
    fn unready_member(&self, part: &PartStatus, except: NodeId) -> Option<NodeId> {
        let parts = self.parts();
        let is_ready = |member| {
            parts.iter().any(|(node, it)| *node == member && it.name == part.name && it.is_ready)
        };
        part.members.iter().copied().find(|member| *member != except && !is_ready(*member))
    }

    fn report(&self, problems: Vec<String>) -> Report {
        let cluster =
            self.hosts().find_map(|host| host.identity).map(|id| ClusterId(id).to_string());
        let mut rows = vec![["PART", "KIND", "NODE", "STATE", "SUMMARY"].map(str::to_owned)];
        rows.extend(self.parts().into_iter().map(|(node, part)| row_of(node, part)));
        let text = format!(
            "cluster {}: {} of {} hosts answer\n\n{}\n{}",
            cluster.as_deref().unwrap_or("without an identity"),
            self.hosts().count(),
            self.0.len(),
            table(&rows),
            problems.join("\n")
        );

        let hosts: Vec<Value> =
            self.0.iter().map(|(node, answer)| json_of(*node, answer)).collect();
        let json = json!({ "cluster": cluster, "problems": problems, "hosts": hosts });
        Report { text, json, is_good: problems.is_empty() }
    }

    /// Returns the hosts that do not answer, and the parts that cannot serve.
    fn failures(&self) -> Vec<String> {
        let mut failures = Vec::new();
        for (node, answer) in &self.0 {
            if let Err(reason) = answer {
                failures.push(format!("{node} does not answer: {reason}"));
            }
        }

        let parts = self.parts().into_iter().filter(|(_, part)| !part.awaits_upgrade);
        let unready = parts
            .filter_map(|(node, it)| Some((node, format!("{}: {}", it.name, it.reason.as_ref()?))));
        failures.extend(group(unready));
        failures.extend(group(self.hosts().filter_map(|it| Some((it.node, it.reason.clone()?)))));
        failures
    }

    fn warnings(&self) -> Vec<String> {
        // Each part at each host would repeat that a host is down.
        let is_news = |peer: &NodeId| !matches!(self.0.get(peer), Some(Err(_)));
        let lines = |unreachable: &BTreeMap<NodeId, String>, warnings: &[String]| {
            let peers = unreachable.iter().filter(|(peer, _)| is_news(peer));
            let peers = peers.map(|(peer, reason)| format!("{peer} is unreachable: {reason}"));
            peers.chain(warnings.iter().cloned()).collect::<Vec<_>>()
        };

        let mut all = Vec::new();
        for host in self.hosts() {
            for line in lines(&host.unreachable, &host.warnings) {
                all.push((host.node, line));
            }
            all.extend(host.changes.iter().map(|change| (host.node, change.clone())));
            for part in &host.parts {
                let awaited = part.reason.iter().filter(|_| part.awaits_upgrade);
                all.extend(awaited.map(|reason| (host.node, format!("{}: {reason}", part.name))));

                // The failures already have the reason of a part that is not ready.
                let mut warnings = part.warnings.clone();
                warnings.retain(|warning| part.reason.as_ref() != Some(warning));
                for line in lines(&part.unreachable, &warnings) {
                    all.push((host.node, format!("{}: {line}", part.name)));
                }
            }
        }
        group(all)
    }

    fn hosts(&self) -> impl Iterator<Item = &HostStatus> {
        self.0.values().flatten()
    }

    /// Returns the parts by their names, and then by their hosts.
    fn parts(&self) -> Vec<(NodeId, &PartStatus)> {
        let parts = self.hosts().flat_map(|host| host.parts.iter().map(|part| (host.node, part)));
        let mut parts: Vec<_> = parts.collect();
        parts.sort_by_key(|(_, part)| &part.name);
        parts
    }
}

fn row_of(node: NodeId, part: &PartStatus) -> [String; 5] {
    let state = match (part.is_live, part.is_ready) {
        (false, _) => "failed",
        (true, false) => "not ready",
        (true, true) => "ready",
    };
    [&part.name, &part.kind, &node.to_string(), state, &part.summary].map(str::to_owned)
}

fn json_of(node: NodeId, answer: &Result<HostStatus, String>) -> Value {
    match answer {
        Ok(status) => json!({ "node": node, "status": status }),
        Err(error) => json!({ "node": node, "error": error }),
    }
}

/// The parts that answer the client of a node.
const RAFT_KINDS: [&str; 5] = ["node", "disk-node", "consistent-core", "work-queue", "shards"];
