//! The work that differs between the kinds of node.

use std::net::SocketAddr;

use futures::future::BoxFuture;
use quorate_core::NodeId;

use super::Authorizer;
use crate::engine::config::NodeConfig;
use crate::engine::node::dispatcher::Progress;
use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::calls::{Answer, Call};
use crate::engine::protocol::entry::Member;
use crate::engine::server::files::Files;
use crate::{Backup, BackupError, ClientError, ReadError, Status, StopError};

/// A [`Node`](crate::Node), or a node of `quorate-shards`.
pub(crate) trait Backend: Send + Sync + 'static {
    fn config(&self) -> &NodeConfig;

    fn authorizer(&self) -> &Authorizer;

    fn progress(&self) -> &Progress;

    /// Checks the commands of a client.
    fn admit(&self, batch: &Batch) -> Result<(), ClientError>;

    /// Performs a call that is authorized.
    fn perform(
        &self,
        call: Call,
        client: SocketAddr,
    ) -> impl Future<Output = Result<Answer, ClientError>> + Send;

    /// Applies a change that the record of the hosts has already.
    fn apply_change(
        &self,
        member: Member,
        is_forced: bool,
    ) -> BoxFuture<'_, Result<(), ClientError>>;

    /// Refuses the removal of `node` if even force could not help. Changes nothing.
    fn check_removal(&self, _node: NodeId) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(async { Ok(()) })
    }

    fn status(&self) -> impl Future<Output = Result<Status, ReadError>> + Send;

    /// Waits for the driver. Returns false if it has stopped.
    fn is_running(&self) -> impl Future<Output = bool> + Send;

    /// Returns why the node is not ready.
    fn check_readiness(&self) -> impl Future<Output = Result<(), String>> + Send;

    #[cfg(feature = "metrics")]
    fn open_requests(&self) -> usize;

    /// Adds the metrics that the status lacks.
    #[cfg(feature = "metrics")]
    fn register_metrics(&self, _: &mut prometheus_client::registry::Registry) {}

    /// Handles the report that the host lets the node connect with its peers.
    fn handle_release(&self);

    fn begin_backup(&self) -> BoxFuture<'_, Result<Backup, BackupError>>;

    /// Begins an orderly stop.
    fn begin_stop(&self);

    /// Ends the driver with `error`.
    fn fail(&self, error: StopError);

    /// Leaves notes for the next start, after the driver has ended. May block.
    fn note_end(&self, _: &Files, _reason: Option<&StopError>) {}
}
