//! Brokers join and leave, by `AddRaftVoter` and `UnregisterBroker`, or by the tool `quorate`. All
//! requests can be repeated.

use std::time::Duration;

use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use quorate::host::MemberChange;
use quorate::{NodeId, Status, StopError};
use tokio::time::{sleep, timeout};

use super::topics::execute;
use crate::broker::{Broker, unavailable};
use crate::catalog::{BrokerChange, Endpoint, Phase, Topology, TopologyChange};
use crate::errors::{Error, Refusal, code_of, message_of};

pub(super) async fn add(broker: &Broker, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let outcome = try_add(broker, &request).await;
    AddRaftVoterResponse::default()
        .with_error_code(code_of(&outcome))
        .with_error_message(message_of(&outcome))
}

/// Answers error 60, with the progress as its message, until the broker is removed.
pub(super) async fn remove(
    broker: &Broker,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let outcome = try_remove(broker, &request).await;
    UnregisterBrokerResponse::default()
        .with_error_code(code_of(&outcome))
        .with_error_message(message_of(&outcome))
}

/// Makes a change that an administrator has asked the host for, and waits until it is complete.
pub(crate) async fn change(broker: &Broker, change: MemberChange) -> Result<(), String> {
    let (MemberChange::Add { node, .. } | MemberChange::Remove { node, .. }) = change;
    if i32::try_from(node.0).is_err() {
        return Err(format!("the id of a broker is at most {}", i32::MAX));
    }

    let outcome = match change {
        MemberChange::Add { address, .. } => admit(broker, node, &address).await,
        MemberChange::Remove { .. } => drain_to_the_end(broker, node).await,
    };
    message_of(&outcome).map_or(Ok(()), |message| Err(message.to_string()))
}

async fn drain_to_the_end(broker: &Broker, id: NodeId) -> Result<(), Refusal> {
    let mut outcome = drain(broker, id).await;
    while code_of(&outcome) == Error::ReassignmentInProgress.code() {
        sleep(POLL_INTERVAL).await;
        outcome = drain(broker, id).await;
    }

    // A broker that has removed itself cannot read the catalog anymore.
    if id == broker.id
        && let Ok(Err(StopError::Removed)) = timeout(ENDING_MAX, broker.node.stopped()).await
    {
        return Ok(());
    }
    outcome
}

async fn try_add(broker: &Broker, request: &AddRaftVoterRequest) -> Result<(), Refusal> {
    check_no_certificate_needed(broker)?;
    let id = node_id(request.voter_id)?;
    let [listener] = &request.listeners[..] else {
        return Err(Refusal::new(Error::InvalidRequest, "a broker has one address for its peers"));
    };
    let address = Endpoint { host: listener.host.to_string(), port: listener.port }.to_string();
    address.parse::<Endpoint>().map_err(|advice| Refusal::new(Error::InvalidRequest, advice))?;
    if request.cluster_id.as_deref().is_some_and(|cluster| cluster != broker.cluster_id()) {
        let message = "--bootstrap and --peers name different clusters";
        return Err(Refusal::new(Error::InconsistentClusterId, message));
    }

    let added = timeout(ADDING_MAX, admit(broker, id, &address)).await;
    added
        .map_err(|_| Refusal::new(Error::RequestTimedOut, format!("{address} does not vote yet")))?
}

/// Adds the broker `id`, and waits until it votes.
async fn admit(broker: &Broker, id: NodeId, address: &str) -> Result<(), Refusal> {
    let status = current_status(broker).await?;
    for member in status.membership.nodes() {
        let Some(known) = status.addresses.get(&member) else { continue };
        // `Node::add` would change the address, and so cut the member off.
        if (member == id) != (known == address) {
            let message = format!(
                "broker {0:x} is a member at {known}: use another id and address, or first run \
                 --remove-broker {0:x}",
                member.0
            );
            return Err(Refusal::new(Error::DuplicateVoter, message));
        }
    }
    if status.membership.contains(id) {
        return Ok(());
    }

    broker.change_topology(TopologyChange::Broker { id, change: BrokerChange::Admit }).await?;
    broker.node.add(id, address).await.map_err(unavailable)
}

