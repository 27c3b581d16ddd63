//! The serde form of a [`VersionedStore`]. The index of garbage is rebuilt from the versions.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::VersionedStore;
use crate::Timestamp;

impl<K: Serialize, V: Serialize> Serialize for VersionedStore<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut keys = Vec::with_capacity(self.chains.len());
        for (key, chain) in &self.chains {
            let versions = chain.iter().map(|(at, value)| match value {
                Some(value) => Version::Put(*at, value),
                None => Version::Delete(*at),
            });
            keys.push((key, versions.collect()));
        }
        Form { mark: self.mark, keys }.serialize(serializer)
    }
}

impl<'de, K, V> Deserialize<'de> for VersionedStore<K, V>
where
    K: Clone + Ord + Deserialize<'de>,
    V: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = Form::<K, V>::deserialize(deserializer)?;

        // Repeating the writes applies all of their checks.
        let mut store = Self::default();
        for (key, versions) in form.keys {
            for version in versions {
                let written = match version {
                    Version::Put(at, value) => store.put_at(key.clone(), at, value),
                    Version::Delete(at) => store.delete_at(key.clone(), at),
                };
                written.map_err(Error::custom)?;
            }
        }

        store.raise_mark(form.mark);
        Ok(store)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename = "VersionedStore")]
struct Form<K, V> {
    #[serde(with = "crate::as_text")]
    mark: Timestamp,
    /// A list, because the keys of a map in JSON must be strings.
    keys: Vec<(K, Vec<Version<V>>)>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Version<V> {
    Put(#[serde(with = "crate::as_text")] Timestamp, V),
    Delete(#[serde(with = "crate::as_text")] Timestamp),
}
