//! The first transaction of a round, which writes changed sagas, renews leases and claims new
//! sagas.
//!
//! Attempts start, and callers learn outcomes, only after this transaction has committed.

use std::collections::BTreeMap;

use quorate_core::Instant;
use quorate_transactions::saga::flow::Clock;

use super::{ERROR_PAUSE_MAX, Runner};
use crate::events::event;
use crate::link::{Link, Session};
use crate::meter::Count;
use crate::saga::batch::{Batch, Lease, Update};
use crate::saga::queue::{self, BATCH_BYTES_MAX, Locked, Room};
use crate::saga::{Outcome, SagaId, signals};
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN};

impl Runner {
    pub(super) async fn write_and_claim(&mut self, link: &mut Link) -> sqlx::Result<()> {
        let began = self.now();
        let due = self.due_writes(began);
        let should_claim = self.may_claim() && began >= self.next_claim;
        if due.is_empty() && !should_claim {
            return Ok(());
        }

        let mut tx = link.begin().await?;
        let mut written = BTreeMap::new();
        if !due.is_empty() {
            written = self.write(&mut tx, &due, began).await?;
        }
        let renewed = self.renew_others(&mut tx, &written, began).await?;

        if should_claim {
            // Keep the claims even if the commit reports an error, since it may have succeeded.
            // Loading them shows whether they are valid.
            self.claims = queue::claim(&mut tx, self.owner, &self.rooms(&written)).await?.into();
            self.claimed_at = began;
            self.definitions.rotate_left(1);

            // Poll less often while there is nothing to claim.
            let longer = self.claim_pause.saturating_mul(2).min(self.context.config.poll_interval);
            self.claim_pause = if self.claims.is_empty() { longer } else { POLL_PAUSE_MIN };
            self.next_claim = self.now() + self.claim_pause;
        }
        tx.commit().await?;

        for id in renewed {
            self.held.entry(id).and_modify(|held| held.renewed_at = began);
        }
        for (id, effect) in written {
            self.after_write(id, effect, began);
        }
        Ok(())
    }

    /// Writes the sagas in `due` whose fencing token is still valid. Returns the effect on the
    /// lease of each written saga.
    async fn write(
        &mut self,
        tx: &mut Session<'_>,
        due: &[SagaId],
        now: Instant,
    ) -> sqlx::Result<BTreeMap<SagaId, Lease>> {
        let locked = queue::lock(tx, self.owner, due).await?;
        self.read_inboxes(tx, &locked).await?;

        let mut batch = Batch::default();
        let mut written = BTreeMap::new();
        let mut fenced = Vec::new();
        let mut not_locked = Vec::new();
        for &id in due {
            let held = self.held.get_mut(&id).expect("only held sagas are due");
            match locked.get(&id) {
                None => not_locked.push(id),
                // An operator command has changed the saga, so our copy is stale. Drop it, which
                // aborts its attempts, and then release the lease.
                Some(row) if row.token != held.token => {
                    self.held.remove(&id);
                    fenced.push(id);
                }
                Some(row) => {
                    let lease = held.lease_effect(now, self.lease);
                    held.may_be_released |= lease == Lease::Release;
                    let stored_changes = row.change_count;
                    batch.push(now, &Update { id, saga: &held.saga, stored_changes, lease });
                    written.insert(id, lease);
                }
            }
        }
        batch.write(tx).await?;

        if !fenced.is_empty() {
            queue::release(tx, &fenced).await?;
        }
        if !not_locked.is_empty() {
            self.resolve_not_locked(tx, not_locked, now).await?;
        }
        Ok(written)
    }

    /// Handles sagas that could not be locked: their rows are either busy or no longer ours.
    async fn resolve_not_locked(
        &mut self,
        tx: &mut Session<'_>,
        ids: Vec<SagaId>,
        now: Instant,
    ) -> sqlx::Result<()> {
        let still_owned = queue::owned(tx, self.owner, &ids).await?;
        for id in ids {
            match self.held.get_mut(&id) {
                // Another transaction holds the row lock, for example to add a signal. Retry soon.
                Some(held) if still_owned.contains(&id) => {
                    held.busy_until = now + ERROR_PAUSE_MIN;
                    held.write_at = held.busy_until;
                }
                // We released the saga ourselves, in a commit whose result was lost. Waiting
                // callers get the outcome by polling.
                Some(held) if held.may_be_released => drop(self.held.remove(&id)),
                _ => self.lose(id, "the saga has another owner, or has ended"),
            }
        }
        Ok(())
    }

