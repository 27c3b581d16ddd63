//! Starts a hosted replica: opens its storage, builds its core, and spawns the periodic tasks.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use quorate_core::NodeId;
use quorate_replication::primary::{self, Index, LogStore, Problem, Role};
use quorate_transport::directory::{BoxError, StartError};
use quorate_wal::data_dir::{DataDir, OnRollback};

use super::Replica;
use super::callers::Callers;
use super::combined::{Combined, Setup, Write};
use super::status::View;
use super::stores::Stores;
use crate::replication::watch;
use crate::running::{Boot, CoreConfig, Environment, Running};
use crate::server::Recovery;
use crate::server::config::name_with_ids;

/// The settings that [`Replica::start_with`] lets its caller change.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReplicaConfig {
    /// The timeouts and limits of the protocol.
    pub replica: primary::Config,
    /// The settings of the files, such as `segment_bytes`. Default: [`LogStore::config`], with
    /// shorter segments on a disk below 256 MiB.
    ///
    /// With serde, missing keys get the defaults of `quorate-wal`, whatever the size of the disk.
    pub log: quorate_wal::Config,
    /// The members with which the log began, including those that were removed since. They identify
    /// the log, and the hosts remember them. A node that is not a founder waits for
    /// [`Replica::add_member`]. Default: empty, which means the first hosts.
    pub founders: BTreeSet<NodeId>,
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    ReplicaConfig,
    defaults: Self { replica, log: quorate_wal::Config::default(), founders: BTreeSet::new() },
    check: quorate_core::settings::always_valid,
    required { replica: primary::Config }
    plain { log: quorate_wal::Config, founders: BTreeSet<NodeId> }
}

/// Where the roles are stored.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Authority {
    /// In a Paxos register among the peers.
    Register,
    /// In an empty register that replaces the stored one, because a majority of its voters is lost.
    NewRegister,
    /// In a store that the user provides.
    External,
}

/// The values that the driver's thread creates during the start, and passes to the handle.
struct Parts {
    log: LogStore,
    view: watch::Receiver<View>,
    environment: Environment,
}

impl ReplicaConfig {
    pub(super) fn tuned(node: NodeId, path: Option<&Path>, tune: impl FnOnce(&mut Self)) -> Self {
        let log = path.map_or_else(LogStore::config, fitted_log_config);
        let mut tuned =
            Self { replica: primary::Config::new(node), log, founders: BTreeSet::new() };
        tune(&mut tuned);
        tuned
    }
}

pub(super) async fn launch(
    mut config: CoreConfig,
    tuned: ReplicaConfig,
    authority: Authority,
) -> Result<Replica, StartError> {
    let mut settings = tuned.replica;
    settings.id = config.node;
    let invalid = |reason| StartError::Invalid { key: "replica", reason };
    settings.check().map_err(|error| invalid(error.to_string()))?;

    let mut setup = Setup {
        node: config.node,
        founders: config.part.members().clone(),
        peers: config.peers.clone(),
        has_external_authority: authority == Authority::External,
        ..Setup::default()
    };
    let protocol = match authority {
        Authority::Register | Authority::NewRegister => name_with_ids("replica", &setup.founders),
        Authority::External => EXTERNAL_PROTOCOL.to_owned(),
    };
    if authority == Authority::NewRegister && !tuned.founders.is_empty() {
        let has_register = |name: &str| name.starts_with("replica-") && name != EXTERNAL_PROTOCOL;
        config.rename_protocol(has_register, &protocol)?;
    }

    config.on_rollback = OnRollback::Rebuild;
    if authority != Authority::External {
        // A rollback also affects the register. Two histories may then use the same generation, so
        // the log cannot detect the fork, and the host must report it.
        config.fork_remedy = Some(FORK_REMEDY);
    }

    // The host calls the two closures below on its own thread. Channels carry their results out.
    let accepts_loss = config.accept_lost_records;
    let (log_sender, log) = mpsc::channel();
    let (parts_sender, parts) = mpsc::channel();
    let running = Running::start_on_logs(
        config,
        &protocol,
        move |place, environment| {
            if authority == Authority::NewRegister {
                Stores::set_register_aside(place)?;
            }
            let stores =
                Stores::open(place, environment.runtime(), tuned.log.clone(), accepts_loss)?;
            if let Some(roster) = stores.roster() {
                // The check for a rollback comes next, and must ask the present members. A rebuild
                // needs their addresses too.
                setup.peers = roster.peers(&setup.peers);
                environment.set_peers(&setup.peers);
            }
            _ = log_sender.send((stores.log.clone(), setup.clone()));
            let logs = stores.logs();
            Ok((stores, logs))
        },
        move |boot| {
            // A rebuild opens the stores a second time, so take the last log.
            let (log, setup) = log.try_iter().last().expect("the stores are opened first");
            let (core, callers) = build(boot, settings, authority, log.clone(), setup)?;
            let view = callers.view.subscribe();
            // The caller may have dropped its future.
            _ = parts_sender.send(Parts { log, view, environment: callers.environment.clone() });
            Ok((core, callers))
        },
    )
    .await?;

    running.spawn(|running| tick(running, settings.heartbeat_interval));
    let Parts { log, view, environment } = parts.try_recv().expect("a started node has a core");
    if environment.part().is_recovering_survivor() {
        running.spawn(|running| confirm_recovery(running, view.clone()));
    }
    running.spawn(|_| inspect(log.clone(), environment));
    Ok(Replica {
        running,
        log,
        view,
        config: settings,
        changing: Arc::default(),
        cursors: Arc::default(),
    })
}

