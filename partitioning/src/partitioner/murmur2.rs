//! `MurmurHash2` with 32 bits and the seed of Kafka.

pub(super) fn hash(key: &[u8]) -> u32 {
    let length = u32::try_from(key.len() & 0xffff_ffff).expect("it was cut to 32 bits");
    let (blocks, tail) = key.as_chunks::<4>();
    let mut hash = SEED ^ length;
    for block in blocks {
        let mixed = word(block).wrapping_mul(FACTOR);
        let mixed = (mixed ^ (mixed >> 24)).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ mixed;
    }
    if !tail.is_empty() {
        hash = (hash ^ word(tail)).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

fn word(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte))
}

const SEED: u32 = 0x9747_b28c;
const FACTOR: u32 = 0x5bd1_e995;
