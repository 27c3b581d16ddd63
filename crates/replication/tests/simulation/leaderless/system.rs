//! Starts stores in a world, and plays their clients.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_core::witness::Witness as _;
use quorate_core::{
    Bytes, BytesMut, Instant, NodeId, Protocol as _, RequestId, SplitMix64, Storage as _, Wire as _,
};
use quorate_replication::Copies;
use quorate_replication::leaderless::{self, Config, Found, Message, Record, Scan, Store};
use quorate_sim::{Boot, Disk, Done, Invoked, Node, OpId, Refused, Remedy, System};
use quorate_wal::data_dir::{DataDir, OnRollback, Run, RunConfig};
use quorate_wal::{OpenError, Preallocate, RecordStore, Wal};

use super::authority::FOUNDERS;
use super::chain::{self, REGISTER};
use super::laws::Begun;
use super::scaled::{Printed, Scaled};
use crate::simulation::claims;

pub(super) struct Stores {
    pub(super) scenario: Scenario,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Scenario {
    /// Short times, and tombstones that go at once.
    Seconds,
    /// The same, and the nodes exchange claims about their disks, as hosted stores do.
    Claims,
    /// For the stores, each second of the world lasts six hours. Tombstones stay for one.
    Days,
    /// Like `Seconds`, while nodes join and leave, and ranges move between them.
    Moves,
    Defaults,
}

#[derive(Clone, Copy)]
pub(super) struct Operation {
    pub(super) verb: Verb,
    pub(super) key: usize,
    pub(super) copies: Copies,
    /// The value, which no other operation has.
    pub(super) tag: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verb {
    Get,
    Put,
    Delete,
    /// `replace` with the context of some former reply, from any node.
    Replace,
    /// The same, without a value.
    Remove,
    /// One page, upward or downward from the key.
    Scan,
    /// The two steps of an append to the register, whatever the key.
    Prepare,
    Accept,
}

#[derive(Default)]
pub(super) struct Clients {
    pub(super) open: BTreeMap<RequestId, (OpId, Begun)>,
    /// Whether each request without a client has succeeded.
    pub(super) outcomes: Vec<bool>,
}

impl Stores {
    fn speed(&self) -> u64 {
        if self.scenario == Scenario::Days { 6 * 3600 } else { 1 }
    }

    fn config(&self, boot: &Boot<'_, Scaled>) -> Config {
        let mut config = Config::new(boot.id(), boot.ids().iter().copied());
        match self.scenario {
            Scenario::Defaults => return config,
            Scenario::Seconds | Scenario::Claims => config.tombstone_age = Duration::ZERO,
            Scenario::Days => {}
            Scenario::Moves => {
                config.tombstone_age = Duration::ZERO;
                config.replicas = FOUNDERS.into();
                config.is_joining = !FOUNDERS.contains(&boot.id());
            }
        }
        let beat = Duration::from_millis((100 + boot.tuning_number() % 200) * self.speed());
        config.exchange_interval = beat;
        config.request_timeout = beat * 3;
        config.log_slack_bytes = 2 << 10;
        config.max_replaced_writers = if boot.tuning_number() % 3 == 1 { 16 } else { 1 };
        if boot.tuning_number().is_multiple_of(2) && self.scenario != Scenario::Days {
            // Replicas stay stale, so that only the quorums keep the laws.
            config.exchange_interval = beat * 20;
            config.max_hints = 0;
        }
        if let Some(mut random) = boot.tuning() {
            let mut either = |small, large| if random.below(2) == 0 { small } else { large };
            config.max_hints = either(0, 3);
            config.max_requests = either(1, 100);
            config.max_siblings = either(2, 32);
            config.max_pending_bytes = either(1 << 10, 1 << 20);
            config.log_slack_bytes = 0;
        }
        config
    }
}

impl System for Stores {
    type Core = Scaled;
    type Storage = RecordStore<Record, Disk>;
    type Application = Clients;
    type Operation = Operation;
    type Return = Found;

