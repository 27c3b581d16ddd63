//! The claims of a run about its own directory, and its memory of the claims of peers.

use quorate_core::witness::{Claim, Rollback, RollbackKind, Verdict, Witness};
use quorate_core::{Disk, NodeId};

use super::{OnRollback, Run, positions_of};
use crate::data_dir::history::is_from_old_copy;
use crate::data_dir::history_file::{CLAIMS_MAX, FIRST_CLAIMS_MAX, Memory, Notes};

impl<D: Disk> Run<D> {
    /// Stops this node from voting and acknowledging if it returns to a cluster that has continued
    /// with an old copy. Its protocol could otherwise overwrite the only copy of acknowledged
    /// writes. `remedy` ends the warning.
    pub fn stand_back_after_forks(&self, remedy: &'static str) {
        self.fork_remedy.get_or_init(|| remedy);
    }

    pub(super) fn describe(&self, Rollback { peer, kind }: Rollback) -> String {
        let condition = match kind {
            RollbackKind::OldCopy if self.config.on_rollback == OnRollback::Rebuild => {
                "It is rebuilt once the other nodes work without it. If they cannot,"
            }
            RollbackKind::OldCopy => "If its newer directory is lost,",
            RollbackKind::Forked if self.config.on_rollback == OnRollback::Rebuild => {
                "It has run with these files, so acknowledged writes may be missing: copy the \
                 directories of both nodes. If that node reports two histories, follow its remedy. \
                 If the other nodes work, start this one on an empty directory. Otherwise,"
            }
            RollbackKind::Forked => {
                "It has run with these files, so acknowledged writes may be missing: copy the \
                 directories of both nodes. If that node reports two histories, follow its remedy. \
                 Otherwise,"
            }
            RollbackKind::PeerForked => {
                let remedy = self.fork_remedy.get().unwrap_or(&self.config.last_resort);
                return format!(
                    "{peer} has run with an old copy of its directory, so the cluster may have two \
                     histories. This node takes no part, because it may have the only copy of \
                     acknowledged writes. If that lasts while all nodes run, stop them, and copy \
                     their directories. Then {remedy}"
                );
            }
        };
        format!(
            "the data directory is an old copy or a clone: {peer} has seen a later state, so this \
             node takes no part. {condition} {}",
            self.config.last_resort
        )
    }
}

impl<D: Disk> Witness for Run<D> {
    fn claim(&self) -> Option<Claim> {
        let state = self.state.lock();
        if !state.is_recorded {
            return None;
        }
        if self.config.on_rollback == OnRollback::Merge {
            // Peers need only the id of the directory, and a constant claim is sent only once.
            return Some(self.history.current());
        }
        Some(Claim { positions: positions_of(&state.logs), ..self.history.current() })
    }

    fn remember(&self, peer: NodeId, claim: Claim) {
        let mut state = self.state.lock();
        state.mark_dirty();
        state.notes.keep_first_claim(peer, claim);

        let claims = &mut state.notes.claims;
        claims.retain(|former| former.peer != peer || former.claim.directory != claim.directory);

        // Keep several directories for each peer: it may have started on a wrong path, and return
        // to the right one.
        let mut of_peer = (0..claims.len()).rev().filter(|at| claims[*at].peer == peer);
        if let Some(oldest) = of_peer.nth(DIRECTORIES_MAX - 1) {
            claims.remove(oldest);
        } else if claims.len() >= CLAIMS_MAX {
            claims.remove(0);
        }
        claims.push(Memory { peer, claim, is_fork_settled: false });
    }

    fn recall(&self, peer: NodeId) -> Vec<Claim> {
        let state = self.state.lock();
        let of_peer = state.notes.claims.iter().filter(|memory| memory.peer == peer);
        of_peer.map(|memory| memory.claim).collect()
    }

