//! All versions of one key, oldest first.

/// Versions with their times. `None` is a tombstone, which stands for a deletion.
///
/// # Invariants
///
/// - Times ascend, and there is at least one version.
/// - The versions before `start` are dropped: their values are `None`. There are fewer of them than
///   live ones.
#[derive(Clone, Debug)]
pub(super) enum Chain<T, V> {
    /// Most keys have one version. Without an allocation for each, a store is cloned faster.
    One((T, Option<V>)),
    Many {
        versions: Vec<(T, Option<V>)>,
        /// The position of the first live version. Old ones are dropped without moving new ones.
        start: usize,
    },
}

impl<T: Copy + Ord, V> Chain<T, V> {
    pub(super) const fn new(at: T, value: Option<V>) -> Self {
        Self::One((at, value))
    }

    /// Adds a version after the newest one, or replaces that one if it has the same time.
    pub(super) fn push(&mut self, at: T, value: Option<V>) {
        match self {
            Self::One(only) if only.0 == at => only.1 = value,
            Self::One((first, old)) => {
                *self = Self::Many { versions: vec![(*first, old.take()), (at, value)], start: 0 };
            }
            Self::Many { versions, .. } => {
                if let Some(last) = versions.last_mut().filter(|last| last.0 == at) {
                    last.1 = value;
                    return;
                }
                // Grows by an eighth to save memory: there are many chains, and most are short.
                if versions.len() == versions.capacity() {
                    versions.reserve_exact((versions.len() / 8).max(1));
                }
                versions.push((at, value));
            }
        }
    }

    pub(super) fn newest(&self) -> &(T, Option<V>) {
        self.live().last().expect("a chain has a version")
    }

    /// Returns the newest version that is not after `at`.
    pub(super) fn at(&self, at: T) -> Option<&(T, Option<V>)> {
        let newest = self.newest();
        if newest.0 <= at {
            return Some(newest);
        }
        let live = self.live();
        let end = live.partition_point(|(written, _)| *written <= at);
        end.checked_sub(1).map(|last| &live[last])
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &(T, Option<V>)> {
        self.live().iter()
    }

    /// Drops all versions that no read at or after `mark` sees, and returns their number. A
    /// tombstone at the mark itself is kept, because watchers may still need to see the deletion.
    pub(super) fn collect(&mut self, mark: T) -> usize {
        let live = self.live();
        let end = live.partition_point(|(written, _)| *written <= mark);
        let Some(newest) = end.checked_sub(1) else { return 0 };
        let (written, value) = &live[newest];
        let dropped = if value.is_none() && *written < mark { end } else { newest };
        match self {
            Self::One(_) if dropped == 0 => {}
            Self::One(_) => *self = Self::from(Vec::new()),
            Self::Many { versions, start } => {
                versions[*start..][..dropped].iter_mut().for_each(|(_, value)| *value = None);
                *start += dropped;
                // Amortized O(1): at least as many versions were dropped as are moved now.
                if versions.len() <= 2 * *start {
                    versions.drain(..*start);
                    if versions.len() * 2 < versions.capacity() {
                        versions.shrink_to_fit();
                    }
                    *self = Self::from(std::mem::take(versions));
                }
            }
        }
        dropped
    }

    pub(super) fn is_empty(&self) -> bool {
        self.live().is_empty()
    }

    /// Returns the smallest mark at which [`collect`](Self::collect) drops a version. `next`
    /// returns the time that follows another.
    pub(super) fn due(&self, next: impl Fn(T) -> Option<T>) -> Option<T> {
        match self.live() {
            [(written, None), ..] => next(*written),
            [_, (written, _), ..] => Some(*written),
            _ => None,
        }
    }
}

impl<T, V> Chain<T, V> {
    fn live(&self) -> &[(T, Option<V>)] {
        match self {
            Self::One(only) => std::slice::from_ref(only),
            Self::Many { versions, start } => &versions[*start..],
        }
    }
}

impl<T, V> From<Vec<(T, Option<V>)>> for Chain<T, V> {
    fn from(versions: Vec<(T, Option<V>)>) -> Self {
        match <[_; 1]>::try_from(versions) {
            Ok([only]) => Self::One(only),
            Err(versions) => Self::Many { versions, start: 0 },
        }
    }
}

impl<T: PartialEq, V: PartialEq> PartialEq for Chain<T, V> {
    fn eq(&self, other: &Self) -> bool {
        self.live() == other.live()
    }
}

impl<T: Eq, V: Eq> Eq for Chain<T, V> {}

/// The live versions, as a sequence.
#[cfg(feature = "serde")]
impl<T: serde::Serialize, V: serde::Serialize> serde::Serialize for Chain<T, V> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.live().serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de, T, V> serde::Deserialize<'de> for Chain<T, V>
where
    T: serde::Deserialize<'de> + Ord,
    V: serde::Deserialize<'de>,
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let versions = Vec::<(T, Option<V>)>::deserialize(deserializer)?;
        if versions.is_empty() || !versions.is_sorted_by(|one, next| one.0 < next.0) {
            return Err(serde::de::Error::custom("a key needs versions, in ascending order"));
        }
        Ok(Self::from(versions))
    }
}
