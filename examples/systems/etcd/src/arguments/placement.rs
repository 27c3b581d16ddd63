//! The flags with which etcd places a member, and their translation to the shared arguments.
//!
//! As in etcd, the id of a member is a hash of its peer URL. All members therefore derive the same
//! ids from `--initial-cluster`, and a new member knows the id that `member add` has given it.

use std::path::PathBuf;
use std::slice;

use clap::{Args, ValueEnum};
use quorate::NodeId;

use super::Arguments;
use super::url::Url;

/// Any of these flags runs a single member, with the defaults of etcd for the others.
#[derive(Args, Debug, Default, PartialEq)]
#[command(next_help_heading = "One member, started as etcd is")]
#[group(conflicts_with_all = ["id", "nodes", "listen", "data"])]
pub(crate) struct Placement {
    /// The directory for the data. Default: NAME.etcd.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The ports for clients. Default: those of the host localhost and the port 2379.
    #[arg(long, value_name = "URL,..", value_delimiter = ',')]
    pub(crate) listen_client_urls: Vec<Url>,
    /// Further ports with only /metrics, /health, /livez and /readyz.
    #[arg(long, value_name = "URL,..", value_delimiter = ',')]
    pub(crate) listen_metrics_urls: Vec<Url>,
    /// The port for the other members. Default: the advertised URL.
    #[arg(long, value_name = "URL")]
    pub(crate) listen_peer_urls: Option<Url>,
    /// The URL at which the others reach this member. Default: its entry in --initial-cluster.
    #[arg(long, value_name = "URL")]
    initial_advertise_peer_urls: Option<Url>,
    /// All members, including this one. Default: only this one, at localhost:2380.
    #[arg(long, value_name = "NAME=URL,..", value_delimiter = ',', value_parser = parse_peer)]
    initial_cluster: Vec<Peer>,
    /// Whether an empty member bootstraps a cluster, or waits for a running one. Default: new.
    #[arg(long, value_name = "STATE")]
    initial_cluster_state: Option<ClusterState>,
    /// Keeps a new member from bootstrapping with members that have another token.
    #[arg(long, value_name = "TEXT")]
    initial_cluster_token: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
struct Peer {
    name: String,
    url: Url,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum ClusterState {
    New,
    Existing,
}

impl Arguments {
    /// Derives `--id`, `--peers`, `--listen`, `--data` and `--join`, if the flags are etcd's.
    pub(super) fn place_member(&mut self) -> Result<(), String> {
        let names_member = self.name.is_some() || self.client_urls.is_some();
        if self.common.id.is_some() || (!names_member && self.placement == Placement::default()) {
            return Ok(());
        }
        if self.common.listen.is_some() || self.common.data.is_some() {
            return Err("--name and --advertise-client-urls need --id, or etcd's flags \
                        --listen-client-urls and --data-dir"
                .to_owned());
        }

        let name = self.name.get_or_insert_with(|| "default".to_owned());
        let placement = &mut self.placement;
        let own_url = placement.complete(name)?;
        let has_certificate = self.peer_cert_file.is_some() || self.common.tls_dir.is_some();
        placement.check_peer_schemes(has_certificate)?;
        let data = placement.data_dir.clone().unwrap_or_else(|| format!("{name}.etcd").into());

        // A member keeps its id if its URL changes, or if it has begun with `--id`.
        let stored_id = quorate_systems::stored_id(&data);
        let id = stored_id.unwrap_or_else(|| id_for(&own_url.address));
        for peer in &placement.initial_cluster {
            let peer_id = if peer.url == own_url { id } else { id_for(&peer.url.address) };
            if peer.url != own_url && peer_id == id {
                let data = data.display();
                return Err(format!("{data} has the data of {}: correct --data-dir", peer.name));
            }
            self.common.peers.push((peer_id, peer.url.address.clone()));
        }

        if id != id_for(&own_url.address) {
            self.remarks.push(format!(
                "{name} keeps the id {:x} of its directory, which began with other flags: if it \
                 has never been in a running cluster, empty {}",
                id.0,
                data.display()
            ));
        }

        // etcd reads the token only when it bootstraps.
        self.common.join = placement.initial_cluster_state == Some(ClusterState::Existing);
        if stored_id.is_none() && !self.common.join {
            // A member with the default must bootstrap with one that lacks the flag.
            let token =
                placement.initial_cluster_token.as_deref().filter(|it| *it != DEFAULT_TOKEN);
            self.cluster = token.map(|token| NodeId::from_name(token).0);
        }
        self.common.id = Some(id);
        self.common.listen = Some(placement.listen_client_urls[0].address.clone());
        self.common.data = Some(data);
        Ok(())
    }
}

impl Placement {
    /// Fills in the default URLs, and returns the peer URL of the member `name`.
    fn complete(&mut self, name: &str) -> Result<Url, String> {
        if self.listen_client_urls.is_empty() {
            self.listen_client_urls.push(Url::plain("localhost:2379"));
        }
        let default = Peer { name: "default".to_owned(), url: Url::plain("localhost:2380") };
        // As in etcd, the default list follows --name. Under the name `default`, it means itself.
        let is_default = name != default.name && self.initial_cluster == slice::from_ref(&default);
        if self.initial_cluster.is_empty() || is_default {
            let url = self.initial_advertise_peer_urls.clone().unwrap_or(default.url);
            self.initial_cluster = vec![Peer { name: name.to_owned(), url }];
        }

        for (position, peer) in self.initial_cluster.iter().enumerate() {
            let clashes = |other: &Peer| other.name == peer.name || other.url == peer.url;
            if self.initial_cluster[..position].iter().any(clashes) {
                let name = &peer.name;
                return Err(format!("--initial-cluster must give {name} one URL of its own"));
            }
        }

        let own = self.initial_cluster.iter().find(|peer| peer.name == name);
        let own = own.ok_or_else(|| format!("--initial-cluster lacks {name}, which is --name"))?;
        if self.initial_advertise_peer_urls.as_ref().is_some_and(|url| *url != own.url) {
            return Err(format!(
                "--initial-advertise-peer-urls differs from the URL of {name} in --initial-cluster"
            ));
        }
        Ok(own.url.clone())
    }

    /// A scheme that disagrees with the certificates would silently give or lose encryption.
    fn check_peer_schemes(&self, has_certificate: bool) -> Result<(), String> {
        let urls = self.initial_cluster.iter().map(|peer| &peer.url);
        match urls.chain(&self.listen_peer_urls).find(|url| url.has_tls != has_certificate) {
            None => Ok(()),
            Some(url) if url.has_tls => Err(format!(
                "{url} needs --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
            )),
            Some(url) => Err(format!("{url} must begin with https, since the members use TLS")),
        }
    }
}

/// Returns the id of the member that begins at the peer address `address`. It has 16 digits.
pub(crate) fn id_for(address: &str) -> NodeId {
    NodeId(NodeId::from_name(address).0 | 1 << 60)
}

fn parse_peer(text: &str) -> Result<Peer, &'static str> {
    let (name, url) = text.split_once('=').ok_or("a member looks like n1=http://db-1:2380")?;
    Ok(Peer { name: name.trim().to_owned(), url: url.parse()? })
}

const DEFAULT_TOKEN: &str = "etcd-cluster";

#[cfg(test)]
mod tests {
    use super::*;

    /// Members of different versions must derive the same ids.
    #[test]
    fn the_id_of_an_address_never_changes() {
        assert_eq!(id_for("10.0.0.1:2380"), NodeId(0x1013_6b8d_c2bf_da26));
    }
}
