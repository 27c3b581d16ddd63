//! The first process. It starts all others, relays their connections, watches them and breaks them.

mod actions;
mod children;
mod data;
mod files;
mod network;
mod server;
mod state;
mod watch;
mod wiring;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_replication::primary::Index;
use quorate_systems::{Failure, claim, report};
use quorate_wal::Directory;
use rustix::process::{Resource, getrlimit};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) use self::actions::{Action, Canary, Target};
use self::children::Children;
use self::network::Network;
pub(crate) use self::server::serve;
use self::state::View;
use self::wiring::Wiring;
use crate::clients::Clients;
use crate::clock::WallTime;
use crate::database::{Answer, Database, Query};
use crate::ledger::Audit;
use crate::plan::{Name, Port, Tier};
use crate::process::client_config;

/// A running shop. Dropping it ends all processes, and removes temporary data.
pub(crate) struct Console {
    // Fields are dropped in this order, so no process writes into a removed directory.
    _tasks: JoinSet<()>,
    shop: Arc<Shop>,
    logs: PathBuf,
    _lock: quorate_systems::DirectoryLock,
    _temporary: Option<TempDir>,
}

pub(crate) struct Options {
    /// The executable of the processes.
    pub(crate) program: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) data: Option<PathBuf>,
    pub(crate) rate: u32,
    pub(crate) zipkin: Option<String>,
}

/// The part of the console that its tasks share. Its own calls pass through no relay.
pub(crate) struct Shop {
    data: PathBuf,
    wiring: Wiring,
    network: Network,
    children: Mutex<Children>,
    view: Mutex<View>,
    /// Held while a change of the configuration is in progress, so that two do not mix.
    configuring: tokio::sync::Mutex<()>,
    config: quorate::coordination::Client,
    pub(crate) database: Database,
    pub(crate) clients: Arc<Clients>,
}

impl Console {
    /// Returns when all processes are ready, and the clients have begun.
    pub(crate) async fn start(options: Options) -> Result<Self, Failure> {
        let temporary = match options.data {
            Some(_) => None,
            None => Some(TempDir::with_prefix("quorate-shop")?),
        };
        let data = options.data.as_deref().or_else(|| temporary.as_ref().map(TempDir::path));
        let data = std::path::absolute(data.ok_or("the shop has no directory")?)?;
        let lock = claim(&data, "the shop")?;
        data::check(&data)?;
        let logs = data.join(LOGS);
        Directory::new(&logs).map_err(|error| format!("cannot use {}: {error}", logs.display()))?;

        if let Some(files) = getrlimit(Resource::Nofile).current.filter(|files| *files < FILES_MIN)
        {
            report(format_args!(
                "warning: `ulimit -n` is {files}, and faults may need {FILES_MIN}"
            ));
        }
        let network = Network::start()?;
        let wiring = Wiring::new(&options, &data, &network)?;
        let shop = Arc::new(Shop {
            children: Mutex::new(Children::new(options.program, data.clone())),
            view: Mutex::default(),
            configuring: tokio::sync::Mutex::default(),
            config: quorate::coordination::Client::new(client_config(wiring.direct(Tier::Config)))?,
            database: Database::new(wiring.direct(Tier::Database), None)?,
            clients: Arc::new(Clients::new(wiring.address(Name::BALANCER, Port::Service))),
            data,
            wiring,
            network,
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shop).watch());
        tasks.spawn(Arc::clone(&shop.clients).run());
        let console = Self { _tasks: tasks, shop, logs, _lock: lock, _temporary: temporary };
        console.shop.open().await?;
        console.shop.clients.set_rate(options.rate);
        Ok(console)
    }

    pub(crate) fn shop(&self) -> &Arc<Shop> {
        &self.shop
    }

    /// Returns the address of the balancer.
    pub(crate) fn address(&self) -> SocketAddr {
        self.shop.wiring.address(Name::BALANCER, Port::Service)
    }

    pub(crate) fn logs(&self) -> &Path {
        &self.logs
    }
}

impl Shop {
    pub(crate) async fn audit(&self) -> Result<Audit, Failure> {
        let read = self.database.read(Index(0), Query::Audit).await?;
        match read.answer {
            Answer::Audit(audit) if !read.as_of.is_stale(WallTime::now()) => Ok(audit),
            _ => Err("no replica of the database is up to date".into()),
        }
    }

    async fn open(&self) -> Result<(), Failure> {
        for name in Name::all().into_iter().filter(|name| !name.tier.is_canary()) {
            self.children.lock().start(self.wiring.settings(name))?;
        }
        let began = Instant::now();
        let mut is_configured = false;
        let mut notice_after = START_NOTICE;
        loop {
            sleep(START_POLL).await;
            if let Some(failure) = self.children.lock().first_failure() {
                return Err(failure.into());
            }
            let unready = self.view.lock().first_unready();
            if unready.is_none() && is_configured {
                return Ok(());
            }
            if !is_configured && self.leader_of(Tier::Config).is_some() {
                is_configured = self.reset_configuration().await.is_ok();
            }
            let name = unready.map_or_else(|| "config".to_owned(), |name| name.to_string());
            if began.elapsed() > START_WITHIN {
                let advice = "with --data DIR, its log stays in DIR/logs";
                return Err(format!("{name} is not ready after {START_WITHIN:?}: {advice}").into());
            }
            if began.elapsed() > notice_after {
                notice_after += START_NOTICE;
                report(format_args!("waiting for {name}"));
            }
        }
    }
}

impl Drop for Console {
    /// Tasks may hold the shop for a moment longer, but its processes must end now.
    fn drop(&mut self) {
        self.shop.children.lock().end_all();
    }
}

/// Each relayed connection takes two file descriptors of the console.
const FILES_MIN: u64 = 4096;
const LOGS: &str = "logs";
const START_NOTICE: Duration = Duration::from_secs(15);
const START_POLL: Duration = Duration::from_millis(100);
/// The database reads its whole log at a start.
const START_WITHIN: Duration = Duration::from_secs(120);
