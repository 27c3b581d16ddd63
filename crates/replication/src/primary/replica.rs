//! The core of primary-backup replication: its commands, message dispatch and role changes.
//!
//! Inputs mostly just update state. When the driver polls for outputs, `advance` produces the
//! resulting records and messages, so inputs that arrive together are batched. A *run* is the
//! lifetime of a `Replica`, from one start of its process to the next.
//!
//! - `local` has the state that all roles share, and `reader` fetches entries.
//! - `leading` is the primary. It tracks backups in `progress` and `session`, and waiting callers
//!   in `appends`.
//! - `following` is the backup. It uses `survey` to decide on a failover.
//! - `mending` fetches good copies of corrupt entries.
//! - `bounds` limits a compaction by key.

mod appends;
#[cfg(feature = "wal")]
pub(super) mod bounds;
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
use super::message::{Body, LogStatus};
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
/// - A position identifies exactly one entry, because a replica leads only in a generation that it
///   has proposed since its last start.
/// - A replica with a new disk neither counts as a copy nor leads until it has caught up.
/// - An entry is committed only when it is durable on every replica that the authority may list as
///   in sync.
/// - A backup truncates only entries that the primary of its generation lacks.
/// - Only a take-over makes the log lose an entry known to be committed. Stored roles with a claim
///   that records no take-overs count as one.
/// - A backup never continues its log past a removed tombstone that it needs. It empties the log
///   instead, and copies that of the primary.
/// - Each accepted append has exactly one outcome, unless the replica is restarted.
///
/// # Examples
///
/// A log with one replica, in which a variable stands in for the authority and writes are durable
/// immediately:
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
    /// Whether any input has arrived since the last `advance`.
    has_changed: bool,
}

/// The current role with its state. [`Role`] explains the variants.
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
enum Ignored {
    /// Delayed, duplicated or overtaken by events. This is normal.
    Stale,
    /// No correct peer sends such a message.
    Invalid,
}

impl Replica {
    /// Starts a replica from its `records`, oldest first. It does nothing before the first
    /// [`assign`](Self::assign).
    ///
    /// Delivery resumes after the index `applied`. Store the generation of that entry with the
    /// applied state, and compare it with the log at each start, because a [`Delivery::Rewound`]
    /// can be lost in a crash.
    ///
    /// `seed` must differ at each start. The replica derives nonces from it, with which it
    /// recognizes replies to messages from before the restart.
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

    /// Tells the replica which `roles` the authority holds. Outdated and invalid roles are ignored.
    ///
    /// The first call must pass the result of a linearizable read that began after the previous run
    /// of this replica ended.
    pub fn assign(&mut self, now: Instant, roles: Roles) {
        self.note_input(now);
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
    /// [`AppendError`], for example at a backup, or with too few in-sync replicas.
    #[inline]
    pub fn append(
        &mut self,
        now: Instant,
        data: Bytes,
        copies: Copies,
    ) -> Result<Index, AppendError> {
        self.note_input(now);
        match &mut self.state {
            State::Leading(leading) => leading.append(&self.local, data, copies),
            _ => Err(AppendError::NotPrimary { primary: self.primary() }),
        }
    }

    /// Removes the entries before `first` from this replica, as far as they are committed and
    /// delivered. [`Status::first`] shows the result. Call it at every replica.
    ///
    /// It also removes the next entry to deliver, if that is corrupt and no replica has a copy. A
    /// [`Reset`](super::Delivery::Reset) then reports the gap. If that entry is not committed, a
    /// first call at the primary commits it, and a later one removes it.
    #[doc(alias = "retention")]
    pub fn compact(&mut self, now: Instant, first: Index) {
        self.note_input(now);
        if let State::Leading(leading) = &mut self.state {
            leading.prepare_compaction(&self.local, first);
        }
        // A forked replica may have the only copy of its entries.
        if !matches!(self.state, State::Forked(_)) {
            self.local.compact(first);
        }
    }

    /// Makes the backup `to` the primary, without a loss. Naming the primary has no effect.
    ///
    /// Appends are refused until `to` has the whole log and has taken over. If that takes longer
    /// than [`Config::primary_timeout`], this replica accepts appends again, and a late handover
    /// has only the guarantees of a failover. Keep this replica running until its successor leads.
    ///
    /// # Errors
    ///
    /// [`TransferError`] unless this replica is the primary, and `to` is in sync.
    #[doc(alias = "switchover")]
    pub fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), TransferError> {
        self.note_input(now);
        match &mut self.state {
            State::Leading(leading) => leading.transfer(&self.local, to),
            _ => Err(TransferError::NotPrimary { primary: self.primary() }),
        }
    }

