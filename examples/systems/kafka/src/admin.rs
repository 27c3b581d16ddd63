//! The requests of `--join` and `--remove-broker` to a running cluster.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, MetadataRequest, UnregisterBrokerRequest};
use kafka_protocol::protocol::Request;
use quorate::{Client, ClientConfig, ClusterId, Config, Node};
use quorate_systems::{Failure, say};
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use crate::api::text;
use crate::broker::CATALOG;
use crate::catalog::{Catalog, Endpoint};
use crate::client;
use crate::errors::Error;

/// Asks the broker at `bootstrap` to add `node`, whose peers reach it at `own`.
pub(crate) async fn join(
    node: &Node<Catalog>,
    config: &Config,
    own: &Endpoint,
    bootstrap: &Endpoint,
) -> Result<(), Failure> {
    let listener = Listener::default().with_host(text(&own.host)).with_port(own.port);
    let mut request = AddRaftVoterRequest::default().with_listeners(vec![listener]);
    let mut reported = String::new();
    // A broker with entries has joined before. If it was removed since, a restart must not add it.
    while node.status().await.is_ok_and(|status| status.raft.last_index.0 == 0) {
        sleep(POLL_INTERVAL).await;
        let status = node.status().await?;
        let obstacle = if let Some(identity) = find_identity(config).await {
            request.voter_id = status.raft.id.0.try_into()?;
            request.cluster_id = Some(text(&format!("{:016x}", identity.0)));
            match call(bootstrap, &request).await {
                Ok(response) => {
                    let message = response.error_message.unwrap_or_default().to_string();
                    match Error::try_from_code(response.error_code) {
                        None => break,
                        Some(Error::RequestTimedOut) => message,
                        Some(_) => return Err(format!("cannot join: {message}").into()),
                    }
                }
                Err(failure) => failure.to_string(),
            }
        } else {
            "no other broker of --peers has answered; with TLS, use `quorate add`".to_owned()
        };
        if obstacle != reported {
            warn!("{}: waiting to join: {obstacle}", status.raft.id);
            reported = obstacle;
        }
    }
    Ok(())
}

/// Asks the peers for their cluster as a client, because they admit no peer that is not added.
async fn find_identity(config: &Config) -> Option<ClusterId> {
    let statuses = config.peers.values().map(async |address| {
        let mut of_client = ClientConfig::new([address]);
        of_client.part = Some(CATALOG.to_owned());
        Client::<()>::new(of_client).ok()?.status().await.ok()
    });
    join_all(statuses).await.into_iter().find_map(|status| status?.identity)
}

/// Removes the broker `id`, and prints the progress.
pub(crate) async fn remove(id: i32, bootstrap: &Endpoint) -> Result<(), Failure> {
    // The first broker may be the one that leaves.
    let mut brokers = VecDeque::from([bootstrap.clone()]);
    let metadata = MetadataRequest::default().with_topics(Some(Vec::new()));
    for listed in call(bootstrap, &metadata).await?.brokers {
        let port = listed.port.try_into()?;
        brokers.push_back(Endpoint { host: listed.host.to_string(), port });
    }

    let request = UnregisterBrokerRequest::default().with_broker_id(id.into());
    let mut printed = String::new();
    let mut printed_at = Instant::now();
    let mut failures = 0;
    loop {
        let progress = match call(&brokers[0], &request).await {
            Ok(response) => {
                let message = response.error_message.unwrap_or_default().to_string();
                match Error::try_from_code(response.error_code) {
                    None => break,
                    Some(Error::ReassignmentInProgress) => Ok(message),
                    Some(Error::RequestTimedOut) => Err(message),
                    Some(_) => return Err(message.into()),
                }
            }
            Err(failure) => Err(failure.to_string()),
        };

        match progress {
            Ok(line) => {
                failures = 0;
                if line != printed {
                    say(&line);
                    printed = line;
                    printed_at = Instant::now();
                } else if printed_at.elapsed() >= SILENCE_MAX {
                    say("still waiting: see the brokers' output for bad disks or missing leaders");
                    printed_at = Instant::now();
                }
            }
            Err(cause) if failures >= FAILURES_MAX => {
                return Err(format!("{cause}; {CONTINUES}").into());
            }
            Err(cause) => {
                failures += 1;
                if failures == brokers.len() {
                    say(format_args!("retrying: {cause}"));
                }
                brokers.rotate_left(1);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    say(format_args!("broker {id:x} is removed"));
    Ok(())
}

async fn call<R: Request>(to: &Endpoint, request: &R) -> Result<R::Response, Failure> {
    let calling = async {
        let mut outcome = Err("the name has no address".into());
        for address in lookup_host((to.host.as_str(), to.port)).await? {
            outcome = client::call(address, request).await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    };
    let outcome = timeout(CALL_MAX, calling).await.unwrap_or_else(|late| Err(late.into()));
    outcome.map_err(|cause| format!("no broker answers clients at {to}: {cause}").into())
}

pub(crate) const CONTINUES: &str =
    "a removal that has begun continues, and the same command shows its progress";

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const SILENCE_MAX: Duration = Duration::from_secs(60);
const CALL_MAX: Duration = Duration::from_secs(15);

/// At least 30 s, which outlast an election or a restart.
const FAILURES_MAX: usize = 120;