/// Confirms a recovery as soon as this replica leads. It is ready only once others have joined, and
/// a second recovery at its next start would conflict with their roles.
async fn confirm_recovery(running: Running<Combined, Callers>, view: watch::Receiver<View>) {
    let part = running.environment().part();
    loop {
        let is_primary = view.borrow().log.role == Role::Primary;
        if is_primary && part.confirm_recovery().await.is_ok() {
            return;
        }
        running.runtime().sleep(CONFIRM_INTERVAL).await;
    }
}

async fn tick(running: Running<Combined, Callers>, interval: Duration) {
    loop {
        running.runtime().sleep(interval).await;
        _ = running.post(|core, callers, now| callers.tick(core, now));
    }
}

/// Periodically inspects the log, and reports its problems as a warning. Scrubbing is left to the
/// host.
async fn inspect(log: LogStore, environment: Environment) {
    loop {
        let log = log.clone();
        let Ok(mut problems) = environment.runtime().blocking(move || log.inspect()).await else {
            return;
        };

        // The host reports these itself.
        problems
            .retain(|problem| !matches!(problem, Problem::Deleted { .. } | Problem::Damaged(_)));
        let texts: Vec<_> = problems.iter().take(PROBLEMS_MAX).map(Problem::to_string).collect();
        environment.set_warning("log", (!texts.is_empty()).then(|| texts.join("; ")));
        environment.runtime().sleep(INSPECT_INTERVAL).await;
    }
}

/// Returns the default settings of the log, with segments that fit a small disk.
fn fitted_log_config(data: &Path) -> quorate_wal::Config {
    let mut config = LogStore::config();

    // The directory may not exist yet, and a start that fails must not create it.
    let path = std::path::absolute(data.join("log")).unwrap_or_default();
    let nearest = path.ancestors().find_map(|place| DataDir::find(place).ok().flatten());
    let Some(free_bytes) = nearest.and_then(|directory| directory.free_bytes()) else {
        return config;
    };

    let used_bytes =
        DataDir::find(&path).ok().flatten().map_or(0, |directory| directory.used_bytes());
    let fitting_bytes = free_bytes.saturating_add(used_bytes) / SEGMENTS_PER_DISK;
    let fitting_bytes = u32::try_from(fitting_bytes).unwrap_or(u32::MAX);
    config.segment_bytes = fitting_bytes.clamp(SEGMENT_BYTES_MIN, config.segment_bytes);
    config
}

fn build(
    boot: Boot<Write>,
    settings: primary::Config,
    authority: Authority,
    log: LogStore,
    setup: Setup,
) -> Result<(Combined, Callers), BoxError> {
    boot.reject_former_directories()?;
    let Boot { records, seed, now, environment, .. } = boot;
    let roster = Write::last_roster(&records);
    let (replica_records, register_records) = Write::split(records);

    // The stored entries count as applied, so that the replica does not read them again.
    let mut last = Index(0);
    for record in &replica_records {
        if let primary::Record::Stored { last: position } = record {
            last = position.index;
        }
    }
    let mut replica = primary::Replica::new(settings, replica_records, last, seed, now)?;
    log.protect(&mut replica);

    let setup = Setup { seed, disk: environment.directory_id().unwrap_or(0), ..setup };
    let mut core = Combined::restore(replica, setup, roster, register_records, now)?;
    if environment.is_accepted_copy() {
        core.distrust_records();
    }

    let is_survivor = environment.part().recovery() == Some(Recovery::Survivor);
    if is_survivor && authority == Authority::NewRegister {
        // The lost members may have had later rosters, but far fewer than one in each millisecond.
        core.continue_alone(environment.runtime().wall_millis());
    }

    let mut callers = Callers::new(settings, environment, log, &core);
    callers.is_recovering = authority == Authority::NewRegister;
    if core.roster().number > 0 {
        callers.update_peers(&core);
    }
    Ok((core, callers))
}

const EXTERNAL_PROTOCOL: &str = "replica-with-authority";

const FORK_REMEDY: &str = "move all directories away but the one whose log is to continue, and \
                           run `quorate recover` for its node";

/// Less than the addition of a member takes.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(20);

const INSPECT_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of problems in the warning, since the status is printed on one line.
const PROBLEMS_MAX: usize = 4;

/// Space is freed in whole segments and never in the last one, so a disk must fit many of them.
const SEGMENTS_PER_DISK: u64 = 16;
const SEGMENT_BYTES_MIN: u32 = 256 << 10;
