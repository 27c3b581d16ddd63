//! The law of Paxos on a key. Each client appends its tag to the value, so the chosen values must
//! extend each other in the order of time.

use std::collections::BTreeSet;

use quorate_core::Bytes;
use quorate_replication::leaderless::Found;

#[derive(Clone, Default)]
pub(super) struct Chain {
    /// The longest value that was reported as chosen.
    pub(super) longest: Bytes,
    /// The tags of appends that have definitely failed.
    pub(super) refused: BTreeSet<u64>,
}

impl Chain {
    /// Judges the reply to an `accept`. `earlier` was chosen before the append began.
    pub(super) fn note_chosen(
        &mut self,
        earlier: &[u8],
        tag: u64,
        found: &Found,
    ) -> Result<(), String> {
        let value = found.value().ok_or("the chosen value is missing")?;
        let rest = value.strip_prefix(earlier).ok_or_else(|| format!("{tag} undoes a change"))?;
        if !rest.ends_with(&tag.to_le_bytes()) {
            return Err(format!("another value was chosen for {tag}"));
        }
        if !value.starts_with(&self.longest) && !self.longest.starts_with(value) {
            return Err(format!("{tag} forks the chain"));
        }

        let mut tags = rest.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes));
        if let Some(refused) = tags.find(|tag| self.refused.contains(tag)) {
            return Err(format!("{refused} was refused, and is chosen"));
        }
        if value.len() > self.longest.len() {
            self.longest = value.clone();
        }
        Ok(())
    }
}

/// Returns the value to accept after the reply to a `prepare`.
pub(super) fn append(prepared: &Found, tag: u64) -> Bytes {
    let former = prepared.value().cloned().unwrap_or_default();
    [&former[..], &tag.to_le_bytes()].concat().into()
}

pub(super) const REGISTER: Bytes = Bytes::from_static(b"register");
