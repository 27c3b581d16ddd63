//! Starts the nodes of this process, and stops them.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate::{Host, StopError, Tuning};
use quorate_redb::Redb;
use quorate_shards::Shards;
use quorate_systems::{Failure, Interrupt, Layout, Site, Spread, System};
use quorate_systems::{accept, check_backup, say, with_causes};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use crate::node::{Node, remove_dropped_tables, report_readiness, wait_until_usable};
use crate::{Arguments, demo, session};

/// Runs the program until it is interrupted, or a node fails.
pub fn run(arguments: &Arguments) -> ExitCode {
    quorate_systems::run(&arguments.common, demo::run, async |it| serve(arguments, it).await)
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    if let Some(file) = &arguments.restore {
        check_backup(file, SYSTEM)?;
    }
    let mut layout = Layout::open(&arguments.common, SYSTEM)?;

    // A signal waits for the starts, which could otherwise recreate a temporary directory.
    let starts = layout.sites.drain(..).map(|site| Running::start(site, arguments));
    let mut nodes = Vec::new();
    let mut outcome = Ok(());
    for started in join_all(starts).await {
        match started {
            Ok(node) => nodes.push(node),
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }

    let hosts: Vec<Host> = nodes.iter().map(|it| it.host.clone()).collect();
    if outcome.is_ok() {
        for running in &nodes {
            say(format_args!("{}  {}", running.node.id, running.address));
        }
        let greeting = greet(Arc::clone(&nodes[0].node), nodes[0].address);
        tokio::select! {
            Err(failure) = greeting => outcome = Err(failure),
            ended = try_join_all(nodes.into_iter().map(Running::end)) => outcome = ended.map(drop),
            () = interrupt.wait() => {}
        }
    }
    join_all(hosts.iter().map(Host::stop)).await;
    outcome
}

/// A node, with the tasks that serve its clients.
struct Running {
    host: Host,
    node: Arc<Node>,
    address: SocketAddr,
    tasks: JoinSet<()>,
}

impl Running {
    async fn start(site: Site, arguments: &Arguments) -> Result<Self, Failure> {
        if let Some(file) = &arguments.restore {
            site.restore(file)?;
        }
        let host = site.start_host().await?;
        let tune = |config: &mut Tuning| {
            config.max_range_bytes = arguments.max_range_bytes.unwrap_or(config.max_range_bytes);
        };
        let layout = quorate_shards::Layout::ordered();
        let shards = Shards::on_with(&host, SYSTEM.main_part, layout, Redb::new(), tune).await?;

        let options = arguments.transaction_options();
        let mut node = Node::new(host.node(), shards, options, arguments.max_memory_bytes());
        node.requires_tls = site.requires_tls();
        let node = Arc::new(node);
        let listener = site.listener;
        let address = listener.local_addr()?;

        let mut tasks = JoinSet::new();
        tasks.spawn(remove_dropped_tables(Arc::clone(&node)));
        tasks.spawn(report_readiness(Arc::clone(&node)));
        let served = Arc::clone(&node);
        tasks.spawn(accept(listener, move |stream| session::serve(Arc::clone(&served), stream)));
        Ok(Self { host, node, address, tasks })
    }

    /// Waits until the node has stopped by itself, and then closes its connections.
    async fn end(self) -> Result<(), Failure> {
        let id = self.node.id;
        match self.node.shards.stopped().await {
            Ok(()) => {}
            Err(StopError::Removed) => warn!("{id}: removed from the cluster"),
            Err(error) => return Err(format!("{id}: {}", with_causes(&error)).into()),
        }
        sleep(LAST_ANSWERS).await;
        drop(self.tasks);
        Ok(())
    }
}

/// Prints the first command when it would work.
async fn greet(node: Arc<Node>, address: SocketAddr) -> Result<(), Failure> {
    wait_until_usable(&node).await?;
    say(format_args!("try: psql -h {} -p {} -d postgres", address.ip(), address.port()));
    Ok(())
}

/// The time that a removed node has to answer the statement that has removed it.
const LAST_ANSWERS: Duration = Duration::from_millis(200);

const SYSTEM: System = System {
    name: "mini-sql",
    main_part: "tables",
    has_main_subdirectory: false,
    // PostgreSQL needs `initdb`, and CockroachDB `init`.
    founds_at_start: false,
    port: 5432,
    authenticates_clients: false,
    spread: Spread::Ports,
};
