//! The application of the replicator: it answers writers, and keeps the peers current.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::thread;
use std::time::Duration;

use futures::channel::mpsc;
use futures::{FutureExt as _, StreamExt as _};
use quorate_core::{Instant, NodeId, RequestError, Wall, WriteId};
use quorate_crdt::named::{Named, Questions, Staged};
use quorate_crdt::{Config, Event, Record, Replicator, Timestamp};
use quorate_transport::Application;
use quorate_transport::directory::BoxError;

use super::members::{self, Members};
use super::part;
use super::waiters::Waiter;
use crate::running::{Boot, Caller, Environment, Running};

pub(super) type Core = Replicator<Named>;
pub(super) type Node = Running<Core, Service>;

pub(super) struct Service {
    pub(super) config: crate::running::CoreConfig,
    environment: Environment,
    /// The members with their addresses, including this node unless it was removed.
    pub(super) members: BTreeMap<NodeId, String>,
    /// The members that this start has yet to list. See `list_configured`.
    configured: Option<BTreeMap<NodeId, String>>,
    /// Whether this is a new host that no member has added. `members` has all hosts meanwhile.
    pub(super) is_outsider: bool,
    /// Whether the node has started without values or as an outsider, and has not caught up with
    /// any peer since.
    pub(super) is_rebuilding: bool,
    /// Whether its host is being removed, so that no peer would take further writes.
    pub(super) is_leaving: bool,
    /// Oldest first.
    writers: VecDeque<Writer>,
    pub(super) waiters: Vec<Waiter>,
    pub(super) copy_timeout: Duration,
    /// Whether the versions of the peers are still unknown after the start.
    is_dialing: bool,
    in_trial: Option<InTrial>,
    /// The writes that wait for the dials or that compatibility check. Each has one of
    /// `max_requests` turns.
    deferred: VecDeque<Deferred>,
    questions: mpsc::UnboundedSender<Questions>,
    is_disk_full: bool,
    diverged_peers: BTreeSet<NodeId>,
}

/// A caller that waits until `write` is durable.
struct Writer {
    write: WriteId,
    answer: Answer,
}

/// A caller that waits until the peers have read its write.
struct InTrial {
    staged: Staged,
    answer: Answer,
}

type Answer = Box<dyn FnOnce(Result<(), RequestError>) + Send>;
type Deferred = Box<dyn FnOnce(&mut Core, &mut Service, Instant) + Send>;

/// Runs `change`, and waits until it is durable. Its panic reaches the caller.
pub(super) async fn write<R: Send + 'static>(
    node: &Node,
    change: impl FnOnce(&mut Core, Instant, Timestamp) -> Result<R, RequestError> + Send + 'static,
) -> Result<R, RequestError> {
    let written = node.request(|core, service, now, caller| {
        if service.is_dialing || service.in_trial.is_some() {
            service.deferred.push_back(Box::new(|core, service, now| {
                service.begin_write(core, now, change, caller);
            }));
        } else {
            service.begin_write(core, now, change, caller);
        }
    });
    Ok(written.await?.unwrap_or_else(|panic| resume_unwind(panic)))
}

pub(super) async fn read<R: Send + 'static>(
    node: &Node,
    read: impl FnOnce(&mut Core, &Service) -> R + Send + 'static,
) -> Result<R, RequestError> {
    node.with(|core, service, _| read(core, service)).await
}

/// Returns whether the node has no value but the list of members.
pub(super) fn is_empty(core: &Core) -> bool {
    core.value().names("").iter().all(|name| name == members::NAME)
}

/// Runs the compatibility checks of the writes of this node.
pub(super) async fn keep_asking(node: Node, mut queue: mpsc::UnboundedReceiver<Questions>) {
    node.environment().trials().wait_for_first_dials().await;
    post_surely(&node, |core, service, now| {
        service.is_dialing = false;
        service.resume_writes(core, now);
    })
    .await;

    while let Some(questions) = queue.next().await {
        let asked = AssertUnwindSafe(ask(&node, &questions)).catch_unwind();
        let panicked = |_| Err(RequestError::refused("the code of its elements has panicked"));
        let outcome = asked.await.unwrap_or_else(panicked);
        post_surely(&node, move |core, service, now| service.end_trial(core, now, outcome)).await;
    }
}

async fn ask(node: &Node, questions: &Questions) -> Result<(), RequestError> {
    let differs = |question: &[u8], echo: &[u8]| questions.differs(question, echo);
    for part in questions.parts() {
        node.environment().trials().check(part, None, differs).await?;
    }
    Ok(())
}

/// Posts a command for which all later writes wait, even if the queue is full at first.
async fn post_surely(
    node: &Node,
    command: impl FnOnce(&mut Core, &mut Service, Instant) + Clone + Send + 'static,
) {
    while node.post(command.clone()) == Err(RequestError::Full) {
        node.runtime().sleep(Duration::from_millis(1)).await;
    }
}

