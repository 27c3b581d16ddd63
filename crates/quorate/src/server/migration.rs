//! Finds the members of data that release 0.1 has written. `founding.rs` has the rules.

use std::collections::BTreeMap;

use super::{Members, Operations, Part, Roster, Shared};

impl Shared {
    /// Takes the identity and the members of the cluster from a part that has just started, if the
    /// host is not established. A restored host has its members from its settings.
    pub(super) async fn learn_old_members(&self, part: &Part, operations: &dyn Operations) {
        let context = &self.context;
        let is_restored = context.catalog.lock().awaits_new_identity();
        if !part.has_data() || context.identity().is_some() || is_restored {
            return;
        }
        let roster = operations.roster().await;

        // A catalog of version 1 lacks the first hosts, so only the settings name them. But the
        // members of a sole part may have changed without its host.
        let is_sole_part = self.registry.lock().stored.keys().all(|name| name == part.name());
        let is_decisive = is_sole_part && part.0.kind.members == Members::Managed;
        let mut members = BTreeMap::new();
        if !is_decisive || roster.is_none() {
            members = part.hosts();
        }

        // In release 0.1, a host used the identity of its main part, and did not always save it.
        // Since then, hosts and parts have separate identities.
        let is_of_release_0_1 = part.0.is_standalone || context.catalog.lock().is_version_1;
        let mut stored_identity = None;
        if let Some(Roster { identity, members: of_part }) = roster {
            stored_identity = identity.filter(|_| is_of_release_0_1);
            for (node, address) in of_part {
                members.insert(node, part.address_of(node).unwrap_or(address));
            }
        }

        let mut old_data = context.old_data.lock();
        let old = old_data.get_or_insert_default();
        old.identity = old.identity.or(stored_identity);
        old.is_anonymous = is_of_release_0_1 && old.identity.is_none();
        old.members.append(&mut members);

        // The part has only waited for a cluster, so the host counts as empty.
        if old.members.is_empty() {
            *old_data = None;
        }
    }
}