async fn try_remove(broker: &Broker, request: &UnregisterBrokerRequest) -> Result<(), Refusal> {
    check_no_certificate_needed(broker)?;
    drain(broker, node_id(request.broker_id.0)?).await
}

/// Fails with `ReassignmentInProgress` until the broker `id` is removed.
async fn drain(broker: &Broker, id: NodeId) -> Result<(), Refusal> {
    let is_in_raft = current_status(broker).await?.membership.contains(id);
    let topology = broker.topology();
    match topology.phase(id) {
        Some(Phase::Removed) if !is_in_raft => return Ok(()),
        None if !is_in_raft && !topology.brokers.contains_key(&id) => {
            let message = format!("the cluster has no broker {:x} (ids are hexadecimal)", id.0);
            return Err(Refusal::new(Error::BrokerIdNotRegistered, message));
        }
        _ => check_copies(&topology, id)?,
    }

    if topology.is_staying(id) {
        let mut others = broker.members();
        others.retain(|other| *other != id);
        let change = BrokerChange::Drain(topology.plan_drain(&others)?);
        execute(broker, TopologyChange::Broker { id, change }, false).await?;
    }
    Err(Refusal::new(Error::ReassignmentInProgress, progress(&broker.topology(), id)))
}

fn check_no_certificate_needed(broker: &Broker) -> Result<(), Refusal> {
    if !broker.requires_tls {
        return Ok(());
    }
    broker.report("refused to change the brokers for a client without a certificate");
    let message = "with TLS, a change of the brokers needs a certificate: use `quorate add` after \
                   a start with only --join, or `quorate remove`";
    Err(Refusal::new(Error::ClusterAuthorizationFailed, message))
}

fn check_copies(topology: &Topology, id: NodeId) -> Result<(), Refusal> {
    if topology.is_up(id) {
        return Ok(());
    }
    for log in topology.logs_at(id) {
        if log.has_had_leader() && log.roles.in_sync == [id].into() {
            let message = format!(
                "broker {:x} is down, and has the only in-sync copy of {log}: start it; or accept \
                 the loss by --take-over at another replica, or by deleting the topic",
                id.0
            );
            return Err(Refusal::new(Error::NotEnoughReplicas, message));
        }
    }
    Ok(())
}

fn progress(topology: &Topology, id: NodeId) -> String {
    let left = topology.logs_at(id).count();
    let mut parts = Vec::new();
    let missing = if left == 0 {
        parts.push("leaving Raft, which needs a majority of the other brokers".to_owned());
        topology.down.iter().copied().find(|other| *other != id)
    } else {
        parts.push(format!("replicas left: {left}"));
        topology.logs_at(id).find_map(|log| topology.missing_broker(log))
    };

    match missing {
        Some(other) if other == id => {
            parts.push("waiting for a failover: if this lasts, see the brokers' output".to_owned());
        }
        Some(other) => parts.push(format!("broker {:x} is down: start or remove it", other.0)),
        // Nothing needs the operator.
        None => {}
    }
    parts.extend(topology.due_moves().map(|log| format!("moving {log}")));
    parts.join("; ")
}

async fn current_status(broker: &Broker) -> Result<Status, Refusal> {
    if !broker.try_refresh().await {
        return Err(unavailable("a majority of the brokers must run"));
    }
    broker.node.status().await.map_err(unavailable)
}

fn node_id(id: i32) -> Result<NodeId, Refusal> {
    let id = u64::try_from(id).ok().filter(|id| *id > 0);
    id.map(NodeId).ok_or_else(|| Refusal::new(Error::InvalidRequest, "an id is above 0"))
}

/// The addition continues after the response.
const ADDING_MAX: Duration = Duration::from_secs(5);

/// The time between the removal of this broker and the end of its node.
const ENDING_MAX: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(250);
