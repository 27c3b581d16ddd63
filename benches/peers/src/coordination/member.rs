//! Our members: child processes that run callers of a lock.
//!
//! A member reads lines with a number of callers and their number of turns. When these callers are
//! done, it prints its role. It ends with its input.

use std::io;
use std::time::Duration;

use futures::future::try_join_all;
use quorate::coordination::{ConsistentCore, Failed};
use quorate::{Config, NodeId};
use quorate_consensus::raft::Role;
use tokio::time::timeout;

use super::{LOCK, Load, TIMEOUT};
use crate::members::Processes;

/// Three running members. They are killed when this value is dropped.
pub struct Members(Processes);

impl Members {
    /// Starts the members, and waits until they have a leader.
    pub fn start() -> io::Result<Self> {
        let mut members = Self(Processes::start(&["coordination"])?);
        members.take_turns(Load { callers: 3, turns: 1 })?;
        Ok(members)
    }

    /// Runs the callers until each has had all its turns.
    pub(super) fn take_turns(&mut self, load: Load) -> io::Result<()> {
        let leader = self.0.leader();
        self.0.command(|index| {
            let callers = load.places(leader).filter(|place| *place == index).count();
            format!("{callers} {}", load.turns)
        })
    }
}

/// Runs a member. The arguments are its id, the addresses of all members, and its folder.
pub fn run(arguments: &[String]) -> io::Result<()> {
    let [id, addresses, folder] = arguments else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let id = NodeId(id.parse().map_err(io::Error::other)?);
    let mut config = Config::new(id, folder, (1..).map(NodeId).zip(addresses.split(',')));
    // The defaults of etcd.
    config.election_timeout = Duration::from_secs(1)..Duration::from_secs(2);
    config.heartbeat_interval = Duration::from_millis(100);
    let runtime = tokio::runtime::Runtime::new()?;
    let core = runtime.block_on(ConsistentCore::start(config)).map_err(io::Error::other)?;
    for line in io::stdin().lines() {
        let line = line?;
        let (callers, turns) = line.split_once(' ').ok_or(io::ErrorKind::InvalidInput)?;
        let number = |text: &str| text.parse::<usize>().map_err(io::Error::other);
        let turns = number(turns)?;
        let callers = (0..number(callers)?).map(|_| runtime.spawn(call(core.clone(), turns)));
        let all = try_join_all(callers);
        let results = runtime.block_on(async { timeout(TIMEOUT, all).await })??;
        results.into_iter().collect::<Result<(), _>>().map_err(io::Error::other)?;
        let status = runtime.block_on(core.node().status()).map_err(io::Error::other)?;
        println!("{}", if status.raft.role == Role::Leader { "leader" } else { "follower" });
    }
    Ok(())
}

async fn call(core: ConsistentCore, turns: usize) -> Result<(), Failed> {
    for _ in 0..turns {
        core.lock(LOCK).await?.unlock().await?;
    }
    Ok(())
}
