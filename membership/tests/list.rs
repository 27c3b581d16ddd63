//! The list that an application builds from the changes.

use std::collections::BTreeMap;

use quorate_membership::{Change, Member, NodeId, Swim};

#[derive(Clone, Debug, Default)]
pub(crate) struct List(BTreeMap<NodeId, Member>);

impl List {
    /// Fails unless `Up` and `Down` of a member alternate, with each `Updated` after an `Up`.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), String> {
        let is_valid = match change {
            Change::Up(member) => self.0.insert(member.node, member.clone()).is_none(),
            Change::Updated(member) => self.0.insert(member.node, member.clone()).is_some(),
            Change::Down { member, .. } => self.0.remove(&member.node).is_some(),
            _ => false,
        };
        is_valid.then_some(()).ok_or_else(|| format!("out of order: {change}"))
    }

    pub(crate) fn equals(&self, swim: &Swim) -> bool {
        let process = |it: &Member| (it.node, it.generation, it.address, it.metadata.clone());
        self.0.values().map(process).eq(swim.members().map(process))
    }
}
