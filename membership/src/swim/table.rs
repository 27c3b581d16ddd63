//! The records of all known nodes, their digest, and the order of probes.
//!
//! All members must compute the same groups and hashes, so both are a part of the format. `mix(x)`
//! is the first number of `SplitMix64` with the seed `x`.
//!
//! ```text
//! group   mix(node) mod 128
//! hash    h = 0, then h = mix(h xor word) for: node, generation, incarnation, both halves of the
//!         IP address as IPv6, port + 2^16 * length of the metadata, each 8 bytes of the metadata
//! ```

use std::hash::{BuildHasher, Hasher};
use std::net::IpAddr;

use quorate_core::{NodeId, SplitMix64};

use crate::Member;

/// The records of all known nodes, including the local one. A change takes O(1) time.
///
/// # Invariants
///
/// - `peers` has exactly the other members that are up.
/// - `sums` and `digest` are the wrapping sums of the hashes of the members that are up.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Table {
    /// A copy of the local record, which every message needs.
    local: Member,
    groups: Vec<Vec<Member>>,
    places: Places,
    /// The first `probed` of them were probed in this round.
    peers: Vec<NodeId>,
    probed: usize,
    sums: Box<[u32; GROUPS]>,
    digest: u64,
}

#[expect(clippy::disallowed_types, reason = "never iterated, and its hash follows from the seed")]
type Places = std::collections::HashMap<NodeId, Place, WordHash>;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Place {
    in_group: u32,
    /// Only valid for nodes in `peers`.
    in_peers: u32,
}

impl Table {
    pub(super) fn new(local: Member, seed: u64) -> Self {
        let mut table = Self {
            local: local.clone(),
            groups: vec![Vec::new(); GROUPS],
            places: Places::with_hasher(WordHash(seed)),
            peers: Vec::new(),
            probed: 0,
            sums: Box::new([0; GROUPS]),
            digest: 0,
        };
        table.put(local);
        table
    }

    /// Stores a record, and returns the one that it replaces.
    pub(super) fn put(&mut self, member: Member) -> Option<Member> {
        let node = member.node;
        let is_up = member.state.is_up();
        let is_peer = node != self.local.node;
        if !is_peer {
            self.local = member.clone();
        }
        let added = hash(&member);
        let group = &mut self.groups[group_of(node)];
        let unused = Place { in_group: narrow(group.len()), in_peers: 0 };
        let place = self.places.entry(node).or_insert(unused);
        let old = if let Some(old) = group.get_mut(place.in_group as usize) {
            Some(std::mem::replace(old, member))
        } else {
            if group.len() == group.capacity() {
                // Records are most of the memory of a node, so a group does not double.
                group.reserve_exact(1 + group.len() / 4);
            }
            group.push(member);
            None
        };
        let was_up = old.as_ref().is_some_and(|old| old.state.is_up());
        if is_peer && is_up && !was_up {
            place.in_peers = narrow(self.peers.len());
            self.peers.push(node);
        } else if is_peer && was_up && !is_up {
            let at = place.in_peers as usize;
            self.remove_peer(at);
        }
        let difference = added.wrapping_sub(old.as_ref().map_or(0, hash));
        self.digest = self.digest.wrapping_add(difference);
        let sum = &mut self.sums[group_of(node)];
        *sum = sum.wrapping_add((difference & 0xffff_ffff) as u32);
        old
    }

    /// Removes the record of a member that is not up.
    pub(super) fn forget(&mut self, node: NodeId) {
        let Some(Place { in_group, .. }) = self.places.remove(&node) else { return };
        let group = &mut self.groups[group_of(node)];
        group.swap_remove(in_group as usize);
        if let Some(moved) = group.get(in_group as usize) {
            self.places.entry(moved.node).and_modify(|place| place.in_group = in_group);
        }
    }

