//! The events and spans of the feature `tracing`. None has a command, a query or a key.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_consensus::raft;
use quorate_core::NodeId;
use quorate_transport::rpc;
use tracing::field::{Empty, display};
use tracing::{Span, debug_span, error, info, info_span, warn};

use crate::engine::admin::meter::Kind;
use crate::engine::admin::status::Status;
use crate::engine::client::ClientError;
use crate::engine::config::HELD;
use crate::engine::config::NodeConfig;
use crate::engine::error::StopError;
use crate::engine::protocol::calls::Operation;
use crate::engine::protocol::relay::{Event, Relay};
use crate::engine::server::service::Backend;

/// Reports an event of the core, if it concerns an operator.
pub(crate) fn report(relay: &Relay, event: &Event) {
    let Some(raft) = relay.raft() else { return };
    let node = raft.status().id.0;
    match event {
        Event::Identified(identity) => {
            let cluster = format!("{:#x}", identity.id);
            info!(target: TARGET, node, %cluster, "cluster found");
        }
        Event::Raft(raft::Event::RoleChanged { role, term }) => {
            info!(target: TARGET, node, %role, term = term.0, "role changed");
        }
        Event::Raft(raft::Event::LeaderChanged { leader: Some(leader), term }) => {
            info!(target: TARGET, node, leader = leader.0, term = term.0, "leader changed");
        }
        Event::Raft(raft::Event::LeaderChanged { leader: None, term }) => {
            info!(target: TARGET, node, term = term.0, "leader lost");
        }
        Event::Raft(raft::Event::MembershipChanged { index }) => {
            let members = raft.membership();
            info!(target: TARGET, node, %members, index = index.0, "members changed");
        }
        Event::Raft(raft::Event::LogRefilled) | Event::DoubtEnded => {
            info!(target: TARGET, node, "log complete again");
        }
        _ => {}
    }
}

/// Reports each problem in the status of `node` when it appears, and when it ends.
pub(crate) async fn report_changes(node: &impl Backend) {
    let Ok(mut status) = node.status().await else { return };
    let id = node.authorizer().node.0;
    let Status { raft, torn_bytes, client_address, http_address, .. } = status;
    let clients = client_address.map(display);
    let http = http_address.map(display);
    let last_index = raft.last_index.0;
    info!(target: TARGET, node = id, last_index, torn_bytes, clients, http, "node started");

    let mut known = BTreeSet::new();
    let mut earlier_brief_problems = BTreeSet::new();
    loop {
        // Every first start has brief holds and problems with peers, so these must be seen twice.
        let mut present = own_problems_of(&status);
        let mut brief_problems: BTreeSet<String> =
            present.extract_if(.., |problem| problem.starts_with(HELD)).collect();
        brief_problems.extend(status.peer_problems.iter().map(ToString::to_string));
        present.extend(brief_problems.intersection(&earlier_brief_problems).cloned());
        earlier_brief_problems = brief_problems;

        for problem in present.difference(&known) {
            warn!(target: TARGET, node = id, problem, "problem found");
        }
        for problem in known.difference(&present) {
            info!(target: TARGET, node = id, problem, "problem ended");
        }
        known = present;
        node.config().runtime().sleep(STATUS_INTERVAL).await;
        let Ok(next) = node.status().await else { return };
        status = next;
    }
}

fn own_problems_of(status: &Status) -> BTreeSet<String> {
    let flags = [
        (status.is_disk_full, "the disk is full"),
        (status.raft.is_log_lost, "this node has lost its log, and votes once it has caught up"),
        (status.raft.is_in_doubt, "the end of the log was corrupt, so all voters must answer"),
    ];
    let mut problems: BTreeSet<String> =
        flags.iter().filter(|(is_set, _)| *is_set).map(|(_, text)| (*text).to_owned()).collect();
    problems.extend(status.warnings.iter().cloned());
    problems.extend(status.snapshot_error.iter().map(|why| format!("snapshots fail: {why}")));
    problems
}

pub(crate) fn report_sharded_change(node: NodeId, change: &str) {
    info!(target: TARGET, node = node.0, change, "cluster changed");
}

/// A wrong path looks like a first start, so only the operator can tell them apart.
pub(crate) fn report_empty_start(config: &NodeConfig) {
    let path = std::path::absolute(&config.data).unwrap_or_else(|_| config.data.clone());
    let is_founder = config.founders.contains(&config.node);
    let node = config.node.0;
    warn!(target: TARGET, node, path = %path.display(), is_founder, "started without data");
}

pub(crate) fn report_end(node: NodeId, result: &Result<(), StopError>) {
    let node = node.0;
    match result {
        Ok(()) => info!(target: TARGET, node, "node stopped"),
        Err(StopError::Removed) => info!(target: TARGET, node, "node removed"),
        // The message of a panic may quote a command.
        Err(StopError::Panicked { index, .. }) => {
            let reason = format!("applying entry {index} has panicked");
            error!(target: TARGET, node, reason, "node failed");
        }
        Err(error) => {
            let error: &(dyn std::error::Error + 'static) = error;
            error!(target: TARGET, node, reason = error, "node failed");
        }
    }
}

/// Reports a call that is invalid or not allowed.
pub(crate) fn report_refusal(node: NodeId, request: &rpc::Request, error: &ClientError) {
    let reason = match error {
        // The objection may name a field that only the command has.
        ClientError::NotUpgraded { .. } => "a command cannot be read".to_owned(),
        _ => error.to_string(),
    };
    let names = &request.names;
    warn!(target: TARGET, node = node.0, peer = %request.from, ?names, reason, "call refused");
}

/// Returns the span of a call of a remote client.
pub(crate) fn call_span(node: NodeId, request: &rpc::Request, operation: &Operation) -> Span {
    let span = info_span!(
        target: TARGET,
        "call",
        node = node.0,
        operation = operation.name(),
        peer = %request.from,
        trace_id = Empty,
        parent_span_id = Empty,
    );
    if let Some(trace) = &request.context.trace {
        let trace_id = u128::from_be_bytes(trace.trace_id);
        let span_id = u64::from_be_bytes(trace.span_id);
        span.record("trace_id", display(format_args!("{trace_id:032x}")));
        span.record("parent_span_id", display(format_args!("{span_id:016x}")));
    }
    span
}

/// Returns the span of a request of this process. Its parent is the present span.
pub(crate) fn request_span(node: NodeId, kind: Kind) -> Span {
    debug_span!(target: TARGET, "request", node = node.0, kind = Kind::NAMES[kind as usize])
}

const TARGET: &str = "quorate";

const STATUS_INTERVAL: Duration = Duration::from_secs(1);
