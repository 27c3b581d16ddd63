//! Starts the members of this process, and stops them.

use std::convert::Infallible;
use std::future::pending;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate::{CustomPart, StopError};
use quorate_systems::{Failure, Interrupt, Layout, Site, Spread, System};
use quorate_systems::{accept, check_backup, say, with_causes};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use crate::member::{Member, PART};
use crate::sessions_part::SessionsPart;
use crate::{Arguments, demo, socket};

/// Runs the program until it is interrupted, or a member fails.
pub fn run(arguments: &Arguments) -> ExitCode {
    quorate_systems::run(&arguments.common, demo::run, async |it| serve(arguments, it).await)
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    if let Some(file) = &arguments.restore {
        check_backup(file, SYSTEM)?;
    }
    let mut layout = Layout::open(&arguments.common, SYSTEM)?;

    let mut tasks = JoinSet::new();
    let mut members = Vec::new();
    let running = async {
        for site in layout.sites.drain(..) {
            members.push(start_member(site, arguments, &mut tasks).await?);
        }
        let endings = try_join_all(members.iter().map(|member| wait_for_end(member)));
        tokio::select! {
            ended = endings => ended.map(drop),
            never = greet(&members) => match never {},
            () = interrupt.wait() => Ok(()),
        }
    };
    let result = running.await;
    // The ports stay open meanwhile, so that open requests get their answers.
    join_all(members.iter().map(|member| member.host.stop())).await;
    result
}

async fn start_member(
    site: Site,
    arguments: &Arguments,
    tasks: &mut JoinSet<()>,
) -> Result<Arc<Member>, Failure> {
    if let Some(file) = &arguments.restore {
        site.restore(file)?;
    }
    let host = site.start_host().await?;
    let Site { listener, .. } = site;
    let member = Member::start(host, listener.local_addr()?, arguments.settings(), tasks).await?;
    CustomPart::on(&member.host, "sessions", SessionsPart(Arc::clone(&member))).await?;

    let served = Arc::clone(&member);
    tasks.spawn(accept(listener, move |stream| socket::serve(Arc::clone(&served), stream)));
    Ok(member)
}

/// Prints the addresses, and the first command when it would work.
async fn greet(members: &[Arc<Member>]) -> Infallible {
    for member in members {
        say(format_args!("{}  {}", member.id, member.address));
    }
    while !members.iter().all(|member| member.is_serving()) {
        sleep(Duration::from_millis(20)).await;
    }
    let addresses: Vec<_> = members.iter().map(|member| member.address.to_string()).collect();
    say(format_args!("try: zkCli.sh -server {} create /greeting hello", addresses.join(",")));
    pending().await
}

async fn wait_for_end(member: &Member) -> Result<(), Failure> {
    let id = member.id;
    match member.node.stopped().await {
        Ok(()) => {}
        Err(StopError::Removed) => warn!("{id}: removed from the cluster"),
        Err(error) => return Err(format!("{id}: {}", with_causes(&error)).into()),
    }
    Ok(())
}

const SYSTEM: System = System {
    name: "mini-zookeeper",
    main_part: PART,
    has_main_subdirectory: false,
    founds_at_start: true,
    port: 2181,
    authenticates_clients: false,
    spread: Spread::Ports,
};
