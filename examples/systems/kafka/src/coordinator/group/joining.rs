//! Admits members to a group, and begins its next generation.

use std::collections::BTreeMap;
use std::mem::take;

use bytes::Bytes;
use quorate::quorate_core::Instant;
use tokio::sync::OwnedSemaphorePermit;

use super::{Group, Phase, Reply, rebalance_deadline};
use crate::catalog::Member;
use crate::errors::{Error, Result};

pub(crate) struct Join {
    pub(crate) id: String,
    /// Whether the broker has drawn `id` for this request.
    pub(crate) is_new: bool,
    /// Whether the client understands `MemberIdRequired`.
    pub(crate) can_repeat: bool,
    pub(crate) protocol_type: String,
    pub(crate) member: Member,
    pub(crate) room: OwnedSemaphorePermit,
}

pub(crate) struct Joined {
    pub(crate) generation: i32,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    /// Empty, except for the leader.
    pub(crate) members: BTreeMap<String, Member>,
}

/// A member that waits for the next generation.
pub(super) struct Joining {
    pub(super) reply: Reply<Joined>,
    since: Instant,
    _room: OwnedSemaphorePermit,
}

impl Group {
    pub(crate) fn join(&mut self, now: Instant, join: Join, reply: Reply<Joined>) {
        let holder = self.roster.holder_of(join.member.instance.as_deref());
        let predecessor = holder.filter(|id| **id != join.id).cloned();
        if let Err(error) = self.check_join(&join, predecessor.as_ref()) {
            return self.reply(reply, Err(error));
        }
        if join.is_new && join.can_repeat && join.member.instance.is_none() {
            // A client that repeats its first request would otherwise leave a member each time.
            self.sessions.set(join.id.clone(), now + join.member.session_timeout);
            self.promised.insert(join.id);
            return self.reply(reply, Err(Error::MemberIdRequired));
        }
        if let Some(predecessor) = predecessor {
            let protocol = &self.roster.protocol;
            if self.phase == Phase::Stable
                && join.member.metadata(protocol).is_some()
                && join.member.topics(protocol)
                    == self.roster.members[&predecessor].topics(protocol)
            {
                return self.replace_static_member(now, &predecessor, join, reply);
            }
            self.remove(&predecessor, Error::FencedInstanceId);
        }
        let known = self.roster.members.get(&join.id);
        let is_unchanged = known.is_some_and(|known| known.protocols == join.member.protocols);
        if is_unchanged && matches!(self.phase, Phase::Completing { .. }) {
            // The member has missed its reply.
            self.renew_session(now, &join.id);
            return self.reply(reply, Ok(self.joined(&join.id)));
        }
        self.promised.remove(&join.id);
        self.remove(&join.id, Error::RebalanceInProgress);
        self.roster.protocol_type = join.protocol_type;
        self.roster.members.insert(join.id.clone(), join.member);
        self.joining.insert(join.id, Joining { reply, since: now, _room: join.room });
        self.rebalance(now);
    }

    pub(super) fn begin_generation(&mut self, now: Instant) {
        self.roster.generation = self.roster.generation.checked_add(1).unwrap_or(1);
        self.roster.protocol = self.elect_protocol();
        self.roster.is_assigned = false;
        self.is_unsaved = true;
        let Some((first, _)) = self.joining.iter().min_by_key(|(_, joining)| joining.since) else {
            self.phase = Phase::Empty;
            return;
        };
        if !self.roster.members.contains_key(&self.roster.leader) {
            self.roster.leader.clone_from(first);
        }
        self.phase = Phase::Completing { until: rebalance_deadline(&self.roster, now) };
        for (id, joining) in take(&mut self.joining) {
            self.renew_session(now, &id);
            self.reply(joining.reply, Ok(self.joined(&id)));
        }
    }

    /// Gives the assignment of a static member to its new process, without a rebalance.
    fn replace_static_member(
        &mut self,
        now: Instant,
        predecessor: &String,
        join: Join,
        reply: Reply<Joined>,
    ) {
        // The reply names the former leader, so that the new process computes no assignments.
        self.reply(reply, Ok(self.joined(&join.id)));
        if self.roster.leader == *predecessor {
            self.roster.leader.clone_from(&join.id);
        }
        let assignment = Bytes::clone(&self.roster.members[predecessor].assignment);
        self.remove(predecessor, Error::FencedInstanceId);
        self.roster.members.insert(join.id.clone(), Member { assignment, ..join.member });
        self.renew_session(now, &join.id);
        self.is_unsaved = true;
    }

    fn check_join(&self, join: &Join, predecessor: Option<&String>) -> Result<()> {
        let members = &self.roster.members;
        if !join.is_new && predecessor.is_some() {
            return Err(Error::FencedInstanceId);
        }
        if !join.is_new && !members.contains_key(&join.id) && !self.promised.contains(&join.id) {
            return Err(Error::UnknownMemberId);
        }
        let replaced = predecessor.unwrap_or(&join.id);
        let others: Vec<&Member> =
            members.iter().filter(|(id, _)| *id != replaced).map(|(_, other)| other).collect();
        let is_common = |name| others.iter().all(|other| other.metadata(name).is_some());
        let has_other_type = !others.is_empty() && join.protocol_type != self.roster.protocol_type;
        if has_other_type || !join.member.protocols.iter().any(|it| is_common(&it.name)) {
            return Err(Error::InconsistentGroupProtocol);
        }
        let bytes: usize = others.iter().map(|other| other.subscription_bytes()).sum();
        if bytes + join.member.subscription_bytes() > SUBSCRIPTION_BYTES_MAX
            || (join.is_new && others.len() + self.promised.len() >= MEMBERS_MAX)
        {
            return Err(Error::GroupMaxSizeReached);
        }
        Ok(())
    }

    /// Each member votes for its first protocol among those that all members have.
    fn elect_protocol(&self) -> String {
        let members = || self.roster.members.values();
        let candidates = members().take(1).flat_map(|member| &member.protocols);
        let common = candidates.filter(|it| members().all(|any| any.metadata(&it.name).is_some()));
        let mut votes: BTreeMap<&String, usize> = common.map(|it| (&it.name, 0)).collect();
        for member in members() {
            if let Some(choice) = member.protocols.iter().find(|it| votes.contains_key(&it.name)) {
                *votes.entry(&choice.name).or_default() += 1;
            }
        }
        let winner = votes.into_iter().max_by_key(|(_, count)| *count);
        winner.map(|(name, _)| name.clone()).unwrap_or_default()
    }

    fn joined(&self, id: &str) -> Joined {
        let roster = &self.roster;
        Joined {
            generation: roster.generation,
            protocol: roster.protocol.clone(),
            leader: roster.leader.clone(),
            members: if id == roster.leader { roster.members.clone() } else { BTreeMap::new() },
        }
    }
}

const MEMBERS_MAX: usize = 1000;

/// With the assignments, a roster must fit into one command of the catalog.
const SUBSCRIPTION_BYTES_MAX: usize = 2 << 20;
