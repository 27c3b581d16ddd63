//! One generation of a group. It is replicated, so a new coordinator needs no rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};

use crate::errors::{Error, Result};

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Roster {
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    pub(crate) members: BTreeMap<String, Member>,
    /// Whether the leader has sent the assignments of this generation.
    pub(crate) is_assigned: bool,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Member {
    /// The name of a static member, which stays when its process restarts.
    pub(crate) instance: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    /// In the order of preference.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) assignment: Bytes,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Protocol {
    pub(crate) name: String,
    pub(crate) metadata: Bytes,
}

/// The member and the generation that a request names.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Caller {
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
    pub(crate) generation: i32,
}

impl Roster {
    pub(crate) fn check(&self, caller: &Caller) -> Result<()> {
        if self.holder_of(caller.instance.as_deref()).is_some_and(|id| *id != caller.member) {
            return Err(Error::FencedInstanceId);
        }
        if !self.members.contains_key(&caller.member) {
            return Err(Error::UnknownMemberId);
        }
        if caller.generation != self.generation {
            return Err(Error::IllegalGeneration);
        }
        Ok(())
    }

    /// Returns the present id of a static member.
    pub(crate) fn holder_of(&self, instance: Option<&str>) -> Option<&String> {
        let instance = instance?;
        let found = self.members.iter().find(|(_, it)| it.instance.as_deref() == Some(instance));
        found.map(|(id, _)| id)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.members.values().map(|it| it.subscription_bytes() + it.assignment.len()).sum()
    }
}

impl Member {
    pub(crate) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|it| it.name == protocol).map(|it| &it.metadata)
    }

    /// Returns the topics in a consumer's metadata, which begins with a version and their list.
    pub(crate) fn topics(&self, protocol: &str) -> Option<BTreeSet<&[u8]>> {
        let mut rest = self.metadata(protocol)?.get(2..)?;
        let mut topics = BTreeSet::new();
        for _ in 0..rest.try_get_u32().ok()? {
            let length = rest.try_get_u16().ok()?;
            topics.insert(rest.split_off(..usize::from(length))?);
        }
        Some(topics)
    }

    /// Returns about the size without the assignment.
    pub(crate) fn subscription_bytes(&self) -> usize {
        let size = |it: &Protocol| size_of::<Protocol>() + it.name.len() + it.metadata.len();
        MEMBER_BYTES + self.protocols.iter().map(size).sum::<usize>()
    }
}

/// Covers the names and the fixed fields of a member.
const MEMBER_BYTES: usize = 1 << 10;
