//! Keeps the connections, the warnings and the handle's view in step with the layout of the core.

use std::collections::BTreeSet;

use quorate_core::NodeId;
use quorate_replication::leaderless::{Condition, Refused, Store};

use super::addresses::Addresses;
use crate::replication::change::{Change, Membership};
use crate::replication::watch;
use crate::running::{CoreConfig, Environment};

pub(super) struct Peers {
    config: CoreConfig,
    environment: Environment,
    view: watch::Sender<View>,
    addresses: Addresses,
    /// The content of the file.
    saved: Addresses,
    /// The version of the layout that the connections follow.
    version: u64,
    /// The change that this node is about to propose.
    pending: Option<Change>,
}

/// The state that the handle reads without a command.
#[derive(Clone, PartialEq)]
pub(super) struct View {
    pub(super) readiness: Result<(), Refused>,
    pub(super) members: BTreeSet<NodeId>,
}

impl Peers {
    pub(super) fn new(
        config: CoreConfig,
        environment: Environment,
        saved: Addresses,
        view: watch::Sender<View>,
    ) -> Self {
        Self {
            config,
            environment,
            view,
            addresses: saved.clone(),
            saved,
            version: 0,
            pending: None,
        }
    }

    pub(super) fn follow(&mut self, core: &Store) {
        let layout = core.layout();
        if layout.version() != self.version
            && let Ok(addresses) = Addresses::of(layout)
        {
            self.version = layout.version();
            self.addresses = addresses;
            // Save first, so that the next start asks every node that has seen this run.
            self.save();
            self.connect(core);
        }

        let view = View { readiness: self.readiness(core), members: layout.members().collect() };
        let has_been_member = view.members.contains(&self.config.node) || self.is_removed();
        // A founder on an empty directory has only the first layout, which lists it.
        let is_empty = layout.version() == 0 && view.readiness.is_err();
        self.environment.set_newcomer(is_empty || !has_been_member);

        if view.readiness == Err(Refused::Outdated) {
            self.environment.set_warning("outdated", Some(Refused::Outdated.to_string()));
        }
        self.environment.set_warning("members", self.problem(core).map(String::from));
        self.environment.set_warning("move", self.move_warning(core));
        if view != *self.view.borrow() {
            self.view.send_replace(view);
        }
    }

    /// Blocks on the disk, but only once for each change of the members.
    pub(super) fn save(&mut self) {
        if self.saved == self.addresses {
            return;
        }

        let error = self.addresses.save(&self.config.place()).err();
        if error.is_none() {
            self.saved = self.addresses.clone();
        }
        let warning = error.map(|error| format!("the file MEMBERS cannot be saved: {error}"));
        self.environment.set_warning("addresses", warning);
    }

    pub(super) fn set_pending(&mut self, core: &Store, change: Option<Change>) {
        if self.pending != change {
            self.pending = change;
            self.connect(core);
        }
    }

    pub(super) fn membership(&self, core: &Store) -> Membership {
        Membership {
            node: self.config.node,
            members: core.layout().members().collect(),
            removed: self.addresses.removed.clone(),
            peers: self.addresses.peers(&self.config.peers),
        }
    }

    /// Succeeds if this node has its copy of the keys.
    pub(super) fn readiness(&self, core: &Store) -> Result<(), Refused> {
        // A joining core is complete before it has copied.
        let has_joined = core.layout().current().nodes().contains(&self.config.node);
        match core.status().condition {
            Condition::Complete if has_joined => Ok(()),
            Condition::Outdated => Err(Refused::Outdated),
            Condition::NoMember if self.is_removed() => Err(Refused::NoMember),
            _ => Err(Refused::Refilling),
        }
    }

    pub(super) fn is_connected(&self, node: NodeId) -> bool {
        node == self.config.node || self.environment.tcp().is_connected(node)
    }

    /// Returns the members that cannot contribute to a quorum.
    pub(super) fn silent(&self, core: &Store) -> BTreeSet<NodeId> {
        let mut silent = core.status().absent;
        silent.extend(core.layout().members().filter(|node| !self.is_connected(*node)));
        silent
    }

    fn connect(&self, core: &Store) {
        let membership = self.membership(core);
        let is_new = |change: &&Change| match change {
            Change::Add { node, .. } => !membership.members.contains(node),
            Change::Remove(_) => false,
        };
        let pending = self.pending.as_ref().filter(is_new);
        membership.connect(&self.environment, pending);
    }

    fn is_removed(&self) -> bool {
        self.addresses.removed.contains(&self.config.node)
    }

    fn problem(&self, core: &Store) -> Option<&'static str> {
        let status = core.status();
        if self.version != core.layout().version() {
            Some("the addresses of the members cannot be read: upgrade this node")
        } else if self.is_removed() {
            Some("this node was removed from the store: stop it")
        } else if status.condition == Condition::NoMember {
            Some(
                "this node waits to join: list all members in `peers`, and call `add_member` at \
                 one of them; in a store that never changed, a founder lists only the founders",
            )
        } else if status.condition == Condition::Refilling && status.awaited.is_empty() {
            Some("this old copy does not know the members: start them, and list them in `peers`")
        } else {
            None
        }
    }

    fn move_warning(&self, core: &Store) -> Option<String> {
        if core.layout().target().is_none() || self.is_removed() {
            return None;
        }

        // One dead member also keeps others from rebuilding, so name it first.
        let dead = core.layout().members().find(|node| !self.is_connected(*node));
        Some(match dead.or_else(|| core.status().absent.first().copied()) {
            Some(node) => format!("a change of members waits for {node}: {START_OR_EXPEL}"),
            None => "a change of members waits until all have copied the keys".to_owned(),
        })
    }
}

impl Default for View {
    fn default() -> Self {
        Self { readiness: Err(Refused::Refilling), members: BTreeSet::new() }
    }
}

pub(super) const START_OR_EXPEL: &str =
    "start it, repair what its status shows, or call `expel_member` if it is lost for good";
