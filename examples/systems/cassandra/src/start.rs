//! Starts the nodes of this process, and stops them.

use std::convert::Infallible;
use std::future::pending;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_all, try_join_all};
use quorate::host::Founding;
use quorate_systems::{Failure, Interrupt, Layout, Spread, System, say};
use tokio::time::sleep;

use crate::consensus::{configure, recover};
use crate::directory::CATALOG;
use crate::node::{Node, Running};
use crate::origin::Origin;
use crate::ring::NODES_MAX;
use crate::{Arguments, demo, tool};

/// Runs the program until it is interrupted, or a node fails.
pub fn run(arguments: &Arguments) -> ExitCode {
    quorate_systems::run(&arguments.common, demo::run, async |mut interrupt| {
        let Some(tool) = &arguments.tool else { return serve(arguments, interrupt).await };
        tokio::select! {
            outcome = tool::run(tool) => outcome,
            () = interrupt.wait() => Err("interrupted; a move continues: see `status`".into()),
        }
    })
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    let options = &arguments.options;
    if arguments.common.join && options.seed.is_empty() {
        return Err("--join needs --seed, with the --listen address of a running node".into());
    }
    if arguments.common.peers.len() > NODES_MAX {
        return Err(format!("--peers may name at most {NODES_MAX} nodes").into());
    }

    let mut layout = Layout::open(&arguments.common, SYSTEM)?;
    let finding = try_join_all(layout.sites.iter().map(|site| Origin::find(site, options)));
    let origins = tokio::select! {
        origins = finding => origins?,
        () = interrupt.wait() => return Ok(()),
    };
    for (site, origin) in layout.sites.iter_mut().zip(&origins) {
        configure(site, options, origin.metadata.as_deref());
        if arguments.common.id.is_some() {
            // Even on loopback, the cluster may have further members in other processes.
            site.config.founding = Founding::ByInit;
        }
    }
    if arguments.recover {
        let known = |index: usize| origins[index].metadata.as_deref();
        let version = |index: &usize| known(*index).map(|it| it.lineage.head.number);
        let newest = (0..origins.len()).max_by_key(version).unwrap_or(0);
        return recover(&mut layout.sites[newest]).await;
    }

    // A signal waits for the starts, which could otherwise recreate a temporary directory.
    let sites = layout.sites.drain(..).zip(origins);
    let starts = sites.map(|(site, origin)| Running::start(site, origin, options.clone()));
    let mut nodes = Vec::new();
    let mut outcome = Ok(());
    for started in join_all(starts).await {
        match started {
            Ok(node) => nodes.push(node),
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }

    if outcome.is_ok() {
        let greeting = greet(nodes.iter().map(|it| Arc::clone(&it.node)).collect());
        tokio::select! {
            biased;
            never = greeting => match never {},
            ended = supervise(&mut nodes) => outcome = ended,
            () = interrupt.wait() => {}
        }
    }
    join_all(nodes.into_iter().map(Running::stop)).await;
    outcome
}

/// Ends when one node fails, or when all have left the cluster.
async fn supervise(nodes: &mut Vec<Running>) -> Result<(), Failure> {
    while !nodes.is_empty() {
        let (ended, index, _) = select_all(nodes.iter_mut().map(|it| Box::pin(it.ended()))).await;
        ended?;
        nodes.remove(index).stop().await;
    }
    Ok(())
}

/// Prints the addresses at once, and the first command when it would work.
async fn greet(mut nodes: Vec<Arc<Node>>) -> Infallible {
    for node in &nodes {
        say(format_args!("{}  {}", node.id, node.address));
    }
    for node in &nodes {
        while !node.is_gone() && node.check_readiness().await.is_err() {
            sleep(READINESS_POLL_INTERVAL).await;
        }
    }

    if let Some(node) = nodes.drain(..).find(|node| !node.is_gone()) {
        say(format_args!("try: cqlsh {} {}", node.address.ip(), node.address.port()));
    }
    pending().await
}

const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(100);

const SYSTEM: System = System {
    name: "mini-cassandra",
    main_part: CATALOG,
    has_main_subdirectory: true,
    // `Node::found` calls `init`, once it has heard of no cluster.
    founds_at_start: false,
    port: 9042,
    authenticates_clients: false,
    spread: Spread::Hosts,
};
