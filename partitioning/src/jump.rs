//! Jump consistent hash: maps tokens to buckets without any memory.

use std::num::NonZeroU32;

/// Returns the bucket of `token`, a number below `buckets`. Takes O(log buckets) time.
///
/// If `buckets` increases by one, the new bucket gets an equal part of the tokens of each other
/// bucket, and no other token moves. Only the last bucket can be removed. With a
/// [`Memento`](crate::Memento), any bucket can.
///
/// The function uses two floating-point operations. IEEE 754 defines their results exactly, so that
/// they are the same on every platform.
///
/// Source: Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014).
///
/// # Examples
///
/// ```
/// use std::num::NonZeroU32;
/// use quorate_partitioning::jump;
///
/// let buckets = NonZeroU32::new(100).expect("the number is not 0");
/// assert_eq!(jump(1, buckets), 55);
/// ```
#[must_use]
#[expect(clippy::cast_possible_truncation, reason = "a bucket is below `buckets`")]
#[inline]
pub const fn jump(mut token: u64, buckets: NonZeroU32) -> u32 {
    let end = buckets.get() as u64;
    let mut bucket = 0;
    loop {
        token = token.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        let part = (token >> 33) + 1;
        let scaled = (bucket + 1) << 31;
        // Integer division gives the same result in half the time, with two exceptions: if the
        // quotient needs more than 53 bits, or if it is an integer, the floating-point result may
        // be rounded to another integer.
        let is_exact = scaled < 1 << 51;
        if is_exact && end * part < scaled {
            return bucket as u32;
        }
        let next = if is_exact && !scaled.is_multiple_of(part) {
            scaled / part
        } else {
            rounded(bucket + 1, part)
        };
        if end <= next {
            return bucket as u32;
        }
        bucket = next;
    }
}

/// Returns the next bucket with the floating-point operations of the paper.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "the paper defines the result by two rounded operations"
)]
const fn rounded(bucket: u64, part: u64) -> u64 {
    (bucket as f64 * ((1_u64 << 31) as f64 / part as f64)) as u64
}
