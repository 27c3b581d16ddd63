//! The commands for hosts. The tool calls one host, which calls the others.

mod backups;
mod status;

use std::convert::Infallible;
use std::io::Read;
use std::time::Duration;

use futures::future::join_all;
use quorate::host::{Init, MemberChange};
use quorate::internal::{AdminClient, Role, Security, Selection};
use quorate::{Client, ClientConfig, Config, NodeId, TlsConfig};
use serde_json::json;

use crate::arguments::{Cluster, StoppedNode};
use crate::report::{Outcome, Report, spinner};

pub(crate) use self::backups::{restore, verify};

/// A connection to one host of a cluster.
pub(crate) struct Hosts {
    client: AdminClient,
    selection: Selection,
    /// The settings for clients of single parts.
    config: ClientConfig,
}

impl Hosts {
    pub(crate) async fn connect(cluster: &Cluster) -> Outcome<Self> {
        let mut config = cluster.config()?;
        let mut selection = Selection::of(&cluster.parts);
        if selection.parts.is_empty() {
            selection.parts.extend(config.part.clone());
        }

        // This refuses an empty list, and wrong addresses.
        let of_part = Client::<()>::new(config.clone())?;

        // The setting may be the identity of the hosts, or that of the part of a client.
        let mut identity = config.identity.take().map(|identity| identity.0);
        if identity.is_some() && of_part.status().await.is_ok_and(|it| it.identity.is_some()) {
            identity = None;
        }

        let security = security_of(config.tls.as_ref())?;
        let client = AdminClient::connect(&config.addresses, &security, identity, config.timeout);
        Ok(Self { client: client.await?, selection, config })
    }

    pub(crate) async fn init(self, is_forced: bool) -> Outcome {
        let is_new = self.client.init(is_forced).await? == Init::Founded;
        let text = if is_new {
            "the cluster is founded"
        } else {
            "the cluster exists already, and nothing has changed"
        };
        Ok(Report::good(text.to_owned(), json!({ "is_new": is_new })))
    }

    pub(crate) async fn add(self, node: NodeId, address: String, role: Role) -> Outcome {
        self.change(node, MemberChange::Add { node, address }, role).await
    }

    pub(crate) async fn remove(self, node: NodeId, is_forced: bool) -> Outcome {
        self.change(node, MemberChange::Remove { node, is_forced }, Role::Voter).await
    }

    pub(crate) async fn restore(self, backup: Option<impl Read>) -> Outcome {
        let _spinner =
            backup.is_none().then(|| spinner("the hosts are copying the backup".to_owned()));
        let text = self.client.restore(backup).await?;
        Ok(Report::good(text, json!({ "needs_restart": true })))
    }

    pub(crate) async fn retire(self, name: String) -> Outcome {
        self.client.retire(name.clone()).await?;
        let text = format!("`{name}` is retired, and its directories can be deleted");
        Ok(Report::good(text, json!({ "part": name })))
    }

    async fn change(self, node: NodeId, change: MemberChange, role: Role) -> Outcome {
        let text = tokio::select! {
            text = self.client.change(change, role, self.selection.clone()) => text?,
            never = self.show_progress() => match never {},
        };
        let mut json = json!({ "node": node, "parts": text.lines().collect::<Vec<_>>() });
        if role == Role::Reader {
            json["role"] = "reader".into();
        }
        Ok(Report::good(text, json))
    }

    /// Shows what the unfinished changes wait for.
    async fn show_progress(&self) -> Infallible {
        let spinner = spinner("the hosts are storing the change".to_owned());
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            if let Ok(status) = self.client.status().await
                && !status.changes.is_empty()
            {
                spinner.set_message(status.changes.join("; "));
            }
        }
    }
}

/// Returns the settings for a command that needs one Raft group.
pub(crate) async fn one_raft_group(cluster: &Cluster) -> Outcome<ClientConfig> {
    let config = cluster.single_config()?;
    if config.part.is_some() {
        return Ok(config);
    }
    Hosts::connect(cluster).await?.raft_part().await
}

/// Fails if another host answers. Its cluster may work, and have newer writes.
pub(crate) async fn check_others_stopped(config: &Config) -> Outcome<()> {
    let peers = config.peers.iter().filter(|(peer, _)| **peer != config.node);
    let probes = peers.map(async |(peer, list)| {
        let calls =
            list.split(',').map(|address| AdminClient::is_host(address.trim(), PROBE_WITHIN));
        join_all(calls).await.contains(&true).then(|| peer.to_string())
    });

    let running: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
    if running.is_empty() {
        return Ok(());
    }
    Err(format!("these hosts still answer: {}. {STOP_FIRST}", running.join(", ")).into())
}

fn security_of(tls: Option<&TlsConfig>) -> Outcome<Security> {
    Ok(tls.map(|tls| Security::load(tls, &[])).transpose()?.unwrap_or_default())
}

pub(crate) fn names(node: &StoppedNode) -> Vec<&str> {
    node.parts.iter().map(String::as_str).collect()
}

const STOP_FIRST: &str = "If their cluster works, start this host with an empty directory, and the \
                          others rebuild its replicated parts. Otherwise stop all hosts first. To \
                          replace only its own sagas or participant, pass --part and --force";

/// Enough for a lookup and a slow link. A machine that is gone costs this time.
const PROBE_WITHIN: Duration = Duration::from_secs(3);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