    /// Returns a random peer that was not probed in this round: one step of a shuffle.
    pub(super) fn next_to_probe(&mut self, random: &mut SplitMix64) -> Option<&Member> {
        if self.probed == self.peers.len() {
            self.probed = 0;
        }
        let node = choose(&self.peers[self.probed..], random)?;
        self.swap_peers(self.places[&node].in_peers as usize, self.probed);
        self.probed += 1;
        self.get(node)
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Member> {
        Some(&self.groups[group_of(node)][self.places.get(&node)?.in_group as usize])
    }

    pub(super) fn local(&self) -> &Member {
        &self.local
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|member| member.state.is_up())
    }

    /// Returns the members that are up, in no particular order.
    pub(super) fn up(&self) -> impl Iterator<Item = &Member> {
        self.groups.iter().flatten().filter(|member| member.state.is_up())
    }

    /// Returns the number of other members that are up.
    pub(super) const fn peer_count(&self) -> usize {
        self.peers.len()
    }

    /// Returns `count` different random peers that are not among `except`, or all such peers.
    pub(super) fn sample(
        &self,
        count: usize,
        except: &[NodeId],
        random: &mut SplitMix64,
    ) -> Vec<NodeId> {
        let mut chosen = Vec::new();
        while chosen.len() < self.peers.len().min(count + except.len()) {
            chosen.extend(choose(&self.peers, random).filter(|node| !chosen.contains(node)));
        }
        chosen.retain(|node| !except.contains(node));
        chosen.truncate(count);
        chosen
    }

    pub(super) fn groups(&self) -> &[Vec<Member>] {
        &self.groups
    }

    pub(super) fn sums(&self) -> &[u32; GROUPS] {
        &self.sums
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    fn remove_peer(&mut self, mut at: usize) {
        // The last peer takes the free place, and must not miss its probe for that.
        if at < self.probed {
            self.probed -= 1;
            self.swap_peers(at, self.probed);
            at = self.probed;
        }
        self.swap_peers(at, self.peers.len() - 1);
        self.peers.pop();
    }

    fn swap_peers(&mut self, one: usize, other: usize) {
        self.peers.swap(one, other);
        for at in [one, other] {
            self.places.entry(self.peers[at]).and_modify(|place| place.in_peers = narrow(at));
        }
    }
}

/// Returns a random one of `nodes`.
pub(super) fn choose(nodes: &[NodeId], random: &mut SplitMix64) -> Option<NodeId> {
    let at = random.below(nodes.len().max(1) as u64);
    nodes.get(usize::try_from(at).ok()?).copied()
}

fn narrow(index: usize) -> u32 {
    u32::try_from(index).expect("`max_members` is at most 2^20")
}

const fn group_of(node: NodeId) -> usize {
    mix(node.0).to_le_bytes()[0] as usize % GROUPS
}

fn hash(member: &Member) -> u64 {
    // Nodes forget tombstones at different times, so tombstones are no part of the digest.
    if !member.state.is_up() {
        return 0;
    }
    let ip = match member.address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let mut hash = WordHash(0);
    hash.write_u64(member.node.0);
    hash.write_u64(member.generation);
    hash.write_u64(member.incarnation);
    hash.write(&ip.octets());
    hash.write_u64(u64::from(member.address.port()) | (member.metadata.len() as u64) << 16);
    hash.write(&member.metadata);
    hash.finish()
}

/// A fast hash for a few words, which is the same on every platform.
#[derive(Clone, Copy, Debug)]
struct WordHash(u64);

impl Hasher for WordHash {
    fn write_u64(&mut self, word: u64) {
        self.0 = mix(self.0 ^ word);
    }

    /// Reads little-endian words, and fills the last one with zeros.
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl BuildHasher for WordHash {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        *self
    }
}

const fn mix(word: u64) -> u64 {
    SplitMix64::new(word).next_u64()
}

/// The number of groups. Their sums take 512 bytes of a packet.
pub(super) const GROUPS: usize = 128;
