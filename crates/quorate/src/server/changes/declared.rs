//! Adds and removes hosts until the cluster has the number that its settings declare.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Timer as _};

use crate::server::bootstrap::list;
use crate::server::record::{Addition, Record, Removal, Role, Stage};
use crate::server::{AdminError, Host, Shared};

impl Host {
    /// Declares the number of hosts, for a cluster from [`Config::declared`]. The number counts
    /// once a majority of the voters has reported it for 10 s. A host whose settings come from a
    /// file calls this itself when `replicas` changes there.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if `peers` is a table, or the number is not between 1 and 240.
    ///
    /// [`Config::declared`]: crate::Config::declared
    pub fn set_replicas(&self, replicas: u64) -> Result<(), AdminError> {
        self.shared.set_replicas(replicas).map_err(AdminError::failed)
    }
}

impl Shared {
    pub(crate) fn set_replicas(&self, replicas: u64) -> Result<(), String> {
        let declared = self.context.config.declared.as_ref();
        declared.ok_or("`peers` is a table: add and remove the hosts instead")?.check(replicas)?;
        if self.context.replicas.lock().replace(replicas) != Some(replicas) {
            self.surveyor.announce();
        }
        Ok(())
    }

    /// Returns a warning while the hosts are not those that the settings of this member declare.
    pub(crate) fn why_not_as_declared(&self) -> Option<String> {
        let replicas = (*self.context.replicas.lock())?;
        let declared = self.context.config.declared.as_ref()?.ids(replicas).map(NodeId).collect();
        let hosts = self.agreement().record.listed();
        (hosts.contains(&self.context.config.node) && hosts != declared).then(|| {
            format!(
                "`replicas` declares {}, and the hosts are {}: wait, start missing hosts, or set \
                 the same number at all hosts",
                list(&declared),
                list(&hosts)
            )
        })
    }

    /// Returns `record` with the next step toward the declared number, if one is due. `reported` is
    /// the number that a majority reports, and the time since which it does.
    pub(super) fn next_declared(
        &self,
        record: &Record,
        reported: &mut Option<(u64, Instant)>,
    ) -> Option<Record> {
        let declared = self.context.config.declared.as_ref()?;
        let view = self.view();
        let voters = record.voters();

        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for survey in view.surveys().filter(|survey| voters.contains(&survey.node)) {
            if let Some(number) = survey.replicas
                && declared.check(number).is_ok()
            {
                *counts.entry(number).or_default() += 1;
            }
        }
        let majority = counts.into_iter().find(|(_, count)| 2 * count > voters.len());
        let majority = majority.map(|(number, _)| number);

        let now = self.context.runtime.now();
        reported.take_if(|(number, _)| Some(*number) != majority);
        let mut next = record.clone();
        if let Some(number) = majority.filter(|number| record.replicas != Some(*number)) {
            let (_, since) = *reported.get_or_insert((number, now));
            // The cluster does not act on a number that is about to be replaced.
            next.replicas = Some(number);
            return (now >= since + STABLE_FOR).then_some(next);
        }

        let answers = view.surveys().map(|survey| (survey.node, declared.address_of(survey.node)));
        next.follow(declared.ids(record.replicas?), &answers.collect());
        (next != *record).then_some(next)
    }
}

impl Record {
    /// Begins the next change toward the hosts `ids`. `running` has the addresses of the hosts
    /// that answer.
    fn follow(&mut self, ids: Range<u64>, running: &BTreeMap<NodeId, String>) {
        let (wanted, surplus): (BTreeSet<_>, BTreeSet<_>) =
            self.listed().into_iter().partition(|node| ids.contains(&node.0));
        for node in wanted {
            self.stay(node, Removal::Safe);
        }

        // A host that does not answer blocks no other change.
        let is_busy = |node: &NodeId| running.contains_key(node) && !self.is_draining(*node);
        let is_joining = |node: &NodeId| self.stage_of(*node) == Some(Stage::Joining);
        let has_joiner =
            self.listed().iter().any(|it| ids.contains(&it.0) && is_joining(it) && is_busy(it));
        let missing = running.iter().find(|(node, _)| ids.contains(&node.0) && !self.lists(**node));
        if let Some((&node, address)) = missing.filter(|_| !has_joiner) {
            let address = address.clone();
            // Only a leaving host is refused, and this one is not listed.
            _ = self.add(&Addition { node, address, role: Role::Voter, parts: [].into() });
            return;
        }

        // A wrong `first` must not shrink the cluster.
        if !ids.clone().all(|id| self.lists(NodeId(id))) {
            return;
        }
        // All surplus hosts drain together, so that a dead one can leave before a running one. They
        // still leave one at a time.
        for node in surplus {
            // The last voter stays until another host has joined.
            _ = self.drain(node, Removal::Safe);
        }
    }
}

pub(super) const EDIT_REPLICAS: &str = "the hosts follow their settings: edit `replicas`, or use \
                                        force to remove a host with its data";

/// A file that is replaced twice in a row, or is briefly wrong, changes nothing.
const STABLE_FOR: Duration = Duration::from_secs(10);
