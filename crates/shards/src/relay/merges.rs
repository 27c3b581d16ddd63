//! Sends the data of a frozen range to the target of its merge, one chunk at a time.
//!
//! This needs no order, so the keys are served again even if the catalog loses its quorum.

use bytes::Bytes;
use quorate::ClientError;
use quorate_core::Wire;

use super::Relay;
use super::asking::Purpose;
use crate::command::Command;
use crate::merge::{Cursor, MergePiece, MergeState};
use crate::request::{Outcome, Request, Requester};
use crate::state::Work;

/// The progress of the leader of a frozen range.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Transfer {
    #[default]
    Idle,
    Running,
    Done,
}

impl Relay {
    /// Returns whether the replica may still have to send chunks.
    pub(super) fn continue_merge(&mut self, number: u32) -> bool {
        let replica = &self.replicas[&number];
        if !replica.meta.is_frozen() || replica.transfer == Transfer::Done {
            return false;
        }
        if replica.transfer == Transfer::Idle {
            // The answer of the target says where a former leader has stopped.
            self.read_merge_piece(number, Cursor::default());
        }
        true
    }

    pub(super) fn send_merge_piece(&mut self, number: u32, piece: Box<MergePiece>) {
        let Some(replica) = self.replicas.get(&number) else { return };
        let Some(MergeState::Frozen { target }) = &replica.meta.merge else { return };

        // The timeout for clients may be shorter than a chunk takes on a slow link.
        let within = self.election_timeout().saturating_mul(60);
        self.open_request(
            Purpose::Merge { source: number },
            target.start.clone(),
            Request::Absorb { piece },
            within,
        );
    }

    pub(super) fn propose_merge_piece(
        &mut self,
        number: u32,
        requester: Requester,
        piece: Box<MergePiece>,
    ) {
        let now = self.now;
        let data = Command::Absorb { requester, piece }.to_bytes();
        if self.raft_mut(number).is_none_or(|raft| raft.propose(now, data).is_err()) {
            self.respond(requester, Outcome::Again);
        }
    }

    pub(super) fn handle_merge_answer(&mut self, number: u32, result: Result<Bytes, ClientError>) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.transfer = Transfer::Idle;

        match result.map(Option::<Cursor>::from_bytes) {
            Ok(Ok(Some(next))) => self.read_merge_piece(number, next),
            Ok(Ok(None)) => replica.transfer = Transfer::Done,
            Ok(Err(_)) => self.bad_frames += 1,
            // The target has no leader. The next tick begins again.
            Err(_) => {}
        }
    }

    fn read_merge_piece(&mut self, number: u32, first: Cursor) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        if self.leading.contains(&number) && replica.meta.halt.is_none() {
            replica.transfer = Transfer::Running;
            self.queue_work(Work::ReadMergePiece { number, first });
        }
    }
}
