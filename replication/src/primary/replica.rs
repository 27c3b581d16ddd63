//! The protocol core: its commands, and the changes between its roles.
//!
//! `local.rs` has the state that outlasts a role. `leading.rs` is the primary, with `progress.rs`
//! and `session.rs` for each backup, and `appends.rs` for the callers. `following.rs` is the
//! backup, and `survey.rs` decides about a failover. `mending.rs` finds copies of corrupt entries.

mod appends;
mod following;
mod leading;
mod local;
mod mending;
mod progress;
mod reader;
mod session;
mod survey;

use quorate_core::{Bytes, FetchId, Instant, NodeId, OutputOf, Protocol, WriteId};

use self::following::Following;
use self::leading::Leading;
use self::local::{Local, Reason};
use self::mending::Mending;
#[cfg(feature = "wal")]
use super::commit::Commit;
use super::message::{Body, Last};
use super::outline::Outline;
use super::{
    Answer, AppendError, Config, Delivery, Event, Fork, Index, Message, Query, Record,
    RestoreError, Role, Roles, Stats, Status, TransferError,
};
use crate::Copies;

/// One replica of a log, as its primary or as a backup. The [module](super) describes the protocol
/// and the duties of the application.
///
/// Source: Lin et al., "`PacificA`" (2008), section 2.
///
/// # Invariants
///
/// - A position names one entry: a replica leads only in a generation that this run has proposed.
/// - An entry is committed only when it is durable on every replica that the authority may list as
///   in sync.
/// - A backup cuts only entries that the primary of its generation lacks.
/// - A replica discards an entry that it knows to be committed only after a take-over.
/// - Each accepted append has exactly one outcome, unless the replica is restarted.
///
/// # Examples
///
/// A log with one replica. A variable is the authority, and the disk takes no time.
///
/// ```
/// use quorate_replication::primary::{Config, Delivery, Index, Replica, Roles};
/// use quorate_replication::quorate_core::Output;
/// use quorate_replication::{Copies, Instant, NodeId, Protocol as _};
///
/// let now = Instant::default();
/// let mut authority = Roles::new(NodeId(1), []);
/// let mut replica = Replica::new(Config::new(NodeId(1)), [], Index(0), 42, now)?;
/// replica.assign(now, authority.clone());
///
/// let mut committed = Vec::new();
/// while let Some(output) = replica.poll_output() {
///     match output {
///         Output::Persist { write, .. } => replica.handle_persisted(now, write),
///         Output::Deliver(Delivery::Propose(roles)) => {
///             authority.compare_and_set(roles);
///             replica.assign(now, authority.clone());
///             replica.append(now, "order 17".into(), Copies::One)?;
///         }
///         Output::Deliver(Delivery::Committed(entries)) => committed.extend_from_slice(&entries),
///         _ => {}
///     }
/// }
/// assert_eq!(committed[0].data, "order 17");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    local: Local,
    state: State,
    pub(super) mending: Mending,
    next_tick: Instant,
    /// Whether an input awaits `advance`. Inputs between two polls share records and messages.
    has_changed: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum State {
    Unassigned,
    Leading(Leading),
    Following(Following),
    Removed,
    Foreign,
    Forked(Fork),
}

/// Why a message had no effect.
enum Unused {
    Late,
    Invalid,
}

impl Replica {
    /// Starts a replica from its `records`, oldest first. It does nothing before the first
    /// [`assign`](Self::assign).
    ///
    /// Committed entries are delivered after `applied`. Store the generation of that entry with
    /// the applied state, and compare it with the log: a crash can swallow a
    /// [`Delivery::Rewound`]. `seed` must differ at each start, because the replica recognizes
    /// answers to a former run by random numbers.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the settings, the records or `applied` cannot be used.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        applied: Index,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        config.check()?;
        let mut outline = Outline::default();
        for record in records {
            outline.apply(&record)?;
        }

