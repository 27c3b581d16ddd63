//! Jump consistent hash in which any bucket can be removed.

use std::num::NonZeroU32;

use thiserror::Error;

use crate::hash::{part, rehash};
use crate::jump;
use crate::placement::{index, number};

/// A set of numbered buckets, of which any can be removed.
///
/// Once a bucket was removed, this takes about 4 bytes for each bucket. Before, it takes no memory.
///
/// ```text
/// 5 buckets              [0] [1] [2] [3] [4]
/// remove(1)              [0]  .  [2] [3] [4]     left[1] = 4: its keys move to the other 4 buckets
/// remove(3)              [0]  .  [2]  .  [4]     left[3] = 3: its keys move to the other 3 buckets
/// restore(), 3 times     returns 3, 1 and 5
/// ```
///
/// The keys of a removed bucket are hashed again, to a number below `left`. That number may belong
/// to a bucket `b` that was removed earlier. Then bucket `left[b]`, which was the last one at that
/// time, stands in for it.
///
/// Source: Coluzzi, Brocco, Antonucci and Leidi, "`MementoHash`: A Stateful, Minimal Memory,
/// Best Performing Consistent Hash Algorithm" (2023).
///
/// # Examples
///
/// ```
/// use std::num::NonZeroU32;
/// use quorate_partitioning::Memento;
///
/// let mut buckets = Memento::new(NonZeroU32::new(10).expect("the number is not 0"));
/// let before = buckets.bucket(17);
/// let other = (before + 1) % 10;
/// buckets.remove(other)?;
/// assert_eq!(buckets.bucket(17), before); // only keys of the removed bucket move
/// assert_eq!(buckets.restore(), Some(other));
/// # Ok::<(), quorate_partitioning::RemoveError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Memento {
    /// The number of buckets, including removed ones.
    pub(crate) size: NonZeroU32,
    /// For each removed bucket, the number of buckets that were left after its removal, and 0 for
    /// each other bucket. Empty if no bucket is removed.
    left: Vec<u32>,
    /// The removed buckets, in the order of their removal.
    pub(crate) removed: Vec<u32>,
}

/// Why a bucket cannot be removed. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RemoveError {
    /// The bucket never existed, or was removed already.
    #[error("there is no such bucket")]
    Unknown,
    /// At least one bucket must remain.
    #[error("the last bucket cannot be removed")]
    Last,
}

impl Memento {
    /// Makes the buckets 0 to `size - 1`.
    #[must_use]
    pub const fn new(size: NonZeroU32) -> Self {
        Self { size, left: Vec::new(), removed: Vec::new() }
    }

    /// Returns the bucket of `token`. Takes as long as [`jump`], and longer if many buckets are
    /// removed.
    #[inline]
    #[must_use]
    pub fn bucket(&self, token: u64) -> u32 {
        let mut bucket = jump(token, self.size);
        while let Some(left) = self.left(bucket) {
            bucket = part(rehash(token, bucket.into()), left);
            // This bucket was removed earlier. The bucket with the number `earlier` stood in for
            // it.
            while let Some(earlier) = self.left(bucket).filter(|earlier| left <= *earlier) {
                bucket = earlier;
            }
        }
        bucket
    }

    /// Removes a bucket. Its keys are distributed evenly among all others. Takes O(buckets) time
    /// for the first removal, and O(1) for later ones.
    ///
    /// # Errors
    ///
    /// [`RemoveError`], if there is no such bucket, or if it is the last one.
    pub fn remove(&mut self, bucket: u32) -> Result<(), RemoveError> {
        if !self.contains(bucket) {
            return Err(RemoveError::Unknown);
        }
        let left = NonZeroU32::new(self.len().get() - 1).ok_or(RemoveError::Last)?;
        if self.removed.is_empty() && bucket == left.get() {
            self.size = left;
        } else {
            self.left.resize(index(self.size.get()), 0);
            self.left[index(bucket)] = left.get();
            self.removed.push(bucket);
        }
        Ok(())
    }

    /// Adds a bucket, and returns its number. It is the bucket that was removed last, or a new one
    /// if none is removed. Returns `None` if there are 2^32 - 1 buckets. Takes O(1) time.
    pub fn restore(&mut self) -> Option<u32> {
        let Some(last) = self.removed.pop() else {
            let new = self.size.get();
            self.size = self.size.checked_add(1)?;
            return Some(new);
        };
        self.left[index(last)] = 0;
        if self.removed.is_empty() {
            self.left.clear();
        }
        Some(last)
    }

    /// Returns the number of buckets, without removed ones.
    #[must_use]
    pub fn len(&self) -> NonZeroU32 {
        let left = self.size.get() - number(self.removed.len());
        // The last one cannot be removed.
        NonZeroU32::new(left).unwrap_or(NonZeroU32::MIN)
    }

    /// Returns whether `bucket` exists and is not removed.
    #[must_use]
    pub fn contains(&self, bucket: u32) -> bool {
        bucket < self.size.get() && self.left(bucket).is_none()
    }

    fn left(&self, bucket: u32) -> Option<u32> {
        self.left.get(index(bucket)).copied().filter(|left| *left != 0)
    }
}
