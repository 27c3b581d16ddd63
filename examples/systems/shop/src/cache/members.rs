//! The member list that tells the applications which shards run.

use std::net::UdpSocket;
use std::time::Duration;

use quorate_pool::quorate_membership::{Cluster, Config};
use quorate_systems::Failure;

use crate::process::Settings;

pub(super) fn join(settings: &Settings) -> Result<Cluster, Failure> {
    let gossip = settings.gossip.as_ref().ok_or("the settings have no address for gossip")?;
    let mut config = Config::new(settings.name.gossip_id(), gossip.advertised);
    config.keyring = Some(gossip.keyring.parse()?);
    config.probe_interval = PROBE_INTERVAL;
    let socket = UdpSocket::bind(gossip.listen)?;
    let log = |change| tracing::info!(%change, "the members have changed");
    Ok(Cluster::join("shop", config, socket, &gossip.seeds, log)?)
}

/// An answer may take half of it, which covers a slow link.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
