//! The checks of each call before it is performed.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::{NodeId, Wire as _};
use quorate_transport::rpc;

use crate::ClusterId;
use crate::engine::client::{ClientError, Right};
use crate::engine::config::NodeConfig;
use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::calls::{Call, Operation};
use crate::server::{Access, Right as HostRight};

#[derive(Debug)]
pub(crate) struct Authorizer {
    pub(crate) node: NodeId,
    access: Access,
    refused_calls: AtomicU64,
}

impl Authorizer {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self { node: config.node, access: config.access(), refused_calls: AtomicU64::new(0) }
    }

    pub(crate) fn refused_calls(&self) -> u64 {
        self.refused_calls.load(Ordering::Relaxed)
    }

    /// Decodes a call, and checks its right, its cluster and its commands.
    pub(crate) fn check(
        &self,
        request: &rpc::Request,
        identity: Option<u64>,
        admit: impl FnOnce(&Batch) -> Result<(), ClientError>,
    ) -> Result<Call, ClientError> {
        let refuse = |error| self.refuse(request, error);
        let call = Call::decode(&mut request.body.clone()).map_err(|error| {
            let reason = format!("the node cannot read the call, and may be older: {error}");
            refuse(ClientError::Refused { reason })
        })?;
        let needed = call.operation.needed_right();
        if self.right_of(request) < Some(needed) {
            // `None` is less than each right.
            return Err(refuse(ClientError::Forbidden { needed }));
        }
        let is_about_node = matches!(call.operation, Operation::Status | Operation::Health);
        match (call.cluster, identity) {
            // The client knows no cluster yet.
            (0, _) => {}
            (expected, Some(own)) if own != expected => {
                let error = ClientError::OtherCluster {
                    expected: ClusterId(expected),
                    found: ClusterId(own),
                };
                return Err(refuse(error));
            }
            // This node is empty, and may be about to join another cluster.
            (_, None) if !is_about_node => return Err(ClientError::NoLeader),
            _ => {}
        }
        if let Operation::Write { batch, .. } = &call.operation {
            admit(batch).map_err(|error| match error {
                // An echo is a usual step of a rolling upgrade.
                ClientError::Echo { .. } => error,
                _ => refuse(error),
            })?;
        }
        Ok(call)
    }

    fn right_of(&self, request: &rpc::Request) -> Option<Right> {
        Some(match self.access.right_of(request)? {
            HostRight::Reader => Right::Reader,
            HostRight::Writer => Right::Writer,
            HostRight::Admin => Right::Admin,
        })
    }

    /// Counts and reports a call that is invalid or not allowed, and returns its `error`.
    fn refuse(&self, request: &rpc::Request, error: ClientError) -> ClientError {
        self.refused_calls.fetch_add(1, Ordering::Relaxed);
        #[cfg(feature = "tracing")]
        crate::engine::admin::events::report_refusal(self.node, request, &error);
        _ = request;
        error
    }
}
