//! Describes the changes of the catalog for the log.

use super::{Action, Relay};
use crate::catalog::{Catalog, Listing, Member, Operation, Stage};

impl Relay {
    pub(super) fn log(&mut self, change: String) {
        self.actions.push_back(Action::Log(change));
    }

    pub(super) fn log_changes_since(&mut self, former: &Catalog) {
        if former.members.is_empty() {
            // The node has only loaded its catalog.
            return;
        }
        let catalog = self.catalog.clone();

        for (node, member) in &catalog.members {
            if let Some(change) = member_change(former.members.get(node), member) {
                self.log(format!("n{node} {change}"));
            }
        }
        for start in &former.changing {
            let before = &former.ranges[start];
            if let Some(after) = catalog.locate(start)
                && let Some(change) = range_change(before, after)
            {
                self.log(format!("range {} {change}", before.descriptor.id));
            }
        }
    }
}

fn member_change(before: Option<&Member>, after: &Member) -> Option<&'static str> {
    let Some(before) = before else { return Some("was added") };
    match after.stage {
        Stage::Leaving if before.stage != after.stage => Some("is leaving"),
        Stage::Removed if before.stage != after.stage => Some("was removed"),
        _ if before.number != after.number => Some("has joined with an empty directory"),
        _ => None,
    }
}

/// Describes the operation of `before`, if it has ended.
fn range_change(before: &Listing, after: &Listing) -> Option<String> {
    if before.descriptor.epoch == after.descriptor.epoch {
        return None;
    }
    match before.operation.as_ref()? {
        Operation::Split { child, .. } => Some(format!("has split off range {child}")),
        Operation::Freeze { .. } => Some(format!("has merged into range {}", after.descriptor.id)),
        Operation::Move { new, .. } if !after.descriptor.voters.contains(new) => {
            Some(format!("has given up its move to n{}", new.node))
        }
        Operation::Move { new, old: Some(old), .. } => {
            Some(format!("has moved a replica from n{} to n{}", old.node, new.node))
        }
        Operation::Move { new, old: None, .. } => {
            Some(format!("has a new replica on n{}", new.node))
        }
        // The arms above report these splits and merges.
        Operation::EndSplit | Operation::AwaitParent | Operation::Absorb => None,
    }
}
