//! Takes new members and their addresses from a `Cluster`.

use std::collections::BTreeMap;
use std::future::ready;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use quorate_core::{Certainty as _, NodeId, RequestError};
use quorate_crdt::Timestamp;
use quorate_membership::cluster::Changes;
use quorate_membership::{Change, Cluster};

use super::members::{self, Listing, Members};
use super::{Replicated, service};
use crate::server::{PartChange, Role};

/// The latest address of each announced node that is yet to be added.
type Unlisted = Mutex<BTreeMap<u64, String>>;

impl Replicated {
    /// Adds each member of `cluster` that has also called this method, with the same
    /// [`Config::cluster`](crate::host::Config::cluster), until `cluster` is dropped. A new node
    /// needs itself and one member among its peers. With the address `0.0.0.0:PORT`, it announces
    /// the IP address of `cluster`.
    ///
    /// A member that fails or leaves stays a member here, so ids must survive restarts. Use
    /// [`remove_member`](Self::remove_member) for one that is gone for good. Only
    /// [`add_member`](Self::add_member) brings that one back. While half of the members are down,
    /// a new node waits.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if `cluster` has no room for the key with the address.
    pub async fn follow(&self, cluster: &Cluster) -> Result<(), RequestError> {
        let config = self.running.with(|_, service, _| service.config.clone()).await?;
        let own = config.peers[&config.node].trim();
        let address = match own.parse::<SocketAddr>() {
            Ok(address) if address.ip().is_unspecified() => {
                SocketAddr::new(cluster.address().ip(), address.port()).to_string()
            }
            _ => own.to_owned(),
        };
        let key = format!("quorate-crdt/{}", config.cluster);
        // The node may have another id in `cluster`.
        let announcement = format!("{} {address}", config.node.0);
        cluster.set(&key, announcement.into()).map_err(RequestError::refused)?;
        let changes = cluster.changes();
        self.running.spawn(|running| Self { running }.keep_following(key, changes));
        Ok(())
    }

    /// An addition may wait for a majority, which a later announcement of a new address restores.
    /// So each node has its own attempts.
    async fn keep_following(self, own_key: String, changes: Changes) {
        let unlisted = Unlisted::default();
        let announcements = changes.filter_map(|change| ready(announcement_in(change, &own_key)));
        let listing = announcements.for_each_concurrent(None, async |(node, address)| {
            let has_attempts = unlisted.lock().insert(node, address).is_some();
            if !has_attempts {
                self.keep_listing(node, &unlisted).await;
            }
        });
        listing.await;
    }

    /// Repeats the addition of `node` at its latest address, because an announcement comes once.
    async fn keep_listing(&self, node: u64, unlisted: &Unlisted) {
        loop {
            let address = unlisted.lock()[&node].clone();
            let outcome = self.list_announced(node, &address).await;
            if outcome.is_err_and(|error| !error.is_permanent()) {
                self.pause(RETRY_INTERVAL).await;
            } else if unlisted.lock()[&node] == address {
                unlisted.lock().remove(&node);
                return;
            }
        }
    }

    async fn list_announced(&self, node: u64, address: &str) -> Result<(), RequestError> {
        self.check_address(address)?;
        let removed = service::read(&self.running, |core, service| {
            // Until it is a member, a node does not know which nodes were removed.
            let removed = core.read_named(members::NAME, members::removed).unwrap_or_default();
            (!service.is_outsider).then_some(removed)
        });
        let removed = removed.await?.ok_or_else(|| RequestError::not_ready("it is no member"))?;
        let is_staying = !self.running.environment().part().is_dropping(NodeId(node));
        if removed.contains(&NodeId(node)) || !is_staying {
            return Ok(());
        }

        let listing = Listing::Added(address.to_owned());
        let change = move |members: &mut Members| {
            if members.get(&node).is_none_or(|it| *it != Listing::Removed && *it != listing) {
                members.set(node, listing);
            }
        };
        // Without the wall time, this loses against a removal that has not arrived here yet.
        let written = service::write(&self.running, |core, now, _| {
            core.write_named(now, Timestamp::MIN, members::NAME, change)
        });
        // After each start, a node reads the announcements of all members again.
        let known = self.running.environment().part().hosts().remove(&NodeId(node));
        if known.is_some_and(|known| known == address) {
            return written.await;
        }
        let address = address.to_owned();
        let change = PartChange::Add { node: NodeId(node), address, role: Role::Voter };
        self.record_change(change, written).await
    }
}

/// Returns the node and the address that `change` announces.
fn announcement_in(change: Change, own_key: &str) -> Option<(u64, String)> {
    match change {
        Change::Key { key, value: Some(announcement), .. } if key == own_key => {
            let (node, address) = str::from_utf8(&announcement).ok()?.split_once(' ')?;
            Some((node.parse().ok()?, address.to_owned()))
        }
        _ => None,
    }
}

/// The pause after a member could not be stored.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
