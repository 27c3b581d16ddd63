//! The faults. Each one stays within the promises of the crates, and ends with all members running.

use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, fs};

use quorate::{ClientError, NodeId};
use quorate_core::SplitMix64;
use quorate_harness::Signal;
use tokio::time::sleep;

use crate::cluster::{Cluster, SURVIVOR, VETERAN};
use crate::load::Load;
use crate::{Outcome, Target, accidents, backup, random};

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Fault {
    Kill,
    /// For `Shards`, the leader is that of the directory. Every node leads some ranges.
    KillLeader,
    /// Kills all members at once, except the survivor, which is suspended meanwhile.
    KillOthers,
    /// Also kills the survivor, so it follows the measurement.
    KillAll,
    Suspend,
    SuspendLeader,
    EmptyDirectory,
    RollBack,
    /// On a host, this and the next fault hit one part.
    DeleteLog,
    CorruptLog,
    SwapDirectories,
    /// Adds a member with a new id, and removes another one.
    ReplaceMember,
    /// Two operators remove hosts at once, through a host that dies. One of those then returns.
    InterruptRemovals,
    /// Makes the survivor the leader, so that the leaks of a leader show.
    Transfer,
    Backup,
}

/// Injects faults. The seed decides their order, victims and lengths, but not their exact timing.
pub(crate) struct Injector<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) load: &'a Load,
    /// Belongs to one fault, so that the course of a fault changes no later choice.
    pub(crate) random: SplitMix64,
}

impl Fault {
    /// Returns the faults that each round has once.
    pub(crate) fn round(target: Target) -> Vec<Self> {
        let mut faults = vec![
            Self::Kill,
            Self::KillLeader,
            Self::KillOthers,
            Self::Suspend,
            Self::SuspendLeader,
            Self::EmptyDirectory,
            Self::RollBack,
            Self::DeleteLog,
            Self::CorruptLog,
            Self::SwapDirectories,
            Self::ReplaceMember,
        ];
        match target {
            Target::Node => faults.extend([Self::Transfer, Self::Backup]),
            Target::Shards => {}
            Target::Host => faults.extend([Self::Transfer, Self::InterruptRemovals]),
        }
        faults
    }
}

