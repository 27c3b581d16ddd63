//! Logged batches: if one of their partitions is written, all will be.
//!
//! The coordinator stores the batch under a random token, writes the partitions, and removes the
//! entry. The replicas of an entry replay it if it stays for longer than a request may take.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use futures::future::join_all;
use quorate_replication::Copies;
use quorate_replication::leaderless::{Found, Scan};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{Node, Route};
use crate::call::Outcome;
use crate::clock::wall_seconds;
use crate::error::{Error, Result, WriteKind, check_limit};
use crate::key::{token_span, token_start};
use crate::level::Level;
use crate::mutation::Update;
use crate::operation::Task;
use crate::packed::{pack, unpack};
use crate::partition::only;
use crate::replica::run_all;
use crate::schema::TableId;
use crate::uuid::random;

/// A value of the batch log, in MessagePack.
#[derive(Deserialize, Serialize)]
struct Entry {
    /// The second since 1970.
    made_at: u64,
    /// A version of the layout that is not older than the tables.
    layout: u64,
    updates: Vec<Update>,
}

impl Node {
    /// Each update has the route with its index.
    pub(crate) async fn write_logged(
        &self,
        updates: Vec<Update>,
        routes: &[Route],
        level: Level,
    ) -> Result<()> {
        let entry = Entry { made_at: wall_seconds(), layout: self.layout().version(), updates };
        let value = pack(&entry);
        check_limit("bytes in a logged batch", value.len(), ENTRY_BYTES_MAX)?;
        let log = self.route_to_log(level)?;

        // Once the batch is logged, it is too late to refuse a part of it.
        let admit =
            |index: usize| self.send(&routes[index], Task::Admit(entry.updates[index].clone()));
        run_all((0..routes.len()).map(admit)).await?;
        self.send(&log, Task::Log { key: log.key.clone(), entry: Some(value) }).await?;

        let commit =
            |index: usize| self.send(&routes[index], Task::Commit(entry.updates[index].clone()));
        run_all((0..routes.len()).map(commit)).await.map_err(|error| match error {
            Error::WriteTimeout { .. } => error,
            _ => Error::WriteTimeout { shortfall: routes[0].shortfall(0), kind: WriteKind::Batch },
        })?;

        // An entry that stays is replayed, which changes nothing.
        _ = self.send(&log, Task::Log { key: log.key.clone(), entry: None }).await;
        Ok(())
    }

    pub(super) async fn keep_replaying(&self) {
        let mut known = BTreeSet::new();
        loop {
            sleep(self.options.request_timeout).await;
            if !self.is_serving() {
                continue;
            }

            let mut present = BTreeSet::new();
            let mut span = whole_log();
            while let Ok(Some(chunk)) = self.next_logged(&mut span).await {
                let overdue = chunk.iter().filter(|(key, _)| known.contains(key));
                // The next round tries again.
                join_all(overdue.map(|(key, _)| self.replay(key))).await;
                present.extend(chunk.into_iter().map(|(key, _)| key));
            }
            known = present;
        }
    }

    /// Returns the second in which the oldest entry at this node was made.
    pub(super) async fn oldest_logged(&self) -> Outcome<Option<u64>> {
        let mut seconds = BTreeSet::new();
        let mut span = whole_log();
        while let Some(chunk) = self.next_logged(&mut span).await? {
            for value in chunk.iter().flat_map(|(_, found)| &found.values) {
                seconds.insert(Entry::decode(value)?.made_at);
            }
        }
        Ok(seconds.pop_first())
    }

    /// Looks for a token with a live quorum. A batch at ONE settles for one copy.
    fn route_to_log(&self, level: Level) -> Result<Route> {
        let search = |level| {
            let route = || self.route(random_key(), None, level);
            (0..TOKENS_MAX).find_map(|_| route().ok()).map_or_else(route, Ok)
        };
        match search(Level::QUORUM) {
            Err(_) if level.is_one() => search(level),
            outcome => outcome,
        }
    }

    async fn next_logged(&self, span: &mut Range<Bytes>) -> Outcome<Option<Vec<(Bytes, Found)>>> {
        let chunk = self.replica.peek_chunk(Scan::new(span.clone())).await?;
        let Some((last, _)) = chunk.last() else { return Ok(None) };
        span.start = only(last).end;
        Ok(Some(chunk))
    }

    async fn replay(&self, key: &Bytes) -> Outcome<()> {
        // On a rolled-back disk, the own copy may have a batch whose rows were deleted long ago.
        let found = self.replica.get(key.clone(), Copies::Quorum).await?;
        let Some(value) = found.value() else { return Ok(()) };
        let entry = Entry::decode(value)?;

        // A partition that is unavailable must not hold up the others.
        let mut outcome = Ok(());
        for updates in entry.updates.chunks(REPLAYED_MAX) {
            let replays = updates.iter().map(|update| self.replay_update(update, entry.layout));
            outcome = join_all(replays).await.into_iter().fold(outcome, Result::and);
        }
        if let Err(Error::Invalid(problem)) = &outcome {
            self.report(format_args!("a logged batch waits until its rows shrink: {problem}"));
        }
        outcome?;
        self.replica.set(key.clone(), None, Copies::Quorum).await
    }

    async fn replay_update(&self, update: &Update, version: u64) -> Result<()> {
        let layout = self.layout();
        if layout.version() >= version && layout.current().replicas(&update.key.prefix).is_empty() {
            // The table was dropped or truncated.
            return Ok(());
        }
        let route = self.route(update.key.prefix.clone(), None, Level::QUORUM)?;
        self.send(&route, Task::Commit(update.clone())).await.map(drop)
    }
}

impl Entry {
    fn decode(value: &[u8]) -> Result<Self> {
        unpack(value).ok_or_else(|| Error::Server("a logged batch cannot be read".to_owned()))
    }
}

fn random_key() -> Bytes {
    let token = token_start(TableId::BATCHES, random().cast_signed());
    [&token[..], &random().to_be_bytes()].concat().into()
}

fn whole_log() -> Range<Bytes> {
    token_span(TableId::BATCHES, &(i128::MIN..i128::MAX))
}

/// An entry is one value of the store.
const ENTRY_BYTES_MAX: usize = 4 << 20;
const TOKENS_MAX: usize = 32;
const REPLAYED_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_keeps_its_bytes() {
        let entry = Entry { made_at: 5, layout: 6, updates: Vec::new() };
        assert_eq!(pack(&entry), b"\x93\x05\x06\x90"[..]);
    }
}