impl Service {
    /// Restores the values and the members.
    pub(super) fn start(
        settings: Config,
        boot: Boot<Record<Named>>,
        questions: mpsc::UnboundedSender<Questions>,
    ) -> Result<(Core, Self), BoxError> {
        boot.remember_rejections()?;
        let Boot { mut config, records, seed, now, environment, .. } = boot;
        if let Some(own) = config.peers.get_mut(&config.node)
            && let Some(host) = own.trim().strip_suffix(":0")
        {
            *own = format!("{host}:{}", environment.status().address.port());
        }
        let copy_timeout = settings.copy_timeout;
        let mut core = Core::new(settings, records, seed, now);
        let is_empty = is_empty(&core);
        let configured = Some(part::configured_members(&config, is_empty));
        let mut service = Self {
            config,
            environment,
            members: BTreeMap::new(),
            configured,
            is_outsider: false,
            is_rebuilding: is_empty,
            is_leaving: false,
            writers: VecDeque::new(),
            waiters: Vec::new(),
            copy_timeout,
            is_dialing: true,
            in_trial: None,
            deferred: VecDeque::new(),
            questions,
            is_disk_full: false,
            diverged_peers: BTreeSet::new(),
        };
        service.list_configured(&mut core, now)?;
        service.update_members(&mut core, now);
        service.check_times(&mut core);
        Ok((core, service))
    }

    /// Lists the members that the settings name. A listing is replicated and cannot be taken back,
    /// so a new part waits for its cluster, and then lists only hosts of it.
    fn list_configured(&mut self, core: &mut Core, now: Instant) -> Result<(), RequestError> {
        let part = &self.config.part;
        let may_list = (part.has_data() || part.is_established()) && self.in_trial.is_none();
        let Some(mut configured) = self.configured.take_if(|_| may_list) else { return Ok(()) };
        if !part.has_data() {
            let hosts = part.hosts();
            configured.retain(|node, _| hosts.contains_key(node));
        }

        core.write_named(now, Timestamp::MIN, members::NAME, |members| {
            members::list_configured(members, &configured);
        })
    }

    /// Follows a change of the hosts, such as the founding of their cluster.
    pub(super) fn handle_new_hosts(&mut self, core: &mut Core, now: Instant) {
        // The list can only be unreadable, and `update_members` reports that.
        _ = self.list_configured(core, now);
        self.update_members(core, now);
    }

    /// Repeats `handle_new_hosts` if that was dropped from a full queue.
    pub(super) fn check_listing(&mut self, core: &mut Core, now: Instant) {
        if self.configured.is_some() {
            self.handle_new_hosts(core, now);
        }
    }

    pub(super) fn check_rebuild(&mut self, core: &Core) {
        if !self.is_rebuilding || self.is_outsider {
            return;
        }
        let peers = self.members.keys().filter(|node| **node != self.config.node).count();
        self.is_rebuilding = peers > 0 && core.peers_ahead().len() >= peers;
    }

