//! One node of the bank. It has one account, and takes two commands from its input:
//! `transfer 2=-10 3=10` changes the accounts of the nodes 2 and 3, and `show` prints the balance.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{Instant, NodeId, Storage as _, Timer as _, Wire as _};
use quorate_harness::follow_parent;
use quorate_transactions::two_phase::{Config, Delivery, Event, Status};
use quorate_transactions::{TransactionId, TwoPhaseCommit, Vote};
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Application, Driver, Tokio, TokioTimer, drive};
use quorate_wal::RecordStore;
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::trap::{self, Traced};

#[derive(Deserialize, Serialize)]
pub(super) struct Options {
    pub(super) id: u64,
    /// The addresses of the nodes 1, 2 and 3.
    pub(super) addresses: Vec<SocketAddr>,
    /// A number that grows with each start of the node.
    pub(super) epoch: u64,
    pub(super) folder: PathBuf,
    /// The step of the trace at which the node stops, and how often that step has occurred by then.
    pub(super) stop_at: Option<(String, usize)>,
}

#[tokio::main]
pub(super) async fn run(options: Options) -> Result {
    trap::set(options.stop_at);
    let id = NodeId(options.id);
    let mut peers: BTreeMap<_, _> = (1..).map(NodeId).zip(options.addresses).collect();
    let address = peers.remove(&id).ok_or("the node has no address")?;
    let mut network = tcp::Config::new(id, address, peers, options.epoch);
    network.max_backoff = MAX_PAUSE;
    let tcp = Tcp::start(Tokio, network)?;

    let (log, _) = RecordStore::open(options.folder.join("log"), quorate_wal::Config::default())?;
    let records: Vec<_> = log.replay().collect::<std::result::Result<_, _>>()?;
    let mut config = Config::new(id);
    config.seed = RandomState::new().hash_one(id);
    config.max_pause = MAX_PAUSE;
    config.vote_timeout = VOTE_TIMEOUT;
    let timer = TokioTimer::new();
    let mut core = TwoPhaseCommit::new(config, records, timer.now())?;

    let account = Account::load(options.folder.join("account"))?;
    if let Some(last) = account.last_commit {
        // The balance has this commit, but a crash may have taken its checkpoint. An error means
        // that the checkpoint has survived.
        _ = core.checkpoint(last);
    }
    let (driver, handle) = Driver::new(core, account, 100);
    follow_parent(move |line| {
        _ = handle.with(move |core, account, now| {
            account.obey(core, now, &line).expect("the parent sends valid commands");
        });
    });
    // A real node passes `tcp` and `log` as they are.
    Ok(drive(driver, Traced::new(tcp), Traced::new(log), timer).await?)
}

struct Account {
    file: PathBuf,
    balance: i64,
    /// The last commit that `balance` includes. Both are in `file`.
    last_commit: Option<TransactionId>,
    /// The amounts for which this node has voted yes. They take the place of locks.
    promised: BTreeMap<TransactionId, i64>,
    /// The last transaction that this node coordinates.
    last_transfer: Option<TransactionId>,
}

impl Application<TwoPhaseCommit> for Account {
    fn deliver(&mut self, _: Delivery) {
        unreachable!("the driver calls `deliver_to`");
    }

    fn event(&mut self, event: Event) {
        eprintln!("a transaction needs an operator: {event}");
    }

    fn deliver_to(&mut self, core: &mut TwoPhaseCommit, now: Instant, delivery: Delivery) {
        trap::step(format_args!("deliver {}", trap::kind(&delivery)));
        match delivery {
            Delivery::Prepare { id, work } => {
                let vote = self.prepare(id, work);
                // An error means that the transaction is aborted already. `Abort` follows then.
                _ = core.vote(now, id, vote);
            }
            Delivery::InDoubt { id, mut redo } => _ = self.promised.insert(id, redo.get_i64()),
            Delivery::Abort { id } => _ = self.promised.remove(&id),
            Delivery::Commit { id, mut redo } => {
                self.promised.remove(&id);
                self.balance += redo.get_i64();
                // This blocks the driver. A busy node saves less often, and in another thread.
                self.save(id).expect("the disk has room for the account");
                core.checkpoint(id).expect("the commit has just been delivered");
            }
            Delivery::Decided { id, .. } => self.last_transfer = Some(id),
        }
    }
}

impl Account {
    fn load(file: PathBuf) -> Result<Self> {
        let mut balance = FIRST_BALANCE;
        let mut last_commit = None;
        if file.try_exists()? {
            let mut saved = Bytes::from(fs::read(&file)?);
            balance = saved.try_get_i64()?;
            last_commit = Some(TransactionId::decode(&mut saved)?);
        }
        Ok(Self { file, balance, last_commit, promised: BTreeMap::new(), last_transfer: None })
    }

    fn obey(&mut self, core: &mut TwoPhaseCommit, now: Instant, command: &str) -> Result {
        if let Some(changes) = command.strip_prefix("transfer ") {
            trap::step("begin");
            let mut work = Vec::new();
            for change in changes.split(' ') {
                let (node, amount) = change.split_once('=').ok_or("expected NODE=AMOUNT")?;
                let amount = amount.parse::<i64>()?.to_be_bytes();
                work.push((NodeId(node.parse()?), Bytes::copy_from_slice(&amount)));
            }
            self.last_transfer = Some(core.commit(now, work)?);
            return Ok(());
        }
        let is_open = self.last_transfer.is_some_and(|id| core.status(id) != Status::Unknown);
        if is_open || !self.promised.is_empty() {
            println!("balance pending");
        } else {
            println!("balance {}", self.balance);
        }
        Ok(())
    }

    /// Votes yes if the account covers the change, even if all promised withdrawals commit.
    fn prepare(&mut self, id: TransactionId, work: Bytes) -> Vote {
        let withdrawals: i64 = self.promised.values().filter(|amount| **amount < 0).sum();
        match work.clone().try_get_i64() {
            Ok(0) => Vote::ReadOnly,
            Ok(amount) if 0 <= amount.saturating_add(self.balance + withdrawals) => {
                self.promised.insert(id, amount);
                Vote::Yes(work)
            }
            _ => Vote::No,
        }
    }

    /// Makes the balance durable, together with the `last` commit that it includes.
    fn save(&mut self, last: TransactionId) -> io::Result<()> {
        self.last_commit = Some(last);
        let mut bytes = BytesMut::new();
        bytes.put_i64(self.balance);
        last.encode(&mut bytes);
        replace(&self.file, &bytes)
    }
}

/// Replaces `file`, so that a crash leaves either its old or its new content.
fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    let draft = file.with_extension("new");
    let mut new = File::create(&draft)?;
    new.write_all(content)?;
    new.sync_all()?;
    fs::rename(draft, file)?;
    match file.parent() {
        Some(folder) if cfg!(unix) => File::open(folder)?.sync_all(),
        _ => Ok(()),
    }
}

pub(super) const FIRST_BALANCE: i64 = 100;

/// The longest pause between repeats. It is short, so that a restarted node is found soon.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The time for votes. It is long, so that a participant can restart within it on a busy machine.
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);
