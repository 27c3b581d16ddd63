//! Runs each kind of node as a part of a host.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream;
use quorate_core::NodeId;
use quorate_transport::any_runtime::current_runtime;

use super::service::{Backend, ClientService};
use super::{blocking, directory};
use crate::engine::admin::backup::restore_node;
use crate::engine::admin::offline::recover_node;
use crate::engine::config::NodeConfig;
use crate::engine::node::Ending;
use crate::engine::protocol::entry::Member;
use crate::server::{
    Capture, Host, Kind, MemberChange, Members, Opening, Operations, Part, PartStatus, Readers,
    Recovery, Risk, Role, Roster, Tuning,
};
use crate::{
    BackupError, BackupInfo, ClientError, Reason, ShardCounts, StartError, Status, StopError,
};

/// A running node, as its host owns it.
pub(crate) struct NodeOperations<B> {
    pub(crate) backend: Arc<B>,
    pub(crate) ending: Ending,
    pub(crate) before_stop: Option<BeforeStop>,
    /// Whether this run has begun with a restore, whose data may still have no other copy.
    pub(crate) awaits_copies: AtomicBool,
    /// Keeps the driver running.
    pub(crate) _alive: Arc<oneshot::Sender<()>>,
}

/// The last requests of a handle, before the host stops its node.
pub(crate) type BeforeStop = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Makes a cluster of one from a backup, as `restore_node` does.
pub type Restore = fn(&NodeConfig, &mut dyn Read) -> Result<BackupInfo, BackupError>;