    fn check(&self, peer: NodeId, recalled: Claim) -> Verdict {
        let mut state = self.state.lock();
        // Two different nodes include one that is not this node, so the set stays small.
        if state.checked_by.len() < 2 {
            state.checked_by.insert(peer);
        }
        if recalled.directory != self.history.current().directory || state.logs.is_empty() {
            return Verdict::OtherDirectory;
        }
        let synced = positions_of(&state.logs);
        if !self.config.on_rollback.refuses() || self.history.confirms(recalled, synced) {
            return Verdict::Confirmed;
        }

        let has_taken_part =
            self.is_active(&state) || self.history.is_run_of_copy(state.notes.active_run, recalled);
        let kind = if has_taken_part { RollbackKind::Forked } else { RollbackKind::OldCopy };
        state.notes.rollback.get_or_insert(Rollback { peer, kind });
        state.notes.recalled_timeline = state.notes.recalled_timeline.max(recalled.timeline);
        state.mark_dirty();
        Verdict::FallsShort
    }

    fn known_directories(&self) -> Vec<u64> {
        let state = self.state.lock();
        let of_peers = state.notes.claims.iter().rev().map(|memory| memory.claim.directory);
        [self.history.current().directory].into_iter().chain(of_peers).collect()
    }

    fn first_claims(&self) -> Vec<Claim> {
        self.state.lock().notes.first_claims.clone()
    }

    fn find_fork(&self, first_claims: &[Claim]) -> Option<NodeId> {
        // Without a remedy, the protocol handles forks itself.
        self.fork_remedy.get()?;
        let notes = &self.state.lock().notes;
        let mut peers = notes.claims.iter().map(|memory| memory.peer);
        peers.find(|peer| notes.has_unsettled_fork(*peer, first_claims))
    }

    fn note_fork(&self, peer: NodeId, has_majority: bool) {
        let mut state = self.state.lock();
        let newest = state.notes.claims.iter_mut().rfind(|memory| memory.peer == peer);
        let Some(memory) = newest.filter(|memory| !memory.is_fork_settled) else { return };

        // A node in a majority shares the history of its peers, so it continues. Store that
        // decision, because the node is briefly alone after each restart.
        memory.is_fork_settled = true;
        if !has_majority && self.fork_remedy.get().is_some() {
            state.notes.rollback.get_or_insert(Rollback { peer, kind: RollbackKind::PeerForked });
        }
        state.mark_dirty();
    }

    fn rule_out_fork(&self) {
        let mut state = self.state.lock();
        state.notes.rollback.take_if(|rollback| rollback.kind == RollbackKind::PeerForked);
        state.mark_dirty();
    }

    fn note_session(&self) {
        self.state.lock().has_had_session = true;
    }

    fn rollback(&self) -> Option<Rollback> {
        self.state.lock().notes.rollback
    }

    fn note_own_address(&self) {
        let mut state = self.state.lock();
        let kind = state.notes.rollback.map(|rollback| rollback.kind);
        state.notes.has_own_address = kind == Some(RollbackKind::OldCopy);
        state.mark_dirty();
    }

    fn has_own_address(&self) -> bool {
        self.state.lock().notes.has_own_address
    }
}

impl Notes {
    fn last_memory(&self, peer: NodeId) -> Option<Memory> {
        self.claims.iter().rfind(|memory| memory.peer == peer).copied()
    }

    /// Keeps the first claim of the present run of `peer`, once `next` shows a write in that run.
    /// Later claims of an old copy show nothing, because it soon passes the lost position.
    fn keep_first_claim(&mut self, peer: NodeId, next: Claim) {
        let Some(Memory { claim: last, .. }) = self.last_memory(peer) else { return };
        let is_of_run = |it: &Claim| it.directory == next.directory && it.run_id == next.run_id;

        if !is_of_run(&last) {
            // An accepted loss voids the claims of earlier timelines.
            self.first_claims
                .retain(|it| it.directory != next.directory || it.timeline == next.timeline);
        } else if last != next && !self.first_claims.iter().any(is_of_run) {
            if self.first_claims.len() >= FIRST_CLAIMS_MAX {
                self.first_claims.remove(0);
            }
            self.first_claims.push(last);
        }
    }

    /// Returns whether one of the `reported` claims comes from an old copy of the last directory of
    /// `peer`.
    fn has_unsettled_fork(&self, peer: NodeId, reported: &[Claim]) -> bool {
        let Some(Memory { claim: last, is_fork_settled: false, .. }) = self.last_memory(peer)
        else {
            return false;
        };
        reported.iter().any(|claim| is_from_old_copy(*claim, last))
    }
}

/// The number of directories that a node remembers of each peer.
const DIRECTORIES_MAX: usize = 3;