impl Injector<'_> {
    /// Injects `fault` into a healthy cluster, and returns the members that it has hit.
    pub(crate) async fn inject(&mut self, fault: Fault) -> Outcome<Vec<NodeId>> {
        let victims = self.choose_victims(fault).await?;
        let victim = victims[0];
        match fault {
            Fault::Kill | Fault::KillLeader | Fault::KillAll => self.crash(&victims).await?,
            Fault::KillOthers => {
                self.cluster.signal(SURVIVOR, Signal::Stop)?;
                self.crash(&victims).await?;
                self.pause(OUTAGE_MAX / 2).await;
                self.cluster.signal(SURVIVOR, Signal::Continue)?;
            }
            Fault::Suspend | Fault::SuspendLeader => {
                self.cluster.signal(victim, Signal::Stop)?;
                self.pause(OUTAGE_MAX).await;
                self.cluster.signal(victim, Signal::Continue)?;
            }
            Fault::EmptyDirectory => self.empty_directory(victim).await?,
            Fault::RollBack => accidents::roll_back(self.cluster, victim).await?,
            Fault::DeleteLog => {
                let directory = self.choose_log(victim);
                accidents::delete_log(self.cluster, victim, &directory).await?;
            }
            Fault::CorruptLog => {
                let directory = self.choose_log(victim);
                accidents::corrupt_log(self.cluster, victim, &directory).await?;
            }
            Fault::SwapDirectories => {
                accidents::swap_directories(self.cluster, [victim, victims[1]]).await?;
            }
            Fault::ReplaceMember => {
                self.add_member().await?;
                self.remove_member(victim).await?;
            }
            Fault::InterruptRemovals => self.interrupt_removals(victim).await?,
            Fault::Transfer => self.transfer(victim).await?,
            Fault::Backup => backup::take_and_restore(self.cluster, self.load, victim).await?,
        }
        Ok(victims)
    }

    async fn choose_victims(&mut self, fault: Fault) -> Outcome<Vec<NodeId>> {
        let candidates = match fault {
            Fault::KillAll => return Ok(self.cluster.members()),
            Fault::KillOthers => return Ok(self.members_except(&[SURVIVOR])),
            Fault::SwapDirectories => return Ok(self.members_except(&[SURVIVOR, VETERAN])),
            Fault::KillLeader => vec![self.killable_leader().await?],
            Fault::SuspendLeader => vec![self.leader_except(None).await?],
            Fault::Transfer => vec![SURVIVOR],
            Fault::Kill => self.members_except(&[SURVIVOR]),
            Fault::Suspend | Fault::Backup => self.cluster.members(),
            Fault::EmptyDirectory
            | Fault::RollBack
            | Fault::DeleteLog
            | Fault::CorruptLog
            | Fault::InterruptRemovals
            | Fault::ReplaceMember => self.members_except(&[SURVIVOR, VETERAN]),
        };
        Ok(vec![random::choose(&mut self.random, &candidates)])
    }

    fn choose_log(&mut self, node: NodeId) -> PathBuf {
        let mut directories = self.cluster.site.raft_directories(node);
        directories.swap_remove(random::index(&mut self.random, directories.len()))
    }

    /// Returns the leader. If the survivor leads, it is first suspended until it is deposed.
    async fn killable_leader(&mut self) -> Outcome<NodeId> {
        let leader = self.leader_except(None).await?;
        if leader != SURVIVOR {
            return Ok(leader);
        }
        self.cluster.signal(SURVIVOR, Signal::Stop)?;
        let leader = self.leader_except(Some(SURVIVOR)).await?;
        self.cluster.signal(SURVIVOR, Signal::Continue)?;
        Ok(leader)
    }

    async fn leader_except(&mut self, deposed: Option<NodeId>) -> Outcome<NodeId> {
        let witnesses = self.members_except(deposed.as_slice());
        let ask = async |cluster: &Cluster| {
            for &node in &witnesses {
                if cluster.status(node).await?.raft.leader == Some(node) {
                    return Ok(node);
                }
            }
            Err(format!("none of {witnesses:?} leads").into())
        };
        self.cluster.retry("a leader", ask).await
    }

    async fn crash(&mut self, nodes: &[NodeId]) -> Outcome<()> {
        self.cluster.kill(nodes)?;
        self.pause(OUTAGE_MAX).await;
        for &node in nodes {
            self.cluster.start(node)?;
        }
        self.maybe_interrupt(nodes[nodes.len() - 1]).await
    }

    async fn empty_directory(&mut self, node: NodeId) -> Outcome<()> {
        self.cluster.kill(&[node])?;
        fs::remove_dir_all(self.cluster.site.data(node))?;
        self.pause(OUTAGE_MAX / 2).await;
        self.cluster.start(node)?;
        self.maybe_interrupt(node).await
    }

    async fn add_member(&mut self) -> Outcome<NodeId> {
        let site = self.cluster.site.clone();
        let members = self.cluster.client_addresses(&self.cluster.members());
        let node = self.cluster.enroll();
        let id = node.0.to_string();
        let address = self.cluster.peer_address(node).to_string();
        let add = async || site.operate(&members, &["add", &id, &address]).await;
        self.cluster.start(node)?;

        // The first attempt overlaps the restart of the new member or of an old one.
        let interrupted = random::choose(&mut self.random, &[node, VETERAN]);
        let (_, restarted) = tokio::join!(add(), self.maybe_interrupt(interrupted));
        restarted?;
        self.cluster.retry("a new member", async |_: &Cluster| add().await).await?;
        Ok(node)
    }

    async fn interrupt_removals(&mut self, returning: NodeId) -> Outcome<()> {
        let newcomer = self.add_member().await?;
        let site = self.cluster.site.clone();
        let veteran = self.cluster.client_addresses(&[VETERAN]);
        let remove =
            async |node: NodeId| site.operate(&veteran, &["remove", &node.0.to_string()]).await;
        let (_, _, crashed) = tokio::join!(remove(returning), remove(newcomer), async {
            self.pause(RECOVERY).await;
            self.crash(&[VETERAN]).await
        });
        crashed?;

        // No command is repeated before each change that has begun has ended.
        let is_settled = async |_: &Cluster| site.operate(&veteran, &["status"]).await;
        self.cluster.retry("the end of the removals", is_settled).await?;
        for node in [returning, newcomer] {
            self.cluster.retry("a removal", async |_: &Cluster| remove(node).await).await?;
        }
        self.cluster.kill(&[returning, newcomer])?;
        self.cluster.forget(newcomer)?;

        self.cluster.start(returning)?;
        let id = returning.0.to_string();
        let address = self.cluster.peer_address(returning).to_string();
        let add = async |_: &Cluster| site.operate(&veteran, &["add", &id, &address]).await;
        self.cluster.retry("the return of a member", add).await?;

        // The files of each former membership would count as a leak.
        for directory in site.raft_directories(returning) {
            fs::remove_dir_all(directory.join("set-aside-1"))?;
        }
        Ok(())
    }

    /// Removes a member that runs and must then stop, or one that has failed for good.
    async fn remove_member(&mut self, node: NodeId) -> Outcome<()> {
        let process = if self.random.below(2) == 0 {
            Some(self.cluster.release(node))
        } else {
            self.cluster.kill(&[node])?;
            None
        };

        let others = self.members_except(&[node]);
        let id = node.0.to_string();
        let mut arguments = vec!["remove", &id];
        if process.is_none() {
            // The hosts cannot know that the tally has flushed each acknowledged increment.
            arguments.push("--force");
        }
        let remove = async |cluster: &Cluster| {
            if cluster.site.target == Target::Host {
                let addresses = cluster.client_addresses(&others);
                return cluster.site.operate(&addresses, &arguments).await;
            }
            match cluster.admin(&others)?.remove(node).await {
                // An attempt with an unknown outcome may have removed it.
                Ok(()) | Err(ClientError::NoMember { .. }) => Ok(()),
                Err(error) => Err(error.into()),
            }
        };
        self.cluster.retry("the removal of a member", remove).await?;

        // A removed host runs until it is killed, which dropping its process does.
        if let Some(mut process) = process.filter(|_| self.cluster.site.target != Target::Host) {
            let ending = async |_: &Cluster| Ok(process.try_wait()?.ok_or("it still runs")?);
            let status = self.cluster.retry("the end of the removed member", ending).await?;
            if !status.success() {
                return Err(self.cluster.ended(node, status));
            }
        }
        self.cluster.forget(node)
    }

    async fn transfer(&mut self, to: NodeId) -> Outcome<()> {
        let admin = self.cluster.admin(&self.cluster.members())?;
        let transfer = async |_: &Cluster| Ok(admin.transfer(Some(to)).await?);
        self.cluster.retry("a transfer of the leadership", transfer).await
    }

    /// In half of the cases, restarts `node` while it recovers or catches up.
    async fn maybe_interrupt(&mut self, node: NodeId) -> Outcome<()> {
        if self.random.below(2) == 0 {
            self.pause(RECOVERY).await;
            self.cluster.kill(&[node])?;
            self.cluster.start(node)?;
        }
        Ok(())
    }

    async fn pause(&mut self, max: Duration) {
        sleep(random::duration(&mut self.random, max)).await;
    }

    fn members_except(&self, spared: &[NodeId]) -> Vec<NodeId> {
        self.cluster.members().into_iter().filter(|node| !spared.contains(node)).collect()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "kill",
            Self::KillLeader => "kill the leader",
            Self::KillOthers => "kill all but one",
            Self::KillAll => "kill all",
            Self::Suspend => "suspend",
            Self::SuspendLeader => "suspend the leader",
            Self::EmptyDirectory => "empty a directory",
            Self::RollBack => "roll a directory back",
            Self::DeleteLog => "delete a log",
            Self::CorruptLog => "corrupt a log",
            Self::SwapDirectories => "swap two directories",
            Self::ReplaceMember => "replace a member",
            Self::InterruptRemovals => "interrupt two removals",
            Self::Transfer => "transfer the leadership",
            Self::Backup => "back up and restore",
        })
    }
}

/// Outages are shorter and longer than an election timeout, and than `replace_after`.
const OUTAGE_MAX: Duration = Duration::from_secs(8);

/// About the time in which a node starts and catches up.
const RECOVERY: Duration = Duration::from_secs(1);
