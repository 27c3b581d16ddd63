//! The commands for hosts. The tool calls one host, which calls the others.

mod backups;
mod status;

use std::slice;
use std::time::Duration;

use futures::future::select_ok;
use quorate::host::MemberChange;
use quorate::internal::{AdminClient, Security, Selection};
use quorate::{Client, ClientConfig, ClientError, Host, HostConfig, NodeId, TlsConfig};
use serde_json::json;

use crate::arguments::{Cluster, StoppedNode};
use crate::report::{Outcome, Report, spinner};

pub(crate) use self::backups::{restore, verify};

/// The processes at the addresses of a command.
pub(crate) enum Target {
    Nodes(Box<ClientConfig>),
    Hosts(Hosts),
}

pub(crate) struct Hosts {
    client: AdminClient,
    selection: Selection,
}

impl Target {
    pub(crate) async fn find(cluster: &Cluster) -> Outcome<Self> {
        let config = cluster.config()?;
        let mut selection = Selection::of(&cluster.parts);
        if selection.parts.is_empty() {
            selection.parts.extend(config.part.clone());
        }

        // Nodes are tried first, because they count the preamble for a host as a bad frame.
        let has_url = config.addresses.iter().any(|address| address.contains("://"));
        if !has_url && selection.parts.is_empty() && !finds_host(&config).await? {
            return Ok(Self::Nodes(Box::new(config)));
        }

        // Beside a part, the setting names the cluster of that part.
        let identity = config.identity.filter(|_| config.part.is_none()).map(|identity| identity.0);
        let security = security_of(config.tls.as_ref())?;
        let client = AdminClient::connect(&config.addresses, &security, identity, config.timeout);
        Ok(Self::Hosts(Hosts { client: client.await?, selection }))
    }
}

impl Hosts {
    pub(crate) async fn add(self, node: NodeId, address: String) -> Outcome {
        let _spinner =
            spinner(format!("the parts copy their data to {node}: see `quorate status`"));
        self.change(node, MemberChange::Add { node, address }).await
    }

    pub(crate) async fn remove(self, node: NodeId, is_forced: bool) -> Outcome {
        let _spinner = spinner(format!("the parts remove {node}"));
        self.change(node, MemberChange::Remove { node, is_forced }).await
    }

    async fn change(self, node: NodeId, change: MemberChange) -> Outcome {
        let text = self.client.change(change, self.selection).await?;
        let json = json!({ "node": node, "parts": text.lines().collect::<Vec<_>>() });
        Ok(Report::good(text, json))
    }
}

pub(crate) async fn recover(
    node: &StoppedNode,
    survivor: Option<NodeId>,
    is_forced: bool,
) -> Outcome {
    let config = node.host_config()?;

    // A survivor replaces the cluster of the others, even one that works.
    if survivor == Some(config.node) && !is_forced {
        check_others_stopped(&config).await?;
    }

    let id = config.node;
    Host::builder(config).recover(survivor, &names(node))?;
    let mut text = format!("{id} recovers at its next start");
    if survivor.is_some() {
        text += ". Run this for each host, start them, and `add` the empty ones";
    }
    Ok(Report::good(text, json!({ "node": id })))
}

/// Returns the settings for a command that needs one Raft group: a cluster of nodes, or one part.
pub(crate) async fn one_raft_group(cluster: &Cluster) -> Outcome<ClientConfig> {
    let config = cluster.single_config()?;
    if config.part.is_some() {
        return Ok(config);
    }
    match Target::find(cluster).await? {
        Target::Nodes(config) => Ok(*config),
        Target::Hosts(hosts) => hosts.raft_part(config).await,
    }
}

async fn check_others_stopped(config: &HostConfig) -> Outcome<()> {
    let security = security_of(config.tls.as_ref())?;
    for (peer, address) in config.peers.iter().filter(|(peer, _)| **peer != config.node) {
        let addresses = slice::from_ref(address);
        if AdminClient::connect(addresses, &security, None, PROBE_WITHIN).await.is_ok() {
            return Err(format!("{peer} still answers. {STOP_FIRST}").into());
        }
    }
    Ok(())
}

/// Returns whether the first address that answers belongs to a host.
async fn finds_host(config: &ClientConfig) -> Outcome<bool> {
    // This refuses an empty list, and wrong addresses.
    Client::<()>::new(config.clone())?;
    let timeout = config.timeout.min(PROBE_WITHIN);

    let probes = config.addresses.iter().map(|address| {
        Box::pin(async move {
            let mut single = config.clone();
            single.addresses = vec![address.clone()];
            single.timeout = timeout;
            match Client::<()>::new(single)?.status().await {
                Err(ClientError::Unreachable { .. })
                    if AdminClient::is_host(address, timeout).await =>
                {
                    Ok(true)
                }
                Err(ClientError::Unreachable { .. }) => Outcome::Err("nothing answers".into()),
                Ok(_) | Err(_) => Ok(false),
            }
        })
    });
    Ok(select_ok(probes).await.is_ok_and(|(is_host, _)| is_host))
}

fn security_of(tls: Option<&TlsConfig>) -> Outcome<Security> {
    Ok(tls.map(|tls| Security::load(tls, &[])).transpose()?.unwrap_or_default())
}

fn names(node: &StoppedNode) -> Vec<&str> {
    node.parts.iter().map(String::as_str).collect()
}

const STOP_FIRST: &str = "If its cluster works, start this host with an empty directory, and the \
                          others rebuild its replicated parts. Otherwise stop all hosts first. To \
                          replace only its own sagas or participant, pass --part and --force";

/// Enough for a lookup and a slow link. A machine that is gone costs this time.
const PROBE_WITHIN: Duration = Duration::from_secs(3);
