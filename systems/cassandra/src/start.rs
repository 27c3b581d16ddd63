//! Starts the nodes of this process, and stops them.

use std::process::ExitCode;

use futures::future::{join_all, select_all};
use quorate_systems::{Failure, Interrupt, Layout, Spread, System, say};

use crate::node::Running;
use crate::ring::NODES_MAX;
use crate::{Arguments, demo};

/// Runs the program until it is interrupted, or a node fails.
#[must_use]
pub fn run(arguments: &Arguments) -> ExitCode {
    quorate_systems::run(&arguments.common, async |mut interrupt| {
        if !arguments.common.demo {
            return serve(arguments, interrupt).await;
        }
        tokio::select! {
            result = demo::run() => result,
            () = interrupt.wait() => Err("the demo was interrupted".into()),
        }
    })
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    if arguments.common.join {
        return Err("--join is not supported: the nodes of a cluster are fixed".into());
    }
    if arguments.common.peers.len() > NODES_MAX {
        return Err(format!("--peers may name at most {NODES_MAX} nodes").into());
    }
    let mut layout = Layout::open(&arguments.common, SYSTEM)?;
    let mut nodes = Vec::new();
    let serving = async {
        for site in layout.sites.drain(..) {
            nodes.push(Running::start(site, arguments.options.clone()).await?);
        }
        for Running { node, .. } in &nodes {
            say(format_args!("{}  {}", node.id, node.address));
        }
        let first = nodes[0].node.address;
        say(format_args!("try: cqlsh {} {}", first.ip(), first.port()));
        // A signal waits for the start, which could otherwise recreate a temporary directory.
        let failures = select_all(nodes.iter_mut().map(|it| Box::pin(it.failure())));
        tokio::select! {
            (failure, ..) = failures => Err(failure),
            () = interrupt.wait() => Ok(()),
        }
    };
    let outcome = serving.await;
    join_all(nodes.into_iter().map(Running::stop)).await;
    outcome
}

const SYSTEM: System = System {
    name: "mini-cassandra",
    port: 9042,
    authenticates_clients: false,
    spread: Spread::Hosts,
};
