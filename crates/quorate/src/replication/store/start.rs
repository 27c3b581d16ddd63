//! Starts a hosted store: finds its peers, builds its core, and spawns the periodic tasks.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::{BytesMut, NodeId, Wire as _};
use quorate_replication::leaderless::{self, ConfigError, Record};
use quorate_transport::directory::StartError;
use quorate_wal::data_dir::OnRollback;

use super::Store;
use super::addresses::Addresses;
use super::agreement::LAYOUT_KEY;
use super::callers::Callers;
use super::peers::{Peers, View};
use crate::replication::watch;
use crate::running::{CoreConfig, Running};
use crate::server::config::name_with_ids;

pub(super) async fn launch(
    config: CoreConfig,
    mut settings: leaderless::Config,
) -> Result<Store, StartError> {
    if let Err(ConfigError::Invalid { key, rule }) = settings.check() {
        return Err(StartError::Invalid { key, reason: rule.to_owned() });
    }
    settings.reserved_key = Some(LAYOUT_KEY);

    let mut core_config = settings.clone();
    let sender = watch::Sender::new(View::default());
    let view = sender.subscribe();

    let saved = Addresses::load(&config.place()).unwrap_or_default();
    let host_config = with_rollback_check(config.clone(), &saved);
    let protocol = name_with_ids("store", &settings.replicas);
    let running = Running::start_streaming(host_config, &protocol, move |boot, records| {
        core_config.has_lost_records |= config.accept_lost_records;

        let request_timeout = core_config.request_timeout;
        let mut core = leaderless::Store::new(core_config, records, boot.seed, boot.now)?;

        let peers = Peers::new(config, boot.environment.clone(), saved, sender);
        let mut callers = Callers::new(request_timeout, boot.environment, peers);
        inspect(&mut core, &mut callers);
        Ok((core, callers))
    });
    let running = running.await?;

    // Keep checking, because a peer that can reveal a rollback may connect at any time.
    running.each_second(|core, callers, _| inspect(core, callers));

    let store = Store { running, settings: Arc::new(settings), view, changing: Arc::default() };
    store.running.spawn(follow_layouts);
    store.running.spawn(|running| Store { running, ..store.clone() }.keep_advancing());
    Ok(store)
}

/// Makes the host ask the present members for a rollback, which it does before it reads the log.
fn with_rollback_check(mut config: CoreConfig, saved: &Addresses) -> CoreConfig {
    let own_entry = config.peers.remove_entry(&config.node);
    config.peers = saved.peers(&config.peers);
    // A removed node still listens.
    config.peers.extend(own_entry);

    // After a rollback, the host appends one of these records instead of emptying the log, because
    // the log may hold the only copy of some writes.
    for peer in config.peers.keys().chain(&saved.removed) {
        // With any witness but itself, a core that was once alone waits for a newer layout.
        let witness = match config.peers.len() {
            1 => config.node,
            _ if *peer == config.node => UNKNOWN_WITNESS,
            _ => *peer,
        };
        let mut record = BytesMut::new();
        Record::went_back(witness).encode(&mut record);
        config.rollback_records.insert(*peer, record.into());
    }
    config.on_rollback = OnRollback::Rebuild;
    config
}

fn inspect(core: &mut leaderless::Store, callers: &mut Callers) {
    callers.check_directory(core);
    callers.report_rollback(core);
    callers.peers.follow(core);
    callers.peers.save();
}

/// The core adopts the layouts of its peers without an event.
async fn follow_layouts(running: Running<leaderless::Store, Callers>) {
    loop {
        running.runtime().sleep(FOLLOW_INTERVAL).await;
        _ = running.post(|core, callers, _| callers.peers.follow(core));
    }
}

/// A new member may be refused for this long.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

/// Stands for a witness that neither the settings nor the old copy list.
const UNKNOWN_WITNESS: NodeId = NodeId(u64::MAX);
