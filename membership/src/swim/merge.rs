//! Applies records of other members: the greater record wins.
//!
//! The exception is a death that this node has no reason to believe. Such a report may come from an
//! overloaded member, or from the other side of a partition, so it only starts a suspicion.

use std::cmp::Ordering;

use super::Swim;
use super::update::Update;
use crate::{Cause, Change, Event, Member, NodeId, State, name};

/// How a record has arrived.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Source {
    /// As news, or from a decision of the local node.
    Gossip,
    /// In the answer to `Sync`. The record may be hours old.
    Records,
}

impl Swim {
    /// Applies the record of another member, which `from` has sent.
    ///
    /// Inlined, because most updates are stale and end after one comparison.
    #[inline(always)]
    pub(super) fn merge(&mut self, update: &mut Update<'_>, from: NodeId, source: Source) {
        let Update { node, accuser, .. } = *update;
        let held = self.table.get(node);
        let was_up = held.is_some_and(|held| held.state.is_up());
        let is_same_process = held.is_some_and(|held| held.generation == update.generation);
        // A report of a death counts only if the member has had time to refute a suspicion.
        if update.state == State::Dead && was_up && is_same_process {
            let is_credible = source == Source::Gossip && self.suspicions.is_old(node, self.now);
            if !is_credible {
                update.state = State::Suspect;
            }
        }
        let members = self.table.peers.len() + 1;
        let is_full = members >= self.config.max_members;
        match held.map_or(Ordering::Greater, |held| update.compare(held)) {
            // The stored record is newer.
            Ordering::Less => self.stats.stale_records += 1,
            // The record is known, but may name another accuser.
            Ordering::Equal => self.handle_known(update),
            // A newcomer, for which the list has no room.
            Ordering::Greater if update.state.is_up() && !was_up && is_full => {
                self.stats.refused_members += 1;
            }
            // The record is newer, or its node is unknown.
            Ordering::Greater => {
                if let Some(collision) = held.and_then(|held| update.collision_with(held)) {
                    self.report_collision(update);
                    // The name that sorts first stays. A death concerns only its own name.
                    let name = name::find(update.metadata, node);
                    if name != Some(&collision.first) || !update.state.is_up() {
                        return;
                    }
                }
                self.replace(update.to_member(), source);
                if update.state == State::Suspect {
                    self.begin_suspicion(node, accuser);
                    self.outputs.event(Event::Suspected { node, by: accuser.unwrap_or(from) });
                }
            }
        }
    }

    /// Stores a greater record, and tells the application and the other members.
    pub(super) fn replace(&mut self, member: Member, source: Source) {
        let node = member.node;
        let old = self.table.put(member.clone());
        debug_assert!(
            old.as_ref().is_none_or(|old| Update::new(&member, None).compare(old).is_gt()),
            "the record of {node} was replaced by one that is not greater"
        );
        self.suspicions.end(node);
        self.seeds.mark_found(node, self.now);
        match (&old, source) {
            // A copy from a sweep is no news: the other members have had it for a while.
            (None, Source::Records) => {}
            // A member has joined.
            (None, Source::Gossip) if member.state == State::Alive => self.spread_newcomer(node),
            // Any other change: a suspicion, a refutation, a death, a departure or new metadata.
            _ => self.spread(node),
        }
        if member.state.is_up() {
            self.tombstones.remove(node);
        } else {
            // A copied tombstone begins in the second half of its life, in which sweeps leave it
            // out. Otherwise, newcomers would keep it alive forever.
            let is_copy = old.is_none() && source == Source::Records;
            let forget_after = self.config.forget_after;
            let lifetime = if is_copy { forget_after / 2 } else { forget_after };
            self.tombstones.set(node, self.now + lifetime);
            self.forget_tombstones();
        }
        self.report(old.filter(|old| old.state.is_up()), member);
    }

    /// Forgets the oldest tombstones while they have expired, or are too many.
    pub(super) fn forget_tombstones(&mut self) {
        while let Some((at, node)) = self.tombstones.first()
            && (at <= self.now || self.tombstones.len() > TOMBSTONES_MAX)
        {
            self.forget(node);
        }
    }

    /// Removes all traces of a member that is not up.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.table.forget(node);
        self.tombstones.remove(node);
        self.pending.remove(node);
        self.corrected_until.remove(&node);
    }

    /// Handles a record that equals the stored one.
    fn handle_known(&mut self, update: &Update<'_>) {
        let Update { node, state, incarnation, accuser, .. } = *update;
        if let Some(accuser) = accuser {
            // A further accuser shortens the suspicion, here and at the other members.
            let is_news = self.suspicions.confirm(node, accuser, self.now);
            if is_news {
                self.spread(node);
                return;
            }
        }
        self.stats.stale_records += 1;
        if state == State::Alive && incarnation == 0 {
            // Other members spread the same newcomer, so this node can stop sooner. Suspicions,
            // refutations and deaths keep their transmissions, because `Sync` would come too late.
            self.count_transmissions(node, 2);
        }
    }

    /// Delivers the changes from `old`, if that member was up, to `new`.
    fn report(&mut self, old: Option<Member>, new: Member) {
        match old {
            // The member has joined or returned.
            None if new.state.is_up() => self.outputs.deliver(Change::Up(new)),
            // A tombstone of a member that was not in the list.
            None => {}
            // The member has died or left.
            Some(_) if !new.state.is_up() => {
                let cause = if new.state == State::Left { Cause::Left } else { Cause::Failed };
                self.outputs.deliver(Change::Down { member: new, cause });
            }
            // The member has restarted before its crash was noticed.
            Some(old) if old.generation < new.generation => {
                let member = Member { state: State::Dead, ..old };
                self.outputs.deliver(Change::Down { member, cause: Cause::Restarted });
                self.outputs.deliver(Change::Up(new));
            }
            // The same process is still up.
            Some(old) => {
                if old.state == State::Suspect && new.state == State::Alive {
                    self.outputs.event(Event::Refuted { node: new.node });
                }
                if old.address != new.address || old.sent_metadata() != new.sent_metadata() {
                    self.outputs.deliver(Change::Updated(new));
                }
            }
        }
    }
}

/// The number of members that are remembered although they are dead or have left.
pub(super) const TOMBSTONES_MAX: usize = 4096;
