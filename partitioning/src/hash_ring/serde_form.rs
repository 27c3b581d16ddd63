//! A [`HashRing`] as the list of its nodes. Binary formats get pairs of a node and its weight.

use std::fmt::Display;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{HashRing, Member};

impl<N: Serialize> Serialize for HashRing<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let members = self.members.iter().map(|it| Weighted { node: &it.node, weight: it.weight });
        if serializer.is_human_readable() {
            serializer.collect_seq(members.map(Written::from))
        } else {
            serializer.collect_seq(members)
        }
    }
}

impl<'de, N: Deserialize<'de> + Display> Deserialize<'de> for HashRing<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let listed: Vec<Weighted<N>> = if deserializer.is_human_readable() {
            Vec::<Written<N>>::deserialize(deserializer)?.into_iter().map(Into::into).collect()
        } else {
            Vec::deserialize(deserializer)?
        };

        let mut members = Vec::with_capacity(listed.len());
        for Weighted { node, weight } in listed {
            members.push(Member::weighted(node, weight).map_err(Error::custom)?);
        }

        // Keeping one of two weights would make the ring depend on the order of the list. The
        // error does not quote the name, which may be a URL with a password.
        members.sort_by(Member::by_name);
        if members.windows(2).any(|pair| pair[0].name == pair[1].name) {
            return Err(Error::custom("two nodes of the ring have the same name: remove one"));
        }
        Self::build(members).map_err(Error::custom)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Weighted<N> {
    node: N,
    weight: u32,
}

/// A node as people write it: the weight 1 is left out.
#[derive(Deserialize, Serialize)]
#[serde(untagged, expecting = "expected a node, or a table with `node` and `weight`")]
enum Written<N> {
    Weighted(Weighted<N>),
    Plain(N),
}

impl<N> From<Weighted<N>> for Written<N> {
    fn from(member: Weighted<N>) -> Self {
        if member.weight == 1 { Self::Plain(member.node) } else { Self::Weighted(member) }
    }
}

impl<N> From<Written<N>> for Weighted<N> {
    fn from(written: Written<N>) -> Self {
        match written {
            Written::Weighted(member) => member,
            Written::Plain(node) => Self { node, weight: 1 },
        }
    }
}