        let last = outline.last().index;
        if applied > last {
            return Err(RestoreError::AppliedAhead { applied, last });
        }
        Ok(Self {
            local: Local::new(config, outline, applied, seed, now),
            state: State::Unassigned,
            mending: Mending::default(),
            next_tick: now + config.heartbeat_interval,
            has_changed: true,
        })
    }

    /// Takes the `roles` that the authority holds. Older and invalid roles are ignored.
    ///
    /// The first call needs the result of a linearizable read that began after the former run of
    /// this replica had ended.
    pub fn assign(&mut self, now: Instant, roles: Roles) {
        self.observe(now);
        if !roles.is_valid() {
            self.local.stats.invalid += 1;
        } else if self.roles().is_none_or(|known| known.version < roles.version) {
            self.adopt(roles);
            self.local.broadcast_roles();
        }
    }

    /// Appends `data`, and returns its index. [`Delivery::Appended`] follows once the entry has
    /// these `copies`. Appends between two polls share one record and one push.
    ///
    /// # Errors
    ///
    /// [`AppendError`], for example at a backup, or with too few replicas in sync.
    #[inline]
    pub fn append(
        &mut self,
        now: Instant,
        data: Bytes,
        copies: Copies,
    ) -> Result<Index, AppendError> {
        self.observe(now);
        match &mut self.state {
            State::Leading(leading) => leading.append(&self.local, data, copies),
            _ => Err(AppendError::NotPrimary { primary: self.primary() }),
        }
    }

    /// Removes the entries before `first` from this replica, as far as they are committed and
    /// delivered. [`Status::first`] shows the result. Call it at every replica.
    ///
    /// It also removes the next entry to deliver, if that is corrupt and no replica has a copy. A
    /// [`Reset`](super::Delivery::Reset) then reports the gap.
    #[doc(alias = "retention")]
    pub fn compact(&mut self, now: Instant, first: Index) {
        self.observe(now);
        // A forked replica may have the only copy of its entries.
        if !matches!(self.state, State::Forked(_)) {
            self.local.compact(first);
        }
    }

    /// Makes the backup `to` the primary, without a loss. Naming the primary has no effect.
    ///
    /// Appends are refused until `to` has the whole log and has taken over. If that takes longer
    /// than [`Config::primary_timeout`], this replica takes appends again. A later change is then
    /// an ordinary failover. Keep this replica running until its successor leads.
    ///
    /// # Errors
    ///
    /// [`TransferError`] unless this replica is the primary, and `to` is in sync.
    #[doc(alias = "switchover")]
    pub fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), TransferError> {
        self.observe(now);
        match &mut self.state {
            State::Leading(leading) => leading.transfer(&self.local, to),
            _ => Err(TransferError::NotPrimary { primary: self.primary() }),
        }
    }

    /// Proposes this replica as the primary and the whole in-sync set. **All entries that it lacks
    /// are lost, even acknowledged ones.** Use it when no replica in sync will return with its
    /// data, and choose the one with the greatest [`Status::last`].
    ///
    /// The roles record the take-over, so replicas that return later also cut their logs. A
    /// protected `LogStore` first saves the committed entries among those in a file.
    ///
    /// Only a backup, a forked or a foreign replica proposes. After a foreign one, all other
    /// replicas with a log are foreign until they get new directories. The proposal is repeated
    /// until the roles change, a backup hears a primary, or [`Config::append_timeout`] has passed.
    /// An incomplete replica needs another call if the authority accepts later, or if the replica
    /// crashes before it leads.
    #[doc(alias = "unclean leader election")]
    pub fn take_over(&mut self, now: Instant) {
        self.observe(now);
        if matches!(self.state, State::Following(_) | State::Foreign | State::Forked(_)) {
            self.local.claim(Reason::TakeOver);
        }
    }

    /// Returns the newest roles that this replica knows, or `None` before the first assignment.
    #[must_use]
    pub const fn roles(&self) -> Option<&Roles> {
        if matches!(self.state, State::Unassigned) { None } else { Some(&self.local.roles) }
    }

    /// Returns the role of this replica, and the ends of its log.
    #[must_use]
    pub fn status(&self) -> Status {
        let local = &self.local;
        Status {
            role: self.role(),
            primary: self.primary(),
            generation: local.roles.generation,
            first: local.log.outline.first(),
            last: match &self.state {
                State::Leading(leading) => leading.last(local),
                _ => local.last(),
            },
            durable: local.log.durable,
            commit_index: local.commit_index,
            is_complete: local.is_durably_complete(),
            fork: match self.state {
                State::Forked(fork) => Some(fork),
                _ => None,
            },
            held_backups: match &self.state {
                State::Leading(leading) => leading.held_backups,
                _ => 0,
            },
        }
    }

    /// Returns the numbers of unused inputs.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.local.stats
    }

    /// Returns the id of the log in the roles, or the stored one before the first assignment.
    #[cfg(feature = "hosted")]
    pub(crate) fn log_id(&self) -> u64 {
        self.roles().map_or(self.local.log.outline.log_id, |roles| roles.log_id)
    }

    #[cfg(feature = "hosted")]
    pub(crate) fn has_overdue_proposal(&self) -> bool {
        self.local.overdue_proposal().is_some()
    }

    /// Takes the commit that a former run has stored, if the log has that entry.
    #[cfg(feature = "wal")]
    pub(super) fn restore_commit(&mut self, commit: Commit) {
        let local = &mut self.local;
        local.confirmed_in = local.confirmed_in.max(commit.confirmed_in);
        if local.log.outline.holds(commit.position) {
            local.restored_commit = commit.position.index;
        }
    }

    /// Returns the last durable entry that is known to be committed.
    #[cfg(feature = "wal")]
    pub(super) fn durable_commit(&self) -> Option<Commit> {
        let local = &self.local;
        let position = local.log.outline.position(local.known_commit().min(local.log.durable))?;
        Some(Commit { position, confirmed_in: local.confirmed_in })
    }

    const fn role(&self) -> Role {
        match self.state {
            State::Unassigned => Role::Unassigned,
            State::Leading(_) => Role::Primary,
            State::Following(_) => Role::Backup,
            State::Removed => Role::Removed,
            State::Foreign => Role::Foreign,
            State::Forked(_) => Role::Forked,
        }
    }

    fn primary(&self) -> Option<NodeId> {
        let is_working = match &self.state {
            State::Leading(_) => true,
            State::Following(following) => following.hears_primary(&self.local),
            _ => false,
        };
        is_working.then_some(self.local.roles.primary)
    }

    #[inline]
    fn observe(&mut self, now: Instant) {
        self.local.now = self.local.now.max(now);
        self.has_changed = true;
    }

    /// Replaces the roles by newer ones, which settle the open proposal.
    fn adopt(&mut self, roles: Roles) {
        let local = &mut self.local;
        let former = std::mem::replace(&mut local.roles, roles);
        // The predecessor may have given up a slow transfer, and appended more. So its successor
        // first asks the others, as a restarted primary does.
        let proposal = local.proposal.take().filter(|it| it.reason != Reason::Transfer);
        local.outputs.event(Event::Assigned(local.roles.clone()));

        let has_same_primary = local.roles.has_primary_of(&former);
        let is_listed = local.roles.replicas.contains(&local.config.id);
        match &mut self.state {
            State::Leading(leading) if has_same_primary => return leading.handle_roles(local),
            State::Leading(leading) => leading.depose(local),
            State::Following(_) | State::Foreign if has_same_primary && is_listed => return,
            State::Forked(_) if has_same_primary && is_listed => {
                // The primary drops this replica from the in-sync set, which ends no take-over.
                if proposal.is_some() {
                    local.claim(Reason::TakeOver);
                }
                return;
            }
            State::Removed if !is_listed => return,
            _ => {}
        }

        // Only the run that has proposed a generation leads in it.
        self.state = match proposal {
            Some(proposal) if proposal.roles.has_primary_of(&local.roles) => {
                let silent = (proposal.reason == Reason::Failover).then_some(former.primary);
                State::Leading(Leading::new(local, silent))
            }
            _ if !is_listed => State::Removed,
            _ if local.is_foreign() => State::Foreign,
            _ => State::Following(Following::new(local)),
        };

        let generation = local.roles.generation;
        self.local.outputs.event(Event::RoleChanged { role: self.role(), generation });
    }

    fn receive(&mut self, from: NodeId, message: Message) -> Result<(), Unused> {
        let Message { version, generation, body } = message;
        let own_version = self.roles().ok_or(Unused::Late)?.version;
        if from == self.local.config.id {
            return Err(Unused::Invalid);
        }

        if let Body::Roles(roles) = body {
            if roles.version > own_version {
                self.adopt(*roles);
            } else if roles.version < own_version {
                self.local.send_roles(from);
            }
            return Ok(());
        }
        if version != own_version {
            // A peer with newer roles answers with them.
            self.local.send_roles(from);
        }

        // Replication continues while the in-sync set changes, but a failover needs equal roles.
        let needs_version = matches!(body, Body::Ask { .. } | Body::Yield { .. });
        if generation != self.local.roles.generation || (needs_version && version != own_version) {
            return Err(Unused::Late);
        }

        match (&mut self.state, body) {
            (State::Leading(_) | State::Following(_), Body::Need { position, offset }) => {
                if !self.local.roles.replicas.contains(&from) {
                    return Err(Unused::Late);
                }
                self.mending.handle_need(from, position, offset);
                Ok(())
            }
            (State::Leading(_) | State::Following(_), Body::Copy { index, part }) => {
                self.mending.handle_copy(&mut self.local, from, index, &part)
            }
            (State::Leading(_), Body::Ask { number }) => {
                let last = Last { hears_primary: true, ..self.local.last_answer() };
                self.local.send(from, Body::Last { number, last });
                Ok(())
            }
            (State::Leading(leading), body) => leading.receive(&mut self.local, from, body),
            (State::Following(following), body) => {
                following.receive(&mut self.local, from, body)?;
                if let Some(fork) = following.fork {
                    self.stop_at(fork);
                }
                Ok(())
            }
            _ => Err(Unused::Late),
        }
    }

    /// Takes no further part in this generation.
    fn stop_at(&mut self, fork: Fork) {
        self.state = State::Forked(fork);
        self.local.proposal = None;
        // Readers can rescue the entries that the primary lacks.
        self.local.commit_index = fork.committed.index;

        let generation = fork.generation;
        self.local.outputs.event(Event::RoleChanged { role: Role::Forked, generation });
    }

    /// Draws the consequences of all inputs since the last call.
    fn advance(&mut self) {
        let local = &mut self.local;
        local.notice_due_at = None;
        let mut replicated = Index(u64::MAX);
        match &mut self.state {
            State::Leading(leading) => {
                leading.advance(local);
                replicated = leading.replicated(local);
            }
            State::Following(following) => following.advance(local),
            _ => local.deliver_committed(),
        }

        self.mending.advance(local);
        local.deliver_proposal();
        local.log.evict(replicated.min(local.delivered), local.config.max_cache_bytes);
    }
}

