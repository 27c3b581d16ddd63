//! Finds the cluster of a starting node: in its directory, at its seed, or in `--peers`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::NodeId;
use quorate_systems::{Failure, Site};
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::admin::{CONNECTING_MAX, Caller, Request};
use crate::arguments::Options;
use crate::directory::{Identity, load_metadata};
use crate::error::Error;
use crate::metadata::{Addresses, Applicant, Metadata, Removal};

pub(crate) struct Origin {
    pub(crate) identity: Identity,
    pub(crate) own: Applicant,
    /// `None` for an empty directory without a seed.
    pub(crate) metadata: Option<Arc<Metadata>>,
}

impl Origin {
    pub(crate) async fn find(site: &Site, options: &Options) -> Result<Self, Failure> {
        let data = &site.data;
        let name = &options.cluster_name;
        let own = describe(site, options)?;
        let mut metadata = load_metadata(data)?;

        // A member ignores its seed, which may be gone, or serve another cluster by now.
        let knows = |it: &Metadata, id| it.members.contains_key(&id) || it.is_gone(id);
        if !options.seed.is_empty() && metadata.as_ref().is_none_or(|it| !knows(it, own.id)) {
            let caller = Caller::new(site.config.tls.as_ref())?;
            let offered = ask_seeds(&caller, &own, options).await?;
            if metadata.is_some_and(|it| offered.lineage.conflicts_with(it.lineage.head)) {
                let problem = "belongs to another cluster than the seed";
                return Err(format!("{} {problem}: {OTHER_SEED}", data.display()).into());
            }
            metadata = Some(offered);
        }

        // `--peers` names the founders. After a change of the ring, it may name any known nodes.
        let mut founders: BTreeSet<NodeId> = site.config.peers.keys().copied().collect();
        if let Some(metadata) = &metadata {
            let has_changed = !metadata.members.keys().eq(&metadata.founders);
            let are_known = founders.iter().all(|id| *id == own.id || knows(metadata, *id));
            let is_known = knows(metadata, own.id) && (has_changed || !metadata.removed.is_empty());
            if !options.seed.is_empty() || (is_known && are_known) {
                founders.clone_from(&metadata.founders);
            }
        }

        let wanted = Identity::new(founders, name);
        let identity = wanted.pin(data)?;
        if identity != wanted {
            let remedy = if options.seed.is_empty() { OTHER_PEERS } else { OTHER_SEED };
            let given = format!("the arguments give {wanted}: {remedy}");
            return Err(format!("{} belongs to {identity}, but {given}", data.display()).into());
        }
        Ok(Self { identity, own, metadata })
    }
}

fn describe(site: &Site, options: &Options) -> Result<Applicant, Failure> {
    let id = site.config.node;
    let peer_address = site.peer_address()?;
    let mut clients = site.listener.local_addr()?;
    if clients.ip().is_unspecified() {
        clients.set_ip(peer_address.ip());
    }

    // Heartbeats carry this address, and the other nodes call it back.
    let has_peers = !options.seed.is_empty() || site.config.peers.len() > 1;
    if has_peers && (peer_address.port() == 0 || peer_address.ip().is_unspecified()) {
        return Err(format!("other nodes cannot dial {peer_address}: correct --peers").into());
    }
    Ok(Applicant {
        id,
        addresses: Addresses { clients, peers: site.config.peers[&id].clone() },
        replaces: options.replace.map(|id| Removal { id, accepts_loss: options.accept_data_loss }),
    })
}

/// Waits for a seed that is starting or busy, but gives up on addresses without an answer.
async fn ask_seeds(
    caller: &Caller,
    own: &Applicant,
    options: &Options,
) -> Result<Arc<Metadata>, Failure> {
    let cluster_name = options.cluster_name.clone();
    let request = Request::Introduce { cluster_name, applicant: own.clone() };
    let own_address = own.addresses.clients.to_string();
    let mut answered_at = Instant::now();
    let mut reported = BTreeSet::new();

    let seeds = options.seed.iter().filter(|seed| **seed != own_address);
    for (attempt, seed) in seeds.cycle().enumerate() {
        let has_tried_all = attempt + 1 >= options.seed.len();
        let reason = match caller.ask(seed, &request).await {
            Ok(Ok(overview)) => return Ok(overview.metadata),
            Ok(Err(Error::Invalid(refusal))) => return Err(refusal.into()),
            Ok(Err(error)) => {
                answered_at = Instant::now();
                error.to_string()
            }
            Err(silence) if has_tried_all && answered_at.elapsed() > CONNECTING_MAX => {
                return Err(format!("--seed: {silence}").into());
            }
            Err(silence) => silence,
        };

        if reported.insert(reason.clone()) {
            warn!("{}: waiting for the seed {seed}: {reason}", own.id);
        }
        sleep(RETRY_PAUSE).await;
    }
    Err("--seed names only this node: pass the --listen address of a member".into())
}

const OTHER_PEERS: &str = "keep --peers and --cluster-name, and start further nodes with --seed";
const OTHER_SEED: &str = "correct --seed and --cluster-name, or pass an empty directory";
const RETRY_PAUSE: Duration = Duration::from_millis(250);
