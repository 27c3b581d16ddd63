//! The Raft node that orders the versions of the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use quorate::{Config, Host, NodeId, StateMachine, Status, StopError};
use quorate_partitioning::hash::CassandraMurmur3;
use quorate_replication::quorate_wal::data_dir::DataDir;
use quorate_systems::{Failure, Site, check_recovery, say, with_causes};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tracing::warn;

use crate::arguments::Options;
use crate::directory::{CATALOG, ROWS};
use crate::metadata::{Metadata, Phase};

pub(crate) struct Consensus {
    pub(crate) config: Config,
    pub(crate) host: Host,
    directory: PathBuf,
    raft: RwLock<quorate::Node<Register>>,
    /// Slightly outdated, so that no request waits for it.
    status: RwLock<Option<Status>>,
}

/// A compare-and-swap register: it takes only a descendant of its version.
///
/// The descendant may be several versions ahead. Any node can thereby restore the changes that Raft
/// has lost with its disks.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Register {
    metadata: Option<Arc<Metadata>>,
}

impl Consensus {
    pub(crate) async fn start(host: &Host, site: &Site) -> Result<Self, Failure> {
        Ok(Self {
            config: site.config.clone(),
            host: host.clone(),
            directory: site.data.join(CATALOG),
            raft: RwLock::new(quorate::Node::on(host, CATALOG).await?),
            status: RwLock::default(),
        })
    }

    pub(crate) fn raft(&self) -> quorate::Node<Register> {
        self.raft.read().clone()
    }

    /// The set is empty until this node has a log.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.status.read().as_ref().map(|it| it.membership.voters.clone()).unwrap_or_default()
    }

    /// Returns the addresses of the members of Raft.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let status = self.status.read();
        let Some(status) = status.as_ref() else { return BTreeMap::new() };
        let with_address = |id| Some((id, status.addresses.get(&id)?.clone()));
        status.membership.nodes().filter_map(with_address).collect()
    }

    /// Returns the problems of the directory, and without a leader those of the peers.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let status = self.status.read();
        // A joining node has not been added yet, which is no problem.
        let Some(status) = status.as_ref().filter(|it| !it.membership.is_empty()) else {
            return Vec::new();
        };

        let mut warnings = status.warnings.clone();
        if status.raft.leader.is_none() {
            warnings.extend(status.peer_problems.iter().map(ToString::to_string));
        }
        let adapt = |text: &String| text.replace("`quorate recover`", "`mini-cassandra --recover`");
        warnings.iter().map(|text| format!("{CATALOG}: {}", adapt(text))).collect()
    }

    pub(crate) async fn follow_status(&self) {
        loop {
            let status = self.raft().status().await.ok();
            *self.status.write() = status;
            sleep(STATUS_INTERVAL).await;
        }
    }

    /// Restarts Raft whenever its peers can rebuild it. Succeeds once this node is removed.
    pub(crate) async fn supervise(&self) -> Result<(), Failure> {
        let path = self.directory.display();
        loop {
            match self.raft().stopped().await {
                Ok(()) | Err(StopError::Removed) => return Ok(()),
                // The start sets the old files aside.
                Err(StopError::WentBack) => {}
                Err(StopError::Replaced | StopError::Superseded) => {
                    DataDir::create(&self.directory)?.set_aside(|_| true)?;
                }
                Err(error) => return Err(format!("{path}: {}", with_causes(&error)).into()),
            }

            warn!("{path} is outdated, so the other nodes rebuild it");
            let raft = quorate::Node::on(&self.host, CATALOG).await?;
            *self.raft.write() = raft;
        }
    }
}

impl Register {
    pub(crate) fn metadata(&self) -> Option<Arc<Metadata>> {
        self.metadata.clone()
    }
}

impl StateMachine for Register {
    type Command = Arc<Metadata>;
    type Answer = bool;

    fn apply(&mut self, next: Arc<Metadata>) -> bool {
        let follows = self.metadata.as_ref().is_none_or(|it| next.lineage.follows(it.lineage.head));
        if follows {
            self.metadata = Some(next);
        }
        follows
    }
}