    fn begin_write<R: Send + 'static>(
        &mut self,
        core: &mut Core,
        now: Instant,
        change: impl FnOnce(&mut Core, Instant, Timestamp) -> Result<R, RequestError>,
        caller: Caller<thread::Result<R>>,
    ) {
        if let Err(error) = self.check_writable() {
            return caller.answer(Err(error));
        }

        let time = self.wall_time();
        core.stage_writes(self.environment.trials().are_needed());
        let changed = catch_unwind(AssertUnwindSafe(|| change(core, now, time)));
        let staged = core.take_staged();
        let answer: Answer = match changed {
            Ok(Ok(result)) => Box::new(|durable| caller.answer(durable.map(|()| Ok(result)))),
            Ok(Err(error)) => return caller.answer(Err(error)),
            Err(panic) => return caller.answer(Ok(Err(panic))),
        };

        match staged {
            Some(staged) => {
                // The receiver ends only with the node.
                _ = self.questions.unbounded_send(staged.questions().clone());
                self.in_trial = Some(InTrial { staged, answer });
            }
            // A write without a change waits too: its result may depend on an earlier one.
            None => self.await_durable(core, answer),
        }
    }

    fn end_trial(&mut self, core: &mut Core, now: Instant, outcome: Result<(), RequestError>) {
        let Some(InTrial { staged, answer }) = self.in_trial.take() else { return };
        let allowed = outcome.and_then(|()| self.check_writable());
        match allowed.and_then(|()| core.apply_staged(now, staged)) {
            Ok(()) => self.await_durable(core, answer),
            Err(error) => answer(Err(error)),
        }
        self.resume_writes(core, now);
    }

    fn resume_writes(&mut self, core: &mut Core, now: Instant) {
        while self.in_trial.is_none()
            && let Some(write) = self.deferred.pop_front()
        {
            write(core, self, now);
        }
    }

    fn await_durable(&mut self, core: &Core, answer: Answer) {
        self.writers.push_back(Writer { write: core.last_write(), answer });
        self.answer_durable(core);
    }

    fn wall_time(&self) -> Timestamp {
        let nanos = self.environment.runtime().time_since_1970().as_nanos();
        Timestamp::floor(Wall(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    pub(super) fn is_removed(&self) -> bool {
        !self.members.contains_key(&self.config.node) || self.environment.rejected_by().is_some()
    }

    pub(super) fn check_writable(&self) -> Result<(), RequestError> {
        self.check_member()?;
        if self.is_leaving {
            return Err(RequestError::refused(LEAVING));
        }
        Ok(())
    }

    /// Fails unless this node can store changes, and its peers take them.
    pub(super) fn check_member(&self) -> Result<(), RequestError> {
        if self.is_disk_full {
            // The driver reports each log that refuses writes as a full disk.
            self.environment.check_log()?;
            return Err(RequestError::DiskFull);
        }

        // No member would take the write.
        if let Some(reason) = self.environment.foreign_directory() {
            return Err(RequestError::refused(reason));
        }
        self.environment.check_original()?;
        if self.is_removed() {
            self.environment.save_rejection();
            return Err(RequestError::refused(REMOVED));
        }
        Ok(())
    }

    fn answer_durable(&mut self, core: &Core) {
        let count = self.writers.partition_point(|writer| core.is_durable(writer.write));
        for Writer { answer, .. } in self.writers.drain(..count) {
            answer(Ok(()));
        }
    }

    pub(super) fn check_times(&self, core: &mut Core) {
        self.environment.set_warning("clock", core.check_times(self.wall_time()));
    }

    fn report_divergence(&self) {
        let warning = self.diverged_peers.first().map(|peer| {
            format!("the values of {peer} differ after the same changes: see `Event::Diverged`")
        });
        self.environment.set_warning("divergence", warning);
    }

    pub(super) fn update_members(&mut self, core: &mut Core, now: Instant) {
        let read = |listed: &Members| {
            (members::addresses(listed, &self.config.peers), members::removed(listed))
        };
        let (mut members, removed) = match core.read_named(members::NAME, read) {
            Ok(found) => found,
            Err(error) => {
                let warning = format!("the members stay as they are, because {error}");
                return self.environment.set_warning("members", Some(warning));
            }
        };

        let part = &self.config.part;
        self.is_outsider = !members.contains_key(&part.node()) && !removed.contains(&part.node());
        if self.is_outsider {
            self.is_rebuilding = true;
            // Any host may be the member that brings the list.
            members.extend(part.hosts());
        }

        self.environment.set_peers(&members);
        core.set_listed_members(now, members.keys().copied(), &removed);
        self.environment.set_removed(removed);
        self.diverged_peers.retain(|peer| members.contains_key(peer));
        self.report_divergence();
        let is_removed = !members.contains_key(&self.config.node);
        self.environment.set_warning("members", is_removed.then(|| REMOVED.to_owned()));
        self.members = members;
    }
}

impl Application<Core> for Service {
    fn deliver(&mut self, _: u64) {
        unreachable!("the driver calls `deliver_to`");
    }

    fn deliver_to(&mut self, core: &mut Core, now: Instant, change: u64) {
        core.notify_subscribers(change);
        if core.value().has_new_members() {
            self.update_members(core, now);
        }
        self.check_rebuild(core);
        self.answer_durable(core);
    }

    fn idle(&mut self, core: &Core, now: Instant) -> Option<Instant> {
        self.wake_waiters(core, now)
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Diverged { peer } => self.diverged_peers.insert(peer),
            Event::Converged { peer } => self.diverged_peers.remove(&peer),
            Event::IdentityLost => {
                let warning = "another process runs as this node: stop it, and restart this one";
                return self.environment.set_warning("identity", Some(warning.to_owned()));
            }
            _ => return,
        };
        self.report_divergence();
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
        if is_full {
            let reason = self.environment.impairment().unwrap_or_else(|| DISK_FULL.to_owned());
            for Writer { answer, .. } in self.writers.drain(..) {
                answer(Err(RequestError::unknown(reason.clone())));
            }
        }
    }
}

const REMOVED: &str =
    "this node was removed: add it again with `add_member` or `quorate add`, or use a new id";

const LEAVING: &str =
    "this host is being removed, was removed, or is beyond `replicas`: use another one";

const DISK_FULL: &str = "the disk is full, so the change is lost if the node stops meanwhile";
