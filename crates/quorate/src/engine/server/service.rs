//! Answers the clients and the operators of each kind of node.

mod authorizer;
mod backend;
mod port;

use bytes::BytesMut;
use quorate_consensus::Index;
use quorate_core::Wire as _;
use quorate_transport::rpc;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::engine::admin::health::{
    Health, LIVE_WITHIN, LOCAL_WORK_WITHIN, STATUS_WITHIN, read_timeout,
};
use crate::engine::admin::status::{PeerProblem, Reason, Status};
use crate::engine::client::ClientError;
use crate::engine::protocol::calls::{ANSWER_BYTES_MAX, Answer, REPLY_STATUS, Reply};
use crate::engine::protocol::relay::{COPY_WARNING, STALL_WARNING};

pub(crate) use authorizer::Authorizer;
pub(crate) use backend::Backend;
pub(crate) use port::ClientPort;

/// Answers calls, probes and scrapes for a backend.
pub(crate) struct ClientService<'a, B>(pub(crate) &'a B);

impl<B: Backend> ClientService<'_, B> {
    pub(crate) async fn answer(self, request: rpc::Request) -> rpc::Response {
        let Self(backend) = self;
        let node = backend.authorizer().node;
        let progress = backend.progress();
        let identity = || progress.identity.get().map(|identity| identity.id);

        let call = backend.authorizer().check(&request, identity(), |batch| backend.admit(batch));
        let result = match call {
            Ok(call) => {
                #[cfg(feature = "tracing")]
                let span = crate::engine::admin::events::call_span(node, &request, &call.operation);
                let performed = backend.perform(call, request.from);
                #[cfg(feature = "tracing")]
                let performed = tracing::Instrument::instrument(performed, span);
                performed.await
            }
            Err(error) => Err(error),
        };

        let cluster = identity().unwrap_or(0);
        // A sharded node names no leader, so its clients spread over the nodes.
        response(&Reply { node, cluster, leader: progress.leader(), result })
    }

    pub(crate) async fn health(self) -> Health {
        let Self(backend) = self;
        if let Err(reason) = self.check_liveness().await {
            return Health { is_live: false, is_ready: false, reason: Some(reason.to_owned()) };
        }
        if let Some(reason) =
            backend.progress().impairment().or_else(|| backend.config().hold_reason())
        {
            return Health { is_live: true, is_ready: false, reason: Some(reason) };
        }

        let runtime = backend.config().runtime();
        let ready_within = read_timeout(backend.config()) + LOCAL_WORK_WITHIN;
        let failure = match runtime.within(ready_within, backend.check_readiness()).await {
            Some(readiness) => readiness.err(),
            None => Some("the state is busy, or still catches up".to_owned()),
        };

        let status = runtime.within(STATUS_WITHIN, backend.status()).await.and_then(Result::ok);
        let is_disk_full = status.as_ref().is_some_and(|status| status.is_disk_full);
        let is_ready = failure.is_none() && !is_disk_full;
        let problem = status.as_ref().and_then(problem_in);
        let reason = problem.or_else(|| backend.progress().directory_problem()).or(failure);
        Health { is_live: true, is_ready, reason }
    }

    /// Returns why the node is not live.
    pub(crate) async fn check_liveness(self) -> Result<(), &'static str> {
        match self.0.config().runtime().within(LIVE_WITHIN, self.0.is_running()).await {
            Some(true) => Ok(()),
            Some(false) => Err("the node has stopped"),
            None => Err("the driver of the node hangs"),
        }
    }

    #[cfg(feature = "metrics")]
    pub(crate) async fn registry(
        self,
    ) -> Result<prometheus_client::registry::Registry, crate::ReadError> {
        let Self(backend) = self;
        let status = backend.status().await?;
        let meter = &backend.progress().meter;
        let mut registry =
            crate::engine::node::metrics::registry_of(&status, backend.open_requests(), meter);
        backend.register_metrics(&mut registry);
        Ok(registry)
    }
}

/// Returns a problem that a read may not notice, and that explains its failure best.
fn problem_in(status: &Status) -> Option<String> {
    if status.is_disk_full {
        return Some("the disk is full".to_owned());
    }
    if status.shards.is_some_and(|counts| counts.halted > 0) {
        return Some("a range has halted: see `quorate ranges`".to_owned());
    }
    let is_foreign = |problem: &&PeerProblem| matches!(problem.reason, Reason::OtherCluster { .. });
    let foreign = status.peer_problems.iter().find(is_foreign).map(ToString::to_string);
    let is_grave =
        |warning: &&String| warning.starts_with(COPY_WARNING) || warning.starts_with(STALL_WARNING);
    let unsaved = || status.snapshot_error.as_ref().map(|why| format!("snapshots fail: {why}"));
    foreign.or_else(|| status.warnings.iter().find(is_grave).cloned()).or_else(unsaved)
}

fn response(reply: &Reply) -> rpc::Response {
    let mut body = BytesMut::new();
    reply.encode(&mut body);
    rpc::Response { status: REPLY_STATUS, body: body.freeze() }
}

/// Encodes the answer to a read of the state after the entry `index`.
pub(crate) fn value_of<T: Serialize + DeserializeOwned>(
    index: Index,
    answer: &T,
) -> Result<Answer, ClientError> {
    let value = codec::encode(answer).map_err(|error| ClientError::Refused {
        reason: format!("the answer cannot be written: {error}"),
    })?;
    if value.len() > ANSWER_BYTES_MAX {
        return Err(ClientError::TooLarge { bytes: value.len(), max: ANSWER_BYTES_MAX });
    }
    Ok(Answer::Value { index, value })
}