    /// Proposes this replica as the primary and the whole in-sync set. **All entries that it lacks
    /// are lost, even acknowledged ones.** Use it when no in-sync replica will return with its
    /// data, and choose the one with the greatest [`Status::last`].
    ///
    /// The roles record the take-over, so replicas that return later also truncate their logs. A
    /// protected `LogStore` first saves the affected committed entries in a file.
    ///
    /// The call has an effect only on a backup, a forked replica or a foreign replica. If a foreign
    /// replica takes over, all other replicas with a log become foreign and need new directories.
    ///
    /// The proposal is retried until the roles change, a backup hears from a primary, or
    /// [`Config::append_timeout`] has passed. A replica that has not caught up needs a second call
    /// in two cases: the authority accepts the proposal after the retries have stopped, or the
    /// replica crashes before it leads.
    #[doc(alias = "unclean leader election")]
    pub fn take_over(&mut self, now: Instant) {
        self.note_input(now);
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
            held_backups: self.held_backups().len(),
        }
    }

    /// Returns the backups that [`Status::held_backups`] counts. The roles list them as in sync,
    /// although they confirm no new entries. Only the primary knows them.
    #[must_use]
    pub fn held_backups(&self) -> &[NodeId] {
        match &self.state {
            State::Leading(leading) => &leading.held_backups,
            _ => &[],
        }
    }

    /// Returns the counters of ignored inputs.
    #[must_use]
    pub const fn stats(&self) -> Stats {
        self.local.stats
    }

    /// Returns the id of the log in the roles, or the stored one before the first assignment.
    #[must_use]
    pub fn log_id(&self) -> u64 {
        self.roles().map_or(self.local.log.outline.log_id, |roles| roles.log_id)
    }

    /// Returns whether the authority has left a proposal of new roles unanswered for too long.
    #[must_use]
    pub fn has_overdue_proposal(&self) -> bool {
        self.local.overdue_proposal().is_some()
    }

    /// Restores the commit that a previous run stored. Its index counts only if the log still has
    /// that entry.
    #[cfg(feature = "wal")]
    pub(super) fn restore_commit(&mut self, commit: Commit) {
        let local = &mut self.local;
        local.confirmed_generation = local.confirmed_generation.max(commit.confirmed_generation);
        if local.log.outline.holds(commit.position) {
            local.restored_commit = commit.position.index;
        }
    }

    /// Returns the last durable entry that is known to be committed.
    #[cfg(feature = "wal")]
    pub(super) fn durable_commit(&self) -> Option<Commit> {
        let local = &self.local;
        let position = local.log.outline.position(local.known_commit().min(local.log.durable))?;
        Some(Commit { position, confirmed_generation: local.confirmed_generation })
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

    /// Advances the clock, and schedules `advance` for the next poll.
    #[inline]
    fn note_input(&mut self, now: Instant) {
        self.local.now = self.local.now.max(now);
        self.has_changed = true;
    }

    /// Adopts newer roles, and changes state accordingly. Any pending proposal has now been either
    /// accepted or overtaken.
    fn adopt(&mut self, roles: Roles) {
        let local = &mut self.local;
        let former = std::mem::replace(&mut local.roles, roles);
        // An accepted transfer does not make this replica lead yet, because the old primary may
        // have timed out and appended more. Forgetting the proposal makes the replica survey its
        // peers first, as a restarted primary does.
        let proposal = local.proposal.take().filter(|proposal| proposal.reason != Reason::Transfer);
        local.outputs.event(Event::Assigned(local.roles.clone()));

        let has_same_primary = local.roles.has_primary_of(&former);
        let is_listed = local.roles.replicas.contains(&local.config.id);
        match &mut self.state {
            // Still the primary. Only the in-sync set or the replicas have changed.
            State::Leading(leading) if has_same_primary => return leading.handle_roles(local),
            State::Leading(leading) => leading.depose(local),
            // The change does not affect this replica's role.
            State::Following(_) | State::Foreign if has_same_primary && is_listed => return,
            State::Forked(_) if has_same_primary && is_listed => {
                // The primary has probably just removed this replica from the in-sync set. That
                // must not cancel a pending take-over, so propose it again on the new version.
                if proposal.is_some() {
                    local.claim(Reason::TakeOver);
                }
                return;
            }
            State::Removed if !is_listed => return,
            // The role may change, and the old state needs no cleanup.
            _ => {}
        }

        // Lead only if the accepted proposal came from this run. A restarted primary is named in
        // the roles too, but it follows until it has claimed a new generation.
        self.state = match proposal {
            Some(proposal) if proposal.roles.has_primary_of(&local.roles) => {
                let failed_primary =
                    (proposal.reason == Reason::Failover).then_some(former.primary);
                State::Leading(Leading::new(local, failed_primary))
            }
            _ if !is_listed => State::Removed,
            _ if local.is_foreign() => State::Foreign,
            _ => State::Following(Following::new(local)),
        };

        let generation = local.roles.generation;
        self.local.outputs.event(Event::RoleChanged { role: self.role(), generation });
    }

    fn receive(&mut self, from: NodeId, message: Message) -> Result<(), Ignored> {
        let Message { version, generation, body } = message;
        let local_version = self.roles().ok_or(Ignored::Stale)?.version;
        if from == self.local.config.id {
            return Err(Ignored::Invalid);
        }

        // Roles spread between peers regardless of the generation. The higher version wins.
        if let Body::Roles(roles) = body {
            if roles.version > local_version {
                self.adopt(*roles);
            } else if roles.version < local_version {
                self.local.send_roles(from);
            }
            return Ok(());
        }
        if version != local_version {
            // The peer either adopts these roles, or replies with its newer ones.
            self.local.send_roles(from);
        }

        // Replication continues while the in-sync set changes, but a failover needs equal roles.
        let needs_version = matches!(body, Body::Ask { .. } | Body::Yield { .. });
        if generation != self.local.roles.generation || (needs_version && version != local_version)
        {
            return Err(Ignored::Stale);
        }

        match (&mut self.state, body) {
            // Primaries and backups both request and serve copies of corrupt entries.
            (State::Leading(_) | State::Following(_), Body::Need { position, offset }) => {
                if !self.local.roles.replicas.contains(&from) {
                    return Err(Ignored::Stale);
                }
                self.mending.handle_need(from, position, offset);
                Ok(())
            }
            (State::Leading(_) | State::Following(_), Body::Copy { index, part }) => {
                self.mending.handle_copy(&mut self.local, from, index, &part)
            }
            // A backup suspects that this primary is dead, and asks all replicas for the status of
            // their logs. This reply prevents the failover.
            (State::Leading(_), Body::Ask { number }) => {
                let last = LogStatus { hears_primary: true, ..self.local.log_status() };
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
            // Removed, foreign and forked replicas do not participate.
            _ => Err(Ignored::Stale),
        }
    }

    /// Stops participating in this generation, because its primary lacks committed entries.
    fn stop_at(&mut self, fork: Fork) {
        self.state = State::Forked(fork);
        self.local.proposal = None;
        // Expose all committed entries, so that readers can rescue those that the primary lacks.
        self.local.commit_index = fork.committed.index;

        let generation = fork.generation;
        self.local.outputs.event(Event::RoleChanged { role: Role::Forked, generation });
    }

    /// Produces the outputs for all inputs since the last call.
    fn advance(&mut self) {
        let local = &mut self.local;
        local.notice_due_at = None;

        // Only a primary keeps entries in the cache for other replicas.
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
        self.note_input(now);
        // The driver is not polling. Drop the message so that replies cannot pile up.
        if self.local.outputs.len() >= self.local.config.max_appends.saturating_add(REPLIES_MAX) {
            self.local.stats.dropped_over_limit += 1;
            return;
        }

        match self.receive(from, message) {
            Ok(()) => {}
            Err(Ignored::Stale) => self.local.stats.ignored += 1,
            Err(Ignored::Invalid) => self.local.stats.invalid += 1,
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        self.note_input(now);
        self.local.outputs.handle_persisted(write);
        self.local.log.handle_persisted(write);
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.note_input(now);
        self.local.reader.handle_fetched(&self.local.log, fetch, &answer);
        self.mending.handle_fetched(&self.local, fetch, &answer);
        if let State::Leading(leading) = &mut self.state {
            leading.handle_fetched(&self.local, fetch, &answer);
        }
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.note_input(now);
        self.local.is_disk_full = is_full;
    }

    fn handle_timeout(&mut self, now: Instant) {
        // A delayed commit notice is due. The next `advance` sends it.
        if self.local.notice_due_at.is_some_and(|at| at <= now) {
            self.local.notice_due_at = None;
            self.note_input(now);
        }
        if now < self.next_tick {
            return;
        }

        self.note_input(now);
        let local = &mut self.local;

        // A late tick means that this process was paused. Peers must not be blamed for silence
        // during that time, so their deadlines are extended by `pause`.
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

/// How many outputs may be queued in addition to the outcomes of appends. A working driver polls
/// long before this limit is reached.
const REPLIES_MAX: usize = 4096;
