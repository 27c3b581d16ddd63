//! Compares partitioning: finding the owner of a key, building and changing rings, and planning.
//!
//! Keys have 13 bytes, such as `user:00000017`. Peers get them as `&str`, as in their
//! documentation.

mod changes;
mod lookups;
mod names;
mod sizes;

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::io;

use twox_hash::XxHash3_64;

use crate::report::{Family, Results, time};

/// Runs all rows.
pub fn run(is_quick: bool) -> io::Result<Results> {
    let rounds = rounds(is_quick);
    let mut rows = names::rows(rounds);
    rows.extend(lookups::rows(rounds));
    rows.extend(changes::rows(rounds));
    rows.extend(sizes::rows(if is_quick { 1 } else { 5 }));
    Ok(Results { rows, ..Results::default() })
}

/// Runs the lookups in rings, with 100,000 keys.
pub fn run_ring(is_quick: bool) -> io::Result<Results> {
    Ok(lookups::rings("100,000 keys", &keys(100_000), rounds(is_quick)).into())
}

const fn rounds(is_quick: bool) -> usize {
    if is_quick { 3 } else { 15 }
}

/// Returns different keys. The cache of a processor holds 100,000 of them, but not 1,000,000.
fn keys(count: u32) -> Vec<String> {
    (0..count).map(|number| format!("user:{number:08}")).collect()
}

/// Returns the nanoseconds that `call` takes for each of `keys`.
fn each<T>(keys: &[String], mut call: impl FnMut(&str) -> T) -> f64 {
    let mut next = keys.iter();
    time(u32::try_from(keys.len()).expect("the number is small"), || {
        let key = next.next().expect("each call has a key");
        black_box(call(black_box(key)));
    })
}

/// XXH3 for libraries that take a hasher. It hashes a key in one call, as our crate does, and
/// ignores the extra byte with which the standard library ends a string.
#[derive(Clone, Copy, Debug, Default)]
struct SameHash;

struct SameHasher(u64);

impl BuildHasher for SameHash {
    type Hasher = SameHasher;

    fn build_hasher(&self) -> SameHasher {
        SameHasher(0)
    }
}

impl Hasher for SameHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(5) ^ XxHash3_64::oneshot(bytes);
    }

    fn write_u8(&mut self, _: u8) {}

    fn finish(&self) -> u64 {
        self.0
    }
}

const FAMILY: Family = Family("partitioning");