/// Completes the settings of the host, for a node that has the `known` metadata.
pub(crate) fn configure(site: &mut Site, options: &Options, known: Option<&Metadata>) {
    let name = CassandraMurmur3::token(options.cluster_name.as_bytes()).cast_unsigned();
    site.main_part().cluster = Some(name);
    site.config.max_command_bytes = COMMAND_BYTES_MAX;

    // Slow links have a longer interval.
    let election = site.config.election_timeout.start.max(options.gossip_interval);
    site.config.election_timeout = election..election * 2;
    site.config.request_timeout = election * 8;

    let Some(metadata) = known else { return };
    let voters = metadata.members_that(Phase::votes);
    let Config { node, peers, .. } = &mut site.config;
    peers.retain(|id, _| id == node || !metadata.is_gone(*id));
    for id in &voters {
        // A replacement may have the address of its dead node.
        let address = &metadata.members[id].addresses.peers;
        if !peers.values().any(|taken| taken == address) {
            peers.entry(*id).or_insert_with(|| address.clone());
        }
    }
    site.main_part().members = Some(voters.into_iter().collect());
}

/// Lets voters that have all lost their logs begin a new one, for the metadata that they have.
pub(crate) fn accept_lost_log(site: &Site) -> Result<(), Failure> {
    if site.data.join(ROWS).exists() && !site.data.join(CATALOG).exists() {
        Host::builder(site.config.clone()).recover(None, &[])?;
    }
    Ok(())
}

/// `--recover`: makes this node the only voter. It adds the other nodes as they start.
pub(crate) async fn recover(site: &mut Site) -> Result<(), Failure> {
    let open = async |host: &Host| quorate::Node::<Register>::on(host, CATALOG).await;
    check_recovery(site, "node", open).await?;
    quorate::recover_alone(&site.repair_config())?;
    say("recovered: start all surviving nodes without --recover, and then remove or replace the \
         dead ones");
    Ok(())
}

pub(crate) const RECOVERY: &str = "if half of the nodes have lost their directories for good, stop \
    all nodes, and run one that has its data once with --recover";

const STATUS_INTERVAL: Duration = Duration::from_millis(200);
const COMMAND_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Addresses;
    use crate::packed::pack;
    use crate::schema::{Change, Replication, Schema, Target};
    use crate::uuid::Uuid;

    #[test]
    fn only_a_descendant_replaces_the_metadata() {
        let mut register = Register::default();
        for (cluster, stamps, is_taken) in [
            (7, &[][..], true),
            (7, &[1], true),
            (7, &[2], false),
            (7, &[2, 3], false),
            (8, &[1, 3], false),
            (7, &[], false),
            (7, &[1, 4, 5], true),
        ] {
            assert_eq!(register.apply(version(cluster, stamps)), is_taken, "{stamps:?}");
        }
    }

    /// `METADATA` depends on the order of the fields, and the log of Raft on their names.
    #[test]
    fn the_metadata_keeps_its_bytes() {
        let metadata = version(7, &[1]);
        let named = rmp_serde::to_vec_named(&metadata).unwrap();
        let digests = [&pack(&metadata)[..], &named].map(|it| Uuid::digest(it).to_bytes());
        assert_eq!(
            digests.map(|it| format!("{it:x}")),
            ["b126e238f1458daa9716873cdd56b9d4", "a819e0ebc36e8dd3854b14d295ba766d"]
        );
    }

    #[test]
    fn the_file_of_the_metadata_keeps_its_bytes() {
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir(data.path().join("rows")).unwrap();
        let metadata = version(7, &[1]);
        crate::directory::save_metadata(data.path(), &metadata).unwrap();

        let head = b"\x01\xb1\x26\xe2\x38\xf1\x45\x8d\xaa\x97\x16\x87\x3c\xdd\x56\xb9\xd4";
        let file = std::fs::read(data.path().join("rows/METADATA")).unwrap();
        assert_eq!(file, [&head[..], &pack(&metadata)[..]].concat());
        let loaded = crate::directory::load_metadata(data.path()).ok().flatten().unwrap();
        assert_eq!(pack(&loaded), pack(&metadata));
    }

    fn version(cluster: u64, stamps: &[u64]) -> Arc<Metadata> {
        let mut schema = Schema::default();
        let target = Target::Keyspace(Some(Replication::Simple(std::num::NonZeroU8::MIN)));
        schema.apply(&Change { keyspace: "ks".into(), target, is_optional: false }).unwrap();

        let addresses = Addresses { clients: ([127, 0, 0, 1], 9042).into(), peers: "a:1".into() };
        let mut metadata = Metadata::new(cluster, [(NodeId(1), addresses)].into(), schema).unwrap();
        for stamp in stamps {
            metadata.lineage.advance(*stamp);
        }
        Arc::new(metadata)
    }
}
