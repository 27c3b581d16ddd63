//! The settings and the start of one child process.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate::{ClientConfig, NodeId};
use quorate_harness::end_with_parent;
use quorate_systems::{Failure, bind, with_causes};
use serde::{Deserialize, Serialize};

use crate::monitor::{self, Meter, Observed};
use crate::plan::{Name, Port, Tier};
use crate::proxy::Identity;
use crate::{
    app, cache, config, database, proxy, queue, recommender, scheduler, telemetry, worker,
};

/// Everything that a process knows at its start. It arrives on the standard input, so that no
/// file and no argument has a private key.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Settings {
    pub(crate) name: Name,
    pub(crate) directory: PathBuf,
    pub(crate) ports: BTreeMap<Port, SocketAddr>,
    pub(crate) callees: Vec<Callee>,
    /// Only for proxies.
    pub(crate) identity: Option<Identity>,
    /// Only for the caches and their callers.
    pub(crate) gossip: Option<Gossip>,
    pub(crate) zipkin: Option<String>,
    /// Only for the canary: it is a broken release.
    pub(crate) is_failing: bool,
}

/// Another process, and the address at which this one reaches it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Callee {
    pub(crate) name: Name,
    pub(crate) address: SocketAddr,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Gossip {
    pub(crate) listen: SocketAddr,
    /// The address at which the other members reach this one.
    pub(crate) advertised: SocketAddr,
    pub(crate) seeds: Vec<SocketAddr>,
    pub(crate) keyring: String,
}

impl Settings {
    pub(crate) fn callees_in(&self, tier: Tier) -> impl Iterator<Item = Callee> {
        self.callees.iter().copied().filter(move |callee| callee.name.tier == tier)
    }

    /// Returns the members of the own tier, including this one.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, SocketAddr> {
        let own = Callee { name: self.name, address: self.ports[&Port::Peer] };
        let members = self.callees_in(self.name.tier).chain([own]);
        members.map(|member| (member.name.member_id(), member.address)).collect()
    }

    /// Returns the configuration of a member of a tier that runs Raft.
    pub(crate) fn node_config(&self) -> quorate::Config {
        let mut config = quorate::Config::new(self.name.member_id(), &self.directory, self.peers());
        config.client_address = Some(self.ports[&Port::Service].to_string());
        // Their states are those of the crates, so the members need not hash their executable.
        config.program = Some(1);
        config
    }

    /// Returns the configuration of a client of a tier that runs Raft.
    pub(crate) fn client_config(&self, tier: Tier) -> ClientConfig {
        client_config(self.callees_in(tier))
    }

    /// Opens the port for monitoring.
    pub(crate) fn monitor(&self, observed: Arc<impl Observed>) -> Result<(), Failure> {
        tokio::spawn(monitor::serve(bind(self.ports[&Port::Admin])?, observed));
        Ok(())
    }
}

pub(crate) fn client_config(members: impl Iterator<Item = Callee>) -> ClientConfig {
    let mut config = ClientConfig::new(members.map(|member| member.address));
    config.timeout = CLIENT_TIMEOUT;
    config
}

/// Runs the process until it fails, or until its parent ends.
pub(crate) async fn run() -> Result<(), Failure> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let settings: Settings = serde_json::from_str(&line)
        .map_err(|_| "only the shop starts this command: run `shop` without arguments")?;
    end_with_parent();
    telemetry::start(&settings.name.to_string(), settings.zipkin.as_deref())?;
    tracing::info!(process = %settings.name, "starting");

    let meter = Meter::default();
    let result = match settings.name.tier {
        Tier::Config => config::run(&settings).await,
        Tier::Database => database::run(&settings, meter).await,
        Tier::Queue => queue::run(&settings).await,
        Tier::Cache => cache::run(&settings, meter).await,
        Tier::Recommender => recommender::run(&settings, meter).await,
        Tier::App | Tier::Canary => app::run(&settings, meter).await,
        Tier::Worker => worker::run(&settings, meter).await,
        Tier::Scheduler => scheduler::run(&settings).await,
        Tier::Balancer | Tier::AppSidecar | Tier::CanarySidecar | Tier::RecommenderSidecar => {
            proxy::run(&settings, meter).await
        }
    };
    if let Err(failure) = result {
        // Returning the error would add a line to the log that is no JSON.
        tracing::error!("{}", with_causes(&*failure));
        std::process::exit(1);
    }
    Ok(())
}

/// Outlasts an election. A member that hangs costs a quarter of it.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(4);
