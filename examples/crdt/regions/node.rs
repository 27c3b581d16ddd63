//! One node: a set of orders, which it shares with the others.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_core::{Closed, NodeId, Storage as _, Timer as _, Transport};
use quorate_crdt::{Config, Event, OrSet, Record, Replicator};
use quorate_examples::address::resolve_first;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Application, Driver, Handle, TokioTimer, drive};
use quorate_wal::RecordStore;
use tokio::sync::{mpsc, oneshot};

use crate::run_error::RunError;

type Orders = Replicator<OrSet<String>>;

#[derive(clap::Args)]
pub(super) struct Options {
    /// The number of this node
    #[arg(long)]
    id: u64,
    /// The address for the other nodes, as in 127.0.0.1:7401
    #[arg(long, value_parser = resolve_first)]
    listen: SocketAddr,
    /// Another node, as in 2=127.0.0.1:7402
    #[arg(long = "peer", value_parser = parse_peer)]
    peers: Vec<(NodeId, SocketAddr)>,
    /// The folder for the log
    #[arg(long)]
    data: PathBuf,
}

fn parse_peer(text: &str) -> Result<(NodeId, SocketAddr), Box<dyn Error + Send + Sync>> {
    let (id, address) = text.split_once('=').ok_or("expected ID=ADDRESS")?;
    Ok((NodeId(id.trim().parse()?), resolve_first(address)?))
}

/// Reports when the orders of a command are on the disk of this node.
#[derive(Default)]
struct Durable {
    waiting: BTreeSet<String>,
    caller: Option<oneshot::Sender<()>>,
}

impl Application<Orders> for Durable {
    fn deliver(&mut self, (order, _): (String, bool)) {
        self.waiting.remove(&order);
        if let Some(caller) = self.caller.take_if(|_| self.waiting.is_empty()) {
            // The node may be stopping.
            _ = caller.send(());
        }
    }

    fn event(&mut self, event: Event) {
        if event == Event::IdentityLost {
            eprintln!("warning: another process uses a copy of this folder: stop one of them");
        }
    }

    fn storage_full(&mut self, is_full: bool) {
        if is_full {
            eprintln!("warning: the disk is full: orders wait until you free some space");
        }
    }
}

/// A network that can be cut.
struct Cable {
    tcp: Tcp,
    is_cut: Arc<AtomicBool>,
}

impl Transport for Cable {
    async fn send(&self, to: NodeId, frame: Bytes) {
        if !self.is_cut.load(Ordering::Relaxed) {
            self.tcp.send(to, frame).await;
        }
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        loop {
            let received = self.tcp.recv().await?;
            if !self.is_cut.load(Ordering::Relaxed) {
                return Ok(received);
            }
        }
    }
}

pub(super) async fn run(options: Options) -> Result<(), RunError> {
    let id = NodeId(options.id);
    let mut peers = BTreeMap::new();
    for (peer, address) in options.peers {
        if peer == id || peers.contains_key(&peer) {
            return Err(RunError::RepeatedId(peer));
        }
        peers.insert(peer, address);
    }
    let config = Config::new(id, peers.keys().copied());
    let epoch = u64::try_from(wall_time().as_millis()).unwrap_or(u64::MAX);
    let (tcp, sockets) = tcp::tcp(tcp::Config::new(id, options.listen, peers, epoch))?;

    let (log, recovered) = RecordStore::open(options.data, quorate_wal::Config::default())?;
    if let Some(cut) = recovered.cut {
        eprintln!("warning: cut {} torn or damaged bytes off the end of the log", cut.bytes);
        eprintln!("  their orders come back only if a peer has them");
    }
    let records: Vec<Record<_>> = log.replay().collect::<Result<_, _>>()?;
    let timer = TokioTimer::new();
    // The keys of the hash are random numbers of the system.
    let seed = RandomState::new().hash_one(0);
    let replicator = Orders::new(config, records, seed, timer.now());
    let (driver, handle) = Driver::new(replicator, Durable::default(), 1000);
    let is_cut = Arc::new(AtomicBool::new(false));
    let cable = Cable { tcp, is_cut: Arc::clone(&is_cut) };
    tokio::spawn(sockets);
    let mut driver = tokio::spawn(async move { drive(driver, cable, log, timer).await });
    let driven = tokio::select! {
        driven = &mut driver => driven,
        served = serve(id, &handle, &is_cut) => match served {
            // The driver has the reason.
            Err(RunError::Stopped) => driver.await,
            served => return served,
        },
    };
    Ok(driven.map_err(|_| RunError::Stopped)??)
}

/// Carries out the commands of the terminal, until `quit` or the end of the input.
async fn serve(
    id: NodeId,
    handle: &Handle<Orders, Durable>,
    is_cut: &AtomicBool,
) -> Result<(), RunError> {
    writeln!(io::stdout(), "{id} takes orders: {COMMANDS}")?;
    let (sender, mut lines) = mpsc::channel(1);
    thread::spawn(move || {
        io::stdin().lock().split(b'\n').try_for_each(|it| sender.blocking_send(it))
    });
    while let Some(line) = lines.recv().await {
        // Some editors and shells begin their text with a byte order mark.
        let line = String::from_utf8_lossy(&line?).replace('\u{feff}', "");
        let answer = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => continue,
            ["order", count] => match count.parse() {
                Ok(count @ 0..=ORDERS_MAX) => {
                    take(id, handle, count).await.ok_or(RunError::Stopped)?
                }
                _ => format!("refused: order needs a number from 0 to {ORDERS_MAX}"),
            },
            ["show"] => show(handle).await.ok_or(RunError::Stopped)?,
            [verb @ ("cut" | "heal")] => {
                is_cut.store(verb == "cut", Ordering::Relaxed);
                continue;
            }
            ["quit"] => break,
            _ => format!("unknown command: {}; try {COMMANDS}", line.trim()),
        };
        writeln!(io::stdout(), "{answer}")?;
    }
    Ok(())
}

/// Takes orders, and returns the answer once they are durable. `None` if the driver has stopped.
async fn take(id: NodeId, handle: &Handle<Orders, Durable>, count: usize) -> Option<String> {
    // No order of this node has had this time before.
    let time = wall_time().as_nanos();
    let new: BTreeSet<String> = (0..count).map(|number| format!("{id}-{time}-{number}")).collect();
    let (caller, is_durable) = oneshot::channel();
    let written = handle.with(move |orders, durable, now| {
        let written = orders.write(now, |set| new.iter().for_each(|it| set.add(it.clone())));
        written.map(|()| *durable = Durable { waiting: new, caller: Some(caller) })
    });
    if let Err(error) = written.ok()?.await.ok()? {
        return Some(format!("refused: {error}"));
    }
    if 0 < count {
        is_durable.await.ok()?;
    }
    Some(format!("taken {count}"))
}

/// Returns the answer to `show`. `None` if the driver has stopped.
async fn show(handle: &Handle<Orders, Durable>) -> Option<String> {
    let count = handle.with(|orders, _, _| orders.value().len()).ok()?.await.ok()?;
    Some(format!("has {count}"))
}

fn wall_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

const COMMANDS: &str = "order 5, show, cut, heal, quit";

/// The most orders of one command, so that a typing mistake does not fill the memory.
const ORDERS_MAX: usize = 1_000_000;