    /// Delivers new signals and the database time to the locked sagas.
    ///
    /// Sending a signal needs the same row lock, so a saga that this transaction releases to wait
    /// cannot miss one.
    async fn read_inboxes(
        &mut self,
        tx: &mut Session<'_>,
        locked: &BTreeMap<SagaId, Locked>,
    ) -> sqlx::Result<()> {
        let now = self.now();
        let missing_signals = self.held.iter_mut().filter_map(|(id, held)| {
            let stored_count = locked.get(id)?.inbox.signal_count;
            (held.saga.signal_count() < stored_count).then_some((*id, &mut held.saga))
        });
        signals::fetch(tx, missing_signals.collect()).await?;

        for (id, row) in locked {
            if let Some(held) = self.held.get_mut(id) {
                held.saga.set_clock(Clock { now, wall: row.inbox.wall }, now);
            }
        }
        Ok(())
    }

    /// Renews the due leases of the sagas that are not in this batch, and returns their ids.
    async fn renew_others(
        &self,
        tx: &mut Session<'_>,
        written: &BTreeMap<SagaId, Lease>,
        now: Instant,
    ) -> sqlx::Result<Vec<SagaId>> {
        let mut ids = Vec::new();
        for (id, held) in &self.held {
            let is_due = now >= held.renewed_at + self.lease / 3;
            if is_due && !held.is_postponed && !written.contains_key(id) {
                ids.push(*id);
            }
        }
        if ids.is_empty() { Ok(ids) } else { queue::renew(tx, self.owner, &ids).await }
    }

    /// Acts on a committed write: reports the saga's outcome, or starts its attempts.
    fn after_write(&mut self, id: SagaId, effect: Lease, began: Instant) {
        let now = self.now();
        let Some(held) = self.held.get_mut(&id) else { return };
        held.note_written(id, began, effect, self.lease);

        if let Some(outcome) = held.saga.outcome() {
            let is_done = matches!(outcome, Outcome::Done(_));
            let count = if is_done { Count::SagasDone } else { Count::SagasUndone };
            self.context.database.meter().add(count, 1);
            event!(debug, "saga finished", saga = id.0, is_done = is_done);
            self.waiters.answer(id, Some(&outcome));
        } else if held.is_parked {
            self.waiters.answer(id, Some(&Outcome::Parked));
        }

        if effect == Lease::Release {
            self.held.remove(&id);
            self.claim_soon();
        } else if now < held.renewed_at + self.lease {
            // The lease is checked again, because the process may have been suspended during the
            // commit.
            held.launch(now, &self.context);
        }
    }

    /// Delays sagas with large results after a failed round. Their writes may always time out, and
    /// must not starve the other sagas.
    pub(super) fn postpone_large_writes(&mut self) {
        let later = self.now() + ERROR_PAUSE_MAX.min(self.lease / 10);
        for held in self.held.values_mut().filter(|held| held.unwritten_bytes > BATCH_BYTES_MAX) {
            held.write_at = later;
            held.is_postponed = true;
        }
    }

    /// Returns the sagas to write, in the order in which they became due.
    fn due_writes(&self, now: Instant) -> Vec<SagaId> {
        let mut due = Vec::from_iter(self.held.iter().filter(|(_, held)| held.write_at <= now));
        due.sort_by_key(|(_, held)| held.write_at);
        queue::first_batch(due.into_iter().map(|(id, held)| (*id, held.unwritten_bytes)))
    }

    /// Returns how many sagas of each definition can be claimed once `written` has committed.
    fn rooms(&self, written: &BTreeMap<SagaId, Lease>) -> Vec<Room> {
        let mut running = BTreeMap::<u128, usize>::new();
        let mut has_suspect = false;
        for (id, held) in &self.held {
            if written.get(id) != Some(&Lease::Release) {
                *running.entry(held.definition).or_default() += 1;
                has_suspect |= held.saga.is_suspect();
            }
        }

        let mut rooms = Vec::new();
        for &definition in &self.definitions {
            let running = running.get(&definition).copied().unwrap_or_default();
            let sagas = self.context.config.max_running.saturating_sub(running);
            rooms.push(Room { definition, is_for_suspects: false, sagas });
        }

        // A suspect is a saga that was running during several crashes. Running only one suspect at
        // a time shows which of them causes the crashes.
        if !has_suspect {
            rooms.push(Room { definition: self.definitions[0], is_for_suspects: true, sagas: 1 });
        }
        rooms
    }
}
