//! Compares a write to a store of one replica with a change of a `merkle-search-tree`.

use std::hint::black_box;
use std::io;
use std::num::NonZeroU8;

use bytes::Bytes;
use merkle_search_tree::MerkleSearchTree;
use merkle_search_tree::builder::Builder;
use merkle_search_tree::digest::{Digest, Hasher};
use quorate_core::SplitMix64;
use quorate_replication::Copies;
use twox_hash::XxHash3_64;

use super::stores::{self, KEY_BYTES, Stores, VALUE_BYTES};
use crate::report::{Family, Peer, Results, median, time};

/// Runs one row in which the peer keeps its root hash current, and one in which it defers that.
pub fn run(is_quick: bool) -> io::Result<Results> {
    eprintln!("replication: change one of 1,000,000 keys");
    let rounds = if is_quick { 3 } else { 9 };
    let mut stores = Stores::filled(1, KEYS);
    // Only a log with many obsolete records has the cost of rewriting the live ones.
    let mut random = SplitMix64::new(1);
    stores.put_each(0, (0..2 * KEYS).map(|_| random.next_u64() % KEYS), Copies::One);
    let mut trees = LEVEL_BASES.map(Tree::filled);
    let mut rows = Vec::new();
    for (name, changes_per_hash, target) in [
        ("change one of 1,000,000 keys, root hash after each", 1, Some(AIM)),
        ("change one of 1,000,000 keys, root hash after 10,000", 10_000, None),
    ] {
        let tree = fastest(&mut trees, changes_per_hash);
        let peer = Peer { name: "merkle-search-tree", version: "0.8.0", target };
        let ours = || time(CHANGES, || replace(&mut stores, random.next_u64()));
        let theirs = || tree.measure(changes_per_hash);
        let mut row = Family("replication").row(name, peer, rounds, ours, theirs);
        row.note = format!("level base {}", tree.level_base);
        if target.is_some() {
            row.note_floor(FLOOR);
        }
        rows.push(row);
    }
    Ok(Results { rows, ..Results::default() })
}

fn replace(stores: &mut Stores, number: u64) {
    let key = stores::key(number % KEYS);
    let value = Bytes::copy_from_slice(&stores::value(number));
    let store = &mut stores.replicas[0];
    let seen = store.peek(&key).seen;
    store.replace(stores.now, key, Some(value), seen, Copies::One).expect("the store has room");
    stores.settle();
}

fn fastest(trees: &mut [Tree], changes_per_hash: u32) -> &mut Tree {
    let timed = trees.iter_mut().map(|tree| {
        let times = (0..3).map(|_| tree.measure(changes_per_hash)).collect();
        (median(times), tree)
    });
    let (_, tree) = timed.min_by(|left, right| left.0.total_cmp(&right.0)).expect("trees exist");
    tree
}

struct Tree {
    hashes: MerkleSearchTree<[u8; KEY_BYTES], [u8; VALUE_BYTES], Xxh3, 8>,
    level_base: u8,
    random: SplitMix64,
}

impl Tree {
    fn filled(level_base: u8) -> Self {
        let base = NonZeroU8::new(level_base).expect("no base is 0");
        let mut hashes = Builder::default().with_hasher(Xxh3).with_level_base(base).build();
        for number in 0..KEYS {
            hashes.upsert(stores::key_array(number), &stores::value(number));
        }
        hashes.root_hash();
        Self { hashes, level_base, random: SplitMix64::new(1) }
    }

    /// Returns the nanoseconds for each change.
    fn measure(&mut self, changes_per_hash: u32) -> f64 {
        let batch = || {
            for _ in 0..changes_per_hash {
                let number = self.random.next_u64();
                self.hashes.upsert(stores::key_array(number % KEYS), &stores::value(number));
            }
            black_box(self.hashes.root_hash());
        };
        time(CHANGES / changes_per_hash, batch) / f64::from(changes_per_hash)
    }
}

/// The hash of our store, which is cheaper than the peer's default.
struct Xxh3;

impl<T: AsRef<[u8]>> Hasher<8, T> for Xxh3 {
    fn hash(&self, value: &T) -> Digest<8> {
        Digest::new(XxHash3_64::oneshot(value.as_ref()).to_le_bytes())
    }
}

const KEYS: u64 = 1_000_000;
const CHANGES: u32 = 50_000;

/// The peer's default, and its neighbors.
const LEVEL_BASES: [u8; 3] = [8, 16, 32];

const FLOOR: f64 = 1.0;
const AIM: f64 = 5.0;
