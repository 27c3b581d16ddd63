//! Opens the stores of a hosted replica, and builds its core.

use std::sync::mpsc;

use quorate_consensus::{Majority, paxos};
use quorate_host::{Boot, BoxError, Config, OnRollback, Running, StartError};

use super::Replica;
use super::callers::Callers;
use super::combined::{Combined, Write};
use super::stores::Stores;
use crate::primary::{self, Index, LogStore, Roles};

/// The settings that [`Replica::start_with`] lets its caller change.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReplicaConfig {
    /// The times and limits of the protocol.
    pub replica: primary::Config,
    /// The settings of the files, such as `segment_bytes`. Default: [`LogStore::config`].
    pub log: quorate_wal::Config,
}

/// The place of the roles.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Authority {
    Register,
    External,
}

pub(super) async fn start(
    mut config: Config,
    tune: impl FnOnce(&mut ReplicaConfig),
    authority: Authority,
) -> Result<Replica, StartError> {
    let mut tuned =
        ReplicaConfig { replica: primary::Config::new(config.node), log: LogStore::config() };
    tune(&mut tuned);
    let settings = primary::Config { id: config.node, ..tuned.replica };
    settings
        .check()
        .map_err(|it| StartError::Invalid { key: "replica", reason: it.to_string() })?;
    let protocol = match authority {
        Authority::Register => config.name_with_peers("replica"),
        Authority::External => "replica-with-authority".to_owned(),
    };

    config.on_rollback = OnRollback::Rebuild;
    let accepts_loss = config.accept_lost_records;
    let (log_sender, log) = mpsc::channel();
    let (view_sender, view) = mpsc::channel();
    let running = Running::start_on_logs(
        config,
        &protocol,
        move |path| {
            let stores = Stores::open(path, tuned.log.clone(), accepts_loss)?;
            // The caller may have dropped its future.
            _ = log_sender.send(stores.log.clone());
            let logs = stores.logs();
            Ok((stores, logs))
        },
        move |boot| {
            let (core, callers) = build(boot, settings, authority)?;
            _ = view_sender.send(callers.view.subscribe());
            Ok((core, callers))
        },
    )
    .await?;

    running.spawn(|running| async move {
        loop {
            tokio::time::sleep(settings.heartbeat_interval).await;
            _ = running.post(|core, callers, now| callers.tick(core, now));
        }
    });

    // A rebuild opens the stores twice.
    let log = log.try_iter().last().expect("a started node has opened its stores");
    let view = view.try_recv().expect("a started node has built its core");
    Ok(Replica { running, log, view, config: settings })
}

fn build(
    boot: Boot<Write>,
    settings: primary::Config,
    authority: Authority,
) -> Result<(Combined, Callers), BoxError> {
    boot.reject_former_directories()?;
    let Boot { config, records, seed, now, environment, .. } = boot;
    let (of_replica, of_register) = Write::split(records);
    // The stored entries count as applied, so that the replica does not read them again.
    let mut last = Index(0);
    for record in &of_replica {
        if let primary::Record::Stored { last: position } = record {
            last = position.index;
        }
    }
    let replica = primary::Replica::new(settings, of_replica, last, seed, now)?;

    let nodes = || config.peers.keys().copied();
    let mut register = None;
    if authority == Authority::Register {
        let voters = Majority::new(nodes())?;
        let settings = paxos::Config::new(config.node);
        register = Some(paxos::Register::new(settings, voters, of_register, seed, now)?);
    }
    let first_roles = Roles::new(nodes().min().unwrap_or(config.node), nodes());
    let callers = Callers::new(settings, environment, replica.status(), first_roles.clone());
    Ok((Combined::new(replica, register, first_roles, now), callers))
}