/// Starts a host for one part with Raft. It uses the caller's runtime, so that a request and its
/// messages share a thread.
#[doc(hidden)]
pub async fn start_private<T, F: Future<Output = Result<T, StartError>>>(
    config: crate::Config,
    open: impl FnOnce(Host, &'static str) -> F,
) -> Result<T, StartError> {
    let runtime = current_runtime().map_err(StartError::Thread)?;
    Host::start_private(config, Some(runtime), open).await
}

/// Does all that precedes the start of the server of a part, and returns its configuration. The
/// offline functions accept that configuration too.
#[doc(hidden)]
pub async fn open_part(
    host: &Host,
    name: &str,
    kind: &'static str,
    tune: impl FnOnce(&mut Tuning),
) -> Result<(Opening, NodeConfig), StartError> {
    open_part_with(host, name, kind, tune, |config, backup| restore_node(config, backup)).await
}

/// Like `open_part`, with another function for a backup that the host has left.
pub(crate) async fn open_part_with(
    host: &Host,
    name: &str,
    kind: &'static str,
    tune: impl FnOnce(&mut Tuning),
    restore: Restore,
) -> Result<(Opening, NodeConfig), StartError> {
    let readers = if kind == "shards" { Readers::None } else { Readers::AsLearners };
    let kind = Kind { readers, ..Kind::new(kind, Members::Managed) };
    let opening = host.open_part(name, kind).await?;
    let config = NodeConfig::of_part(opening.part(), tune)?;
    config.check()?;

    let part = opening.part().clone();
    let own_config = config.clone();
    let repair = move || {
        finish_restore(&part, &own_config, restore)?;
        if part.recovery() == Some(Recovery::Survivor) {
            recover_node(&own_config)?;
        }
        Ok(())
    };
    blocking(config.runtime(), repair).await?;

    // A later start must not recover again, which would drop the members that have joined since.
    if opening.part().recovery() == Some(Recovery::Survivor) {
        let confirmed = opening.part().confirm_recovery().await;
        confirmed.map_err(|source| StartError::Folder { path: config.data.clone(), source })?;
    }

    // A sole initial member needs no connection to bootstrap. If it has lost its data, it must
    // never do so again.
    if config.founders.len() == 1 && opening.part().has_lost_data() {
        let own_config = config.clone();
        blocking(config.runtime(), move || directory::write_rejoin(&own_config)).await?;
    }
    Ok((opening, config))
}

/// Makes a cluster of one from the backup that a restore of the host has left, if any. Blocks.
fn finish_restore(part: &Part, config: &NodeConfig, restore: Restore) -> Result<(), StartError> {
    let imported = part
        .import_state(|backup| restore(config, backup).map(drop).map_err(std::io::Error::other));
    imported.map_err(|source| StartError::Folder { path: config.data.clone(), source })
}

/// Tells a part when its hold has ended.
pub(super) async fn report_release(backend: &impl Backend) {
    let part = backend.config().part();
    while part.wait_for_release().await.is_err() {
        part.runtime().sleep(POLL_INTERVAL).await;
    }
    backend.handle_release();
}

impl<B: Backend> NodeOperations<B> {
    /// Returns a warning until a restored part can do without this node. Its other members count
    /// as added before they have the data.
    fn lack_of_copies(&self, status: &Status) -> Option<String> {
        // With fewer than three members, the part never can.
        if !self.awaits_copies.load(Ordering::Relaxed) || status.membership.nodes().count() < 3 {
            return None;
        }

        let has_copies = match status.shards {
            Some(counts) => counts.critical == Some(0),
            None => status.membership.voters.len() >= 3,
        };
        if has_copies {
            self.awaits_copies.store(false, Ordering::Relaxed);
            return None;
        }
        Some("it was restored here, and needs this node until the others have copies".to_owned())
    }

    async fn apply(&self, member: Member, is_forced: bool) -> Result<(), String> {
        let is_removal = !member.is_added;
        match self.backend.apply_change(member, is_forced).await {
            // An earlier call has removed the node.
            Err(ClientError::NoMember { .. }) if is_removal => Ok(()),
            outcome => outcome.map_err(|error| error.to_string()),
        }
    }

    /// Raft commits a removal only at a majority that has all acknowledged writes. So nothing is
    /// lost if the part works, and enough voters remain.
    async fn check_removal(&self, node: NodeId) -> Result<(), Risk> {
        let own = self.backend.config().node;
        let unsure = |reason: String| Risk::Unsure(format!("at {own}, {reason}"));
        if let Err(ClientError::Refused { reason }) = self.backend.check_removal(node).await {
            return Err(Risk::Impossible(reason));
        }
        self.backend.check_readiness().await.map_err(unsure)?;

        let status = self.backend.status().await.map_err(|error| unsure(error.to_string()))?;
        let remaining = &status.membership.voters - &[node].into();
        if status.shards.is_some() || remaining == status.membership.voters {
            return Ok(());
        }
        if remaining.is_empty() {
            return Err(Risk::Impossible(format!("{node} is its last voter")));
        }

        let troubled = BTreeSet::from_iter(status.peer_problems.iter().map(|it| it.node));
        if 2 * (&remaining & &troubled).len() >= remaining.len() {
            let reason = "no majority would run: start or remove the failed hosts first";
            return Err(Risk::Loss(reason.to_owned()));
        }
        Ok(())
    }
}

impl<B: Backend> Operations for NodeOperations<B> {
    fn ping(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // The host learns of an end from `stopped`.
            if !self.backend.is_running().await {
                return;
            }
            let pulse = &self.backend.progress().pulse;
            let Some(command) = pulse.running_command() else { return };
            while pulse.running_command() == Some(command) {
                self.backend.config().runtime().sleep(POLL_INTERVAL).await;
            }
        })
    }

    fn status(&self, mut part: PartStatus) -> BoxFuture<'_, PartStatus> {
        Box::pin(async {
            let health = ClientService(&*self.backend).health().await;
            if !health.is_ready {
                part.set_unready(health.reason.unwrap_or_default());
            }
            match self.backend.status().await {
                Ok(status) => {
                    part.warnings.extend(self.lack_of_copies(&status));
                    describe(status, &mut part);
                }
                Err(error) => part.set_unready(error.to_string()),
            }
            part
        })
    }

    #[cfg(feature = "metrics")]
    fn metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let registry = ClientService(&*self.backend).registry().await;
            registry
                .as_ref()
                .map(crate::engine::node::metrics::prometheus_text_of)
                .unwrap_or_default()
        })
    }

    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        Box::pin(async {
            let Status { membership, addresses, shards, .. } = self.backend.status().await.ok()?;
            let members: BTreeMap<NodeId, Role> = if shards.is_some() {
                addresses.into_keys().map(|node| (node, Role::Voter)).collect()
            } else {
                let role_of =
                    |node| if membership.is_voter(node) { Role::Voter } else { Role::Reader };
                membership.nodes().map(|node| (node, role_of(node))).collect()
            };
            (!membership.is_empty()).then_some(members)
        })
    }

    fn change(&self, change: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(match change {
            MemberChange::Add { node, address } => {
                self.apply(Member::new(node, true, address), false)
            }
            MemberChange::Remove { node, is_forced } => {
                self.apply(Member::new(node, false, String::new()), is_forced)
            }
        })
    }

    fn add_reader(&self, node: NodeId, address: String) -> BoxFuture<'_, Result<(), String>> {
        self.apply(Member::reader(node, address), false).boxed()
    }

    /// No write is acknowledged before a majority has it.
    fn drain(&self) -> BoxFuture<'_, Risk> {
        Box::pin(async { Risk::Safe })
    }

    fn loss_without(&self, node: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        self.check_removal(node).map(|checked| checked.err().unwrap_or(Risk::Safe)).boxed()
    }

    fn roster(&self) -> BoxFuture<'_, Option<Roster>> {
        Box::pin(async {
            let Status { identity, membership, addresses, .. } =
                self.backend.status().await.ok()?;
            let with_address = |node| (node, addresses.get(&node).cloned().unwrap_or_default());
            Some(Roster {
                identity: identity.map(|identity| identity.0),
                members: membership.nodes().map(with_address).collect(),
            })
        })
    }

    fn was_removed(&self) -> bool {
        matches!(self.ending.peek(), Some(Err(StopError::Removed)))
    }

    fn capture(&self) -> BoxFuture<'_, Result<Capture, String>> {
        Box::pin(async {
            let backup = self.backend.begin_backup().await.map_err(|error| error.to_string())?;
            let pieces = stream::try_unfold(backup, |mut backup| async {
                let piece = backup.next_piece().await.map_err(|error| error.to_string())?;
                Ok(piece.map(|piece| (piece, backup)))
            });
            Ok(Capture { pieces: Box::pin(pieces), pause: None })
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(before_stop) = &self.before_stop {
                before_stop().await;
            }
            self.backend.begin_stop();
            _ = self.ending.clone().await;
        })
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            match self.ending.clone().await {
                // A removal is no failure: restarts would only disturb the other parts.
                Ok(()) | Err(StopError::Removed) => Ok(()),
                // The message of a panic may quote a command, and the probes need no certificate.
                Err(StopError::Panicked { index, .. }) => {
                    Err(format!("applying entry {index} has panicked"))
                }
                Err(error) => match error.source() {
                    Some(cause) => Err(format!("{error}: {cause}")),
                    None => Err(error.to_string()),
                },
            }
        })
    }
}

fn describe(status: Status, part: &mut PartStatus) {
    let Status { raft, applied, .. } = status;
    part.summary = match status.shards {
        Some(ShardCounts { ranges, replicas, leaders, .. }) => {
            format!("has {replicas} of {ranges} ranges, and leads {leaders}")
        }
        None => format!("{} in term {}, applied {applied}", raft.role, raft.term),
    };
    // An empty node knows only the members of the bootstrap.
    if !status.membership.is_empty() {
        part.members = status.membership.nodes().collect();
    }

    for problem in status.peer_problems {
        match problem.reason {
            Reason::Silent | Reason::Unreachable { .. } => {
                part.unreachable.insert(problem.node, problem.reason.to_string());
            }
            _ => part.warnings.push(problem.to_string()),
        }
    }
    part.is_stalled = status.is_disk_full;
    part.warnings.extend(status.warnings);
    part.warnings.extend(status.snapshot_error.map(|why| format!("snapshots fail: {why}")));
}

/// Polling keeps wakeups out of the path of each command.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
