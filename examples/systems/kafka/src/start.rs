//! Starts the brokers of this process, and stops them.

use std::process::ExitCode;

use futures::future::join_all;
use quorate_systems::{Failure, Interrupt, Layout, Spread, System, say};
use tokio::sync::watch;

use crate::broker::{CATALOG, Starting, recover};
use crate::{Arguments, admin, demo};

/// Runs the program until it is interrupted, or a broker fails.
pub fn run(arguments: &Arguments) -> ExitCode {
    quorate_systems::run(&arguments.common, demo::run, async |it| serve(arguments, it).await)
}

async fn serve(arguments: &Arguments, mut interrupt: Interrupt) -> Result<(), Failure> {
    let common = &arguments.common;
    if let (Some(id), Some(bootstrap)) = (arguments.remove_broker, &arguments.options.bootstrap) {
        return tokio::select! {
            outcome = admin::remove(id, bootstrap) => outcome,
            () = interrupt.wait() => Err(format!("interrupted: {}", admin::CONTINUES).into()),
        };
    }

    if common.peers.iter().any(|(id, _)| i32::try_from(id.0).is_err()) {
        return Err("the id of a broker is at most 7fffffff".into());
    }
    let system = System {
        name: "mini-kafka",
        main_part: CATALOG,
        has_main_subdirectory: true,
        // Kafka needs `kafka-storage format`.
        founds_at_start: false,
        port: 9092,
        authenticates_clients: false,
        spread: Spread::Ports,
    };
    let mut layout = Layout::open(common, system)?;
    if arguments.recover {
        return tokio::select! {
            outcome = recover(layout.sites.remove(0)) => outcome,
            () = interrupt.wait() => Err("the recovery was interrupted".into()),
        };
    }

    let mut brokers = Vec::new();
    for site in layout.sites.drain(..) {
        brokers.push(Starting::new(site, arguments.options.clone()).await?);
    }
    for broker in &brokers {
        say(format_args!("{}  {}", broker.id, broker.endpoint));
    }
    say(format_args!("try: echo hello | kcat -b {} -P -t greetings", brokers[0].endpoint));

    let must_stop = watch::Sender::new(false);
    let stopping = || async { _ = must_stop.subscribe().wait_for(|must_stop| *must_stop).await };
    let run = async |broker: Starting| {
        // Brokers in one process stop together, so no other one could lead.
        let outcome = broker.run(stopping(), common.id.is_some()).await;
        must_stop.send_replace(true);
        outcome
    };
    let signals = async {
        tokio::select! {
            () = interrupt.wait() => {}
            () = stopping() => {}
        }
        must_stop.send_replace(true);
    };
    let (outcomes, ()) = tokio::join!(join_all(brokers.into_iter().map(run)), signals);
    outcomes.into_iter().collect()
}
