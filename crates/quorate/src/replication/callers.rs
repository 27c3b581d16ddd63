//! The application side of a hosted replica, which runs on the driver's thread. It submits appends
//! to the core, answers their callers, and publishes the status and warnings.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::{Bytes, Instant};
use quorate_replication::Copies;
use quorate_replication::primary::{self, Delivery, Index, LogStore, Role, Roles, Status};
use quorate_transport::Application;

use super::change::Change;
use super::combined::Combined;
use super::status::View;
use super::{AppendError, Appended};
use crate::replication::watch;
use crate::running::{Caller, Environment};

pub(super) struct Callers {
    pub(super) config: primary::Config,
    store: LogStore,
    pub(super) environment: Environment,
    pub(super) view: watch::Sender<View>,
    /// The newest proposal. The task in `authority.rs` forwards it to a user-provided authority.
    pub(super) proposal: watch::Sender<Roles>,
    /// The appends that wait for a primary or for room, in the order of their calls.
    queued: VecDeque<Queued>,
    /// The callers whose entries are in the log and wait for their copies.
    appended: BTreeMap<Index, AppendCaller>,
    /// Whether the node was started by `Replica::recover`, and so may impose its log on new roles.
    pub(super) is_recovering: bool,
    /// The change of the members that this node is making.
    change: Option<Change>,
}

pub(super) struct Queued {
    pub(super) data: Bytes,
    pub(super) copies: Copies,
    pub(super) called_at: Instant,
    pub(super) caller: AppendCaller,
}

type AppendCaller = Caller<Result<Appended, AppendError>>;

impl Callers {
    pub(super) fn new(
        config: primary::Config,
        environment: Environment,
        store: LogStore,
        core: &Combined,
    ) -> Self {
        let roster = Arc::clone(core.roster());
        Self {
            config,
            store,
            environment,
            view: watch::Sender::new(View {
                log: core.replica.status(),
                roles: None,
                roster,
                rewinds: 0,
            }),
            proposal: watch::Sender::new(core.first_roles.clone()),
            queued: VecDeque::new(),
            appended: BTreeMap::new(),
            is_recovering: false,
            change: None,
        }
    }

    pub(super) fn append(&mut self, core: &mut Combined, append: Queued) {
        let now = append.called_at;
        self.queued.push_back(append);
        self.submit_queued(core, now);
    }

    pub(super) fn set_change(&mut self, core: &Combined, change: Option<Change>) {
        if self.change != change {
            self.change = change;
            self.update_peers(core);
        }
    }

    pub(super) fn update_peers(&self, core: &Combined) {
        let pending = self.change.as_ref().filter(|change| !core.has_applied(change));
        core.membership().connect(&self.environment, pending);
    }

    /// Runs once per heartbeat interval. Retries or expires queued appends, and updates the
    /// warnings.
    pub(super) fn tick(&mut self, core: &mut Combined, now: Instant) {
        self.store.protect(&mut core.replica);
        self.submit_queued(core, now);
        self.environment.set_leader(self.view.borrow().primary());
        self.environment.set_newcomer(core.is_newcomer());

        let membership = core.membership_problem();
        self.environment.set_warning("members", membership.map(String::from));
        let warning = match core.unreadable {
            Some(error) => Some(format!("the roles cannot be read, upgrade this node: {error}")),
            // The advice about the authority would mislead a node that waits to join.
            None if membership.is_some() => None,
            None => self.view.borrow().problem(self.config.min_in_sync).map(String::from),
        };
        self.environment.set_warning(TOPIC, warning);

        let foreign = core.foreign_peers.first().map(|peer| {
            format!("{peer} has another log than this node: one of them has a wrong directory")
        });
        self.environment.set_warning("foreign peers", foreign);
        let overdue = core.replica.has_overdue_proposal().then(|| OVERDUE_PROPOSAL.to_owned());
        self.environment.set_warning("proposal", overdue);

        // After a recovery the register is empty, so this log looks foreign and must take over.
        // Roles beyond generation 0 belong to a working log, which must not be replaced.
        let status = core.replica.status();
        if self.is_recovering && status.role == Role::Foreign && status.generation.0 == 0 {
            core.replica.take_over(now);
        }

        // A witness (a node that only votes) gets no messages from the primary, so it must poll.
        if status.role == Role::Removed {
            core.reread_register();
        }
    }

    /// Submits queued appends in order, stopping at the first one that has to keep waiting.
    fn submit_queued(&mut self, core: &mut Combined, now: Instant) {
        while let Some(append) = self.queued.pop_front() {
            let error = match core.replica.append(now, append.data.clone(), append.copies) {
                Ok(index) => {
                    self.appended.insert(index, append.caller);
                    continue;
                }

                // A witness never hears from the primary, but can name it from the roles.
                Err(primary::AppendError::NotPrimary { primary: None })
                    if core.replica.status().role == Role::Removed =>
                {
                    primary::AppendError::NotPrimary { primary: self.view.borrow().primary() }
                }
                Err(error) => error,
            };

            let is_temporary = match (error, core.replica.status().role) {
                (_, Role::Removed | Role::Foreign | Role::Forked) => false,
                // Wait for a failover or a transfer to finish. During a transfer, the successor
                // would only redirect the caller back here.
                (primary::AppendError::NotPrimary { primary }, role) => {
                    primary.is_none() || role == Role::Primary
                }
                (error, _) => error == primary::AppendError::Full,
            };
            if is_temporary && now < append.called_at + self.config.append_timeout {
                self.queued.push_front(append);
                return;
            }
            append.caller.answer(Ok(Err(error.into())));
        }
    }
}

impl Application<Combined> for Callers {
    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Appended { index, outcome } => {
                if let Some(caller) = self.appended.remove(&index) {
                    let outcome = outcome.map(|copies| Appended { index, copies });
                    caller.answer(Ok(outcome.map_err(AppendError::from)));
                }
            }
            Delivery::Propose(roles) => {
                self.proposal.send_replace(roles);
            }
            // Readers follow the status, and read from the store at their own pace.
            Delivery::Committed(_) | Delivery::Reset { .. } => {}
            Delivery::Rewound { .. } => self.view.send_modify(|view| view.rewinds += 1),
        }
    }

    fn event_to(&mut self, core: &mut Combined, now: Instant, log: Status) {
        self.store.protect(&mut core.replica);
        let has_new_roster = !Arc::ptr_eq(&self.view.borrow().roster, core.roster());
        if has_new_roster {
            self.update_peers(core);
        }

        self.view.send_modify(|view| {
            view.log = log;
            if has_new_roster {
                view.roster = Arc::clone(core.roster());
            }
            if view.roles.as_ref() != core.replica.roles() {
                view.roles = core.replica.roles().cloned();
            }
            if view.problem(self.config.min_in_sync).is_none() && core.unreadable.is_none() {
                self.environment.set_warning(TOPIC, None);
            }
        });
        self.submit_queued(core, now);
    }
}

const TOPIC: &str = "roles";

const OVERDUE_PROPOSAL: &str = "a change of the roles waits for the authority: a register needs a \
                                majority of the nodes, with room on their disks; a node with an \
                                empty directory, or a founder that has missed all changes of the \
                                members, votes only after it has heard from all of them";
