//! Reads a [`RevisionStore`] with serde, and checks that a store can have had this content.

use std::collections::{BTreeMap, VecDeque};

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::{Chain, Revision, RevisionStore, Written, entry};

impl<'de, K, V> Deserialize<'de> for RevisionStore<K, V>
where
    K: Deserialize<'de> + Ord,
    V: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Form { chains, changes, current, compacted } = Form::deserialize(deserializer)?;
        let corrupt = |why| Error::custom(format_args!("the revision store is corrupt: {why}"));

        let changed_at = || changes.iter().map(|(revision, _, _)| *revision);
        if !changed_at().is_sorted() {
            return Err(corrupt("its changes are out of order"));
        }

        // The next write would repeat such a revision.
        let written_at = chains.values().map(|chain| chain.newest().0);
        if changed_at().chain(written_at).chain([compacted]).any(|revision| revision > current) {
            return Err(corrupt("it has a revision after `current`"));
        }

        if chains.values().filter_map(|it| entry(it.newest())).any(|it| it.version > MAX_VERSION) {
            return Err(corrupt("the version of a key is out of range"));
        }
        Ok(Self { chains, changes, current, compacted })
    }
}

#[derive(Deserialize)]
#[serde(rename = "RevisionStore")]
struct Form<K: Ord, V> {
    chains: BTreeMap<K, Chain<Revision, Written<V>>>,
    changes: VecDeque<(Revision, u32, K)>,
    current: Revision,
    compacted: Revision,
}

/// No key is written so often, and a greater version could overflow.
const MAX_VERSION: u64 = 1 << 63;