impl Protocol for Replica {
    type Message = Message;
    type Record = Record;
    type Query = Query;
    type Answer = Answer;
    type Delivery = Delivery;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        if self.local.outputs.len() >= self.local.config.max_appends.saturating_add(REPLIES_MAX) {
            self.local.stats.dropped_over_limit += 1;
            return;
        }
        match self.receive(from, message) {
            Ok(()) => {}
            Err(Unused::Late) => self.local.stats.ignored += 1,
            Err(Unused::Invalid) => self.local.stats.invalid += 1,
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.observe(now);
        self.local.outputs.handle_persisted(write);
        self.local.log.handle_persisted(write);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.observe(now);
        self.local.reader.handle_fetched(&self.local.log, fetch, &answer);
        self.mending.handle_fetched(&self.local, fetch, &answer);
        if let State::Leading(leading) = &mut self.state {
            leading.handle_fetched(&self.local, fetch, &answer);
        }
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.observe(now);
        self.local.is_disk_full = is_full;
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.local.notice_due_at.is_some_and(|at| at <= now) {
            self.local.notice_due_at = None;
            self.observe(now);
        }
        if now < self.next_tick {
            return;
        }
        self.observe(now);
        let local = &mut self.local;
        // While this process was paused, the silence of its peers proved nothing.
        let pause = local.now.saturating_duration_since(self.next_tick);
        self.next_tick = local.now + local.config.heartbeat_interval;

        local.reader.allow_retry();
        match &mut self.state {
            State::Leading(leading) => leading.tick(local, pause),
            State::Following(following) => following.tick(local, pause),
            _ => return,
        }
        self.mending.tick(local);
    }

    #[inline]
    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        if self.has_changed && !self.local.outputs.is_ready() {
            self.has_changed = false;
            self.advance();
        }
        self.local.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.local.notice_due_at.map_or(self.next_tick, |at| at.min(self.next_tick)))
    }
}

/// Room in the outputs besides the outcomes of appends. A driver polls long before it is used up.
const REPLIES_MAX: usize = 4096;
