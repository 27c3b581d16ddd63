//! `MurmurHash3` in the variant of Cassandra: the first half of the 128-bit hash for 64-bit
//! machines. The bytes after the last whole block are read as signed.

pub(super) fn hash(key: &[u8]) -> i64 {
    let mut one = 0_u64;
    let mut two = 0_u64;
    let (blocks, tail) = key.as_chunks::<16>();
    for block in blocks {
        let (first, second) = block.split_at(8);
        one = (one ^ first_lane(word(first))).rotate_left(27).wrapping_add(two);
        one = one.wrapping_mul(5).wrapping_add(0x52dc_e729);
        two = (two ^ second_lane(word(second))).rotate_left(31).wrapping_add(one);
        two = two.wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }
    let (first, second) = tail.split_at(tail.len().min(8));
    let length = u64::try_from(key.len()).expect("a length fits 64 bits");
    one ^= first_lane(signed_word(first)) ^ length;
    two ^= second_lane(signed_word(second)) ^ length;
    one = one.wrapping_add(two);
    two = two.wrapping_add(one);
    finish(one).wrapping_add(finish(two)).cast_signed()
}

const fn first_lane(word: u64) -> u64 {
    word.wrapping_mul(LANES[0]).rotate_left(31).wrapping_mul(LANES[1])
}

const fn second_lane(word: u64) -> u64 {
    word.wrapping_mul(LANES[1]).rotate_left(33).wrapping_mul(LANES[0])
}

const fn finish(mut word: u64) -> u64 {
    word = (word ^ (word >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    word = (word ^ (word >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    word ^ (word >> 33)
}

fn word(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// Reads up to eight bytes, each extended with its sign: a byte of 0x80 or more also flips all bits
/// above it.
fn signed_word(bytes: &[u8]) -> u64 {
    let signed = |byte: &u8| i64::from(byte.cast_signed()).cast_unsigned();
    bytes.iter().rev().fold(0, |word, byte| word << 8 ^ signed(byte))
}

const LANES: [u64; 2] = [0x87c3_7b91_1142_53d5, 0x4cf5_ad43_2745_937f];