    fn boot(&self, boot: &Boot<'_, Scaled>) -> Result<(Scaled, Self::Storage), Refused> {
        let mut files = quorate_wal::Config::default();
        files.segment_bytes = 8 << 10;
        files.preallocate = Preallocate::None;
        files.seed = Some(boot.seed());
        if boot.accepts_loss() {
            note_rollback(boot.disk(), files.clone())?;
        }

        // A new log needs room, which the operator frees.
        let open = || RecordStore::open_inline(boot.disk(), files.clone());
        let opened = open().or_else(|error| match error {
            OpenError::Io { doing: "create the log", .. } => {
                boot.disk().clear_capacity();
                open()
            }
            other => Err(other),
        });
        let (storage, _) = opened.map_err(Refused::new)?;
        if self.scenario == Scenario::Claims {
            claims::guard(boot, boot.disk(), vec![storage.wal().clone()], Remedy::AcceptLoss)?;
        }

        let records: Vec<_> = storage.replay().collect::<Result<_, _>>().map_err(Refused::new)?;
        let store = Store::new(self.config(boot), records, boot.seed(), Instant::default());
        let store = store.map_err(Refused::new)?;
        let ledger = OnceCell::new();
        Ok((Scaled { store, speed: self.speed(), started_at: boot.now(), ledger }, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        _: &mut Done<Found>,
    ) -> Invoked {
        let Operation { verb, key, copies, tag } = *operation;
        let now = node.core.time(node.now());
        let mut ledger = node.core.ledger.get().unwrap().lock().unwrap();
        let mut random = SplitMix64::new(tag);
        let store = &mut node.core.store;
        if let Some((from, message)) = ledger.old_message(node.id, &mut random) {
            store.handle_message(now, from, message);
            // The next step may give the store its first layout, before the law sees this count.
            ledger.note_unknown_senders(node.id, store);
        }
        if self.scenario == Scenario::Moves {
            // A redirected operation must not repeat its change at every node.
            ledger.authority.disturb(store, now, &mut SplitMix64::new(now.as_nanos()));
        }

        let former = ledger.former_reply(key, &mut random);
        let seen = former.seen.clone();
        let width = if random.below(400) == 0 { 33_000 } else { 1 };
        let value = Bytes::from(format!("{tag:<width$}"));
        let begun = match verb {
            Verb::Get => store.get(now, name(key), copies),
            Verb::Put => store.put(now, name(key), value, copies),
            Verb::Delete => store.delete(now, name(key), copies),
            Verb::Replace => store.replace(now, name(key), Some(value), seen, copies),
            Verb::Remove => store.replace(now, name(key), None, seen, copies),
            Verb::Scan => store.scan(now, operation.scan(), copies),
            Verb::Prepare | Verb::Accept => store.prepare(now, REGISTER),
        };
        assert_ne!(begun, Err(leaderless::Refused::ForeignContext));
        let Ok(request) = begun else { return Invoked::redirect(None) };
        node.application.open.insert(request, (id, ledger.begin(node.id, *operation, &former)));
        Invoked::Started
    }

    fn deliver(&self, node: &mut Node<Self>, Printed(reply): Printed, done: &mut Done<Found>) {
        if self.scenario == Scenario::Defaults {
            return node.application.outcomes.push(reply.outcome.is_ok());
        }
        let (id, mut begun) =
            node.application.open.remove(&reply.request).expect("there is one reply");
        match reply.outcome {
            Ok(found) if begun.operation.verb == Verb::Prepare => {
                let now = node.core.time(node.now());
                let value = chain::append(&found, begun.operation.tag);
                begun.operation.verb = Verb::Accept;
                match node.core.store.accept(now, REGISTER, found.ballot.unwrap(), value) {
                    Ok(request) => _ = node.application.open.insert(request, (id, begun)),
                    Err(_) => done.info(id),
                }
            }
            Ok(found) => done.ok(id, found),
            Err(_) => done.info(id),
        }
    }

    /// Also checks that every message of a run reads back.
    fn bytes(&self, message: &Message) -> u64 {
        let mut out = BytesMut::new();
        message.encode(&mut out);
        let bytes = out.len() as u64;
        assert_eq!(Message::decode(&mut out.freeze()).as_ref(), Ok(message));
        bytes
    }

    fn damage(&self, message: &Message, random: &mut SplitMix64) -> Option<Message> {
        quorate_sim::damage(message, crc32fast::hash, random)
    }
}

impl Operation {
    pub(super) fn scan(&self) -> Scan {
        let mut random = SplitMix64::new(self.tag);
        let scan = if random.below(2) == 0 {
            Scan::new(name(self.key)..REGISTER)
        } else {
            Scan::new(..=name(self.key)).reversed()
        };
        scan.limit(1 << random.below(4))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} k{} {} copies={}", self.verb, self.key, self.tag, self.copies)
    }
}

/// Tells the core of the finding in the history, as the host does before it voids the claims.
fn note_rollback(disk: Disk, files: quorate_wal::Config) -> Result<(), Refused> {
    // The operator makes room for the record.
    disk.clear_capacity();
    let (log, _) = Wal::open_on(disk.clone(), files).map_err(Refused::new)?;
    let config = RunConfig {
        on_rollback: OnRollback::Refuse,
        last_resort: "",
        accepts_loss: false,
        run_id: 0,
        wall_millis: 0,
    };
    let run = Run::open(DataDir::new(disk), vec![log.clone()], config).map_err(Refused::new)?;

    // The host has the finding in memory. Here, a full disk may have kept it out of the file.
    let witness = run.rollback().map_or(NodeId(0), |rollback| rollback.peer);
    let mut record = BytesMut::new();
    Record::went_back(witness).encode(&mut record);
    log.append(record.freeze()).and_then(|ack| ack.wait()).map_err(Refused::new)?;
    log.close().map_err(Refused::new)
}

pub(super) fn name(key: usize) -> Bytes {
    format!("k{key}").into()
}

pub(super) const KEYS: usize = 12;
