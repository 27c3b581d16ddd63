//! Causal Broadcast: a chat of three nodes. Nobody sees an answer before its question, although the
//! network loses messages.
//!
//! Run with `cargo example crdt_chat`.

use std::error::Error;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use quorate_core::{NodeId, Timer as _};
use quorate_crdt::{CausalLog, Config, Crdt as _, ReplicaId, Replicator};
use quorate_transport::{Application, Driver, Handle, Network, TokioTimer, drive};
use quorate_wal::{Memory, RecordStore};

type Chat = Replicator<CausalLog<String>>;

/// Passes each new line to a window.
struct Window(Sender<String>);

impl Application<Chat> for Window {
    fn deliver(&mut self, line: String) {
        // The example may have ended.
        _ = self.0.send(line);
    }
}

struct Member {
    handle: Handle<Chat, Window>,
    /// The lines that were delivered.
    window: Receiver<String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    reorder_by_hand();

    let network = Network::new();
    let ada = join(&network, 1)?;
    let bob = join(&network, 2)?;
    let eve = join(&network, 3)?;

    // Eve cannot hear Ada, but she can hear Bob.
    network.cut(NodeId(1), NodeId(3));
    say(&ada, "Ada: lunch at noon?").await?;
    assert_eq!(next(&bob)?, "Ada: lunch at noon?");
    say(&bob, "Bob: yes").await?;

    for member in [ada, eve] {
        let lines = [next(&member)?, next(&member)?];
        println!("{}", lines.join(", "));
        assert_eq!(lines, ["Ada: lunch at noon?", "Bob: yes"]);
    }
    Ok(())
}

/// Passes the changes without a `Replicator`.
fn reorder_by_hand() {
    // book: causal-broadcast
    let [mut ada, mut bob, mut eve] = [1, 2, 3].map(|id| CausalLog::new(ReplicaId(id)));
    ada.append("lunch?");
    bob.merge(&ada);
    let ((), answer) = bob.mutate(|chat| chat.append("yes"));

    // Eve lacks the question, so her log refuses the answer. She fetches both from Bob.
    assert!(!eve.apply(answer));
    assert!(eve.apply(bob.diff(&eve.digest())));
    assert!(eve.iter().eq(&["lunch?", "yes"]));
    // book: end
}

/// Starts a node in the background.
fn join(network: &Network, id: u64) -> Result<Member, Box<dyn Error>> {
    let timer = TokioTimer::new();
    let config = Config::new(NodeId(id), (1..=3).map(NodeId));
    let replicator = Replicator::new(config, [], id, timer.now());
    let (sender, window) = channel();
    let (driver, handle) = Driver::new(replicator, Window(sender), 100);
    let (log, _) = RecordStore::open_on(Memory::new(), quorate_wal::Config::default())?;
    tokio::spawn(drive(driver, network.join(NodeId(id)), log, timer));
    Ok(Member { handle, window })
}

async fn say(member: &Member, line: &'static str) -> Result<(), Box<dyn Error>> {
    let write = |log: &mut CausalLog<String>| log.append(line.to_owned());
    member.handle.with(move |chat, _, now| chat.write(now, write))?.await??;
    Ok(())
}

fn next(member: &Member) -> Result<String, Box<dyn Error>> {
    Ok(member.window.recv_timeout(Duration::from_secs(10))?)
}
