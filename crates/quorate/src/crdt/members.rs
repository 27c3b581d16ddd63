//! The list of members, which is a replicated value itself.
//!
//! Tombstones may be collected only after every member has seen them. So a node must
//! know of a member that is down, even after its own restart or the loss of its disk.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;
use quorate_crdt::{LwwMap, Timestamp};
use serde::{Deserialize, Serialize};

/// The listing of each node id.
pub(super) type Members = LwwMap<u64, Listing>;

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(super) enum Listing {
    /// The node has this address in the configuration of some member.
    Configured(String),
    /// The node was added with this address while the group was running.
    Added(String),
    /// Unlike a deletion, this stays, so that an outdated configuration adds no node again.
    Removed,
}

/// Lists the `configured` nodes that have no listing.
pub(super) fn list_configured(members: &mut Members, configured: &BTreeMap<NodeId, String>) {
    for (node, address) in configured {
        // With the least time, this fails or loses if there is any other listing.
        _ = members.put(node.0, Listing::Configured(address.clone()), Timestamp::MIN);
    }
}

/// Returns all members with the addresses to dial, separated by commas.
pub(super) fn addresses(
    members: &Members,
    configured: &BTreeMap<NodeId, String>,
) -> BTreeMap<NodeId, String> {
    let mut addresses = BTreeMap::new();
    for (node, listing) in members.iter() {
        let address = match (listing, configured.get(&NodeId(*node))) {
            (Listing::Removed, _) => continue,
            // Each node may reach a peer under another address, for example through a proxy.
            (Listing::Configured(_), Some(own)) => own.clone(),
            // Either address may be the outdated one.
            (Listing::Added(added), Some(own)) if added != own => format!("{added},{own}"),
            (Listing::Configured(listed) | Listing::Added(listed), _) => listed.clone(),
        };
        addresses.insert(NodeId(*node), address);
    }
    addresses
}

pub(super) fn removed(members: &Members) -> BTreeSet<NodeId> {
    let removed = members.iter().filter(|(_, listing)| **listing == Listing::Removed);
    removed.map(|(node, _)| NodeId(*node)).collect()
}

/// Users cannot give a value this name.
pub(super) const NAME: &str = quorate_crdt::named::MEMBERS;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_keep_their_name_and_their_bytes() {
        assert_eq!(NAME, "");
        let cases: [(Listing, &[u8]); 3] = [
            (Listing::Configured("a".to_owned()), b"\x81\xaaConfigured\xa1a"),
            (Listing::Added("a".to_owned()), b"\x81\xa5Added\xa1a"),
            (Listing::Removed, b"\xa7Removed"),
        ];
        for (listing, stored) in cases {
            assert_eq!(quorate_codec::encode(&listing).unwrap(), stored);
            assert_eq!(quorate_codec::decode::<Listing>(stored).unwrap(), listing);
        }
    }
}
